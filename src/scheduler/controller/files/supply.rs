//! Gives one host what it lacks of one project's files.
//!
//! Each edit gives the synced files a later modification time, even an edit that restores earlier content. `touch` alone isn't
//! synced. A mounted file that is a running executable is replaced, and its container gets the new one at its next start. If a
//! path can no longer be synced, the hosts keep its last state, and `status` reports the path.

use engines::files::{Arrival, Destination, Remote, Request, Source};
use engines::volumes::VolumeError;
use tokio::sync::Semaphore;

use super::needs::{Followed, NeededTree};

/// How often an original is sent if it changes meanwhile.
const ATTEMPTS_MAX: usize = 3;

/// Why a host lacks files.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum SupplyError {
    #[error("{host} lacks {name}, and no host that is up has it; \"compose up\" sends it again")]
    Nowhere { host: String, name: String },
    #[error("{name} can't be sent to {host}: {why}")]
    Failed { host: String, name: String, why: VolumeError },
    #[error("{name} can't be sent to {host}, because {file:?} in it keeps changing")]
    KeepsChanging { host: String, name: String, file: String },
}

/// The way to one host, and to those that may have its files.
pub(super) struct Supplier<'a> {
    pub to: Remote<'a>,
    pub sources: &'a [String],
    /// Limits the transfers that run at the same time.
    pub turns: &'a Semaphore,
}

impl Supplier<'_> {
    /// Sends the tree of a deployment, unless the host has it.
    pub(super) async fn tree(&self, id: &str, tree: &NeededTree) -> Result<(), SupplyError> {
        // A tree that arrives again would count as offered, and would outlast a `down` that comes right then.
        if self.to.has_tree(id).await == Ok(true) {
            return Ok(());
        }
        let (host, name) = (self.to.host.to_owned(), tree.name.clone());
        match self.fetch_from_any(Source::Tree(id.to_owned()), Destination::Store).await {
            Ok(true) => Ok(()),
            Ok(false) => Err(SupplyError::Nowhere { host, name }),
            Err(why) => Err(SupplyError::Failed { host, name, why }),
        }
    }

    /// Makes the host's copies equal to their original. If that is gone, they keep their last state, and a host
    /// without one gets that of another host.
    pub(super) async fn latest(&self, key: &str, followed: &Followed) -> Result<(), SupplyError> {
        let Followed { name, original, is_reachable, copies } = followed;
        let destination = || Destination::Latest { key: key.to_owned(), copies: copies.clone() };
        let (host, name) = (self.to.host.to_owned(), name.clone());
        let mut arrival = Ok(Arrival::Absent);
        for _ in (0..ATTEMPTS_MAX).filter(|_| *is_reachable) {
            let from = (original.host.as_str(), Source::Path(original.path.clone()));
            arrival = self.to.fetch(from, destination(), self.turns.acquire()).await;
            if !matches!(arrival, Ok(Arrival::Changed(_))) {
                break;
            }
        }
        if matches!(arrival, Ok(Arrival::Complete { .. })) {
            return Ok(());
        }
        let mut last = self.fetch_from_any(Source::Latest(key.to_owned()), destination()).await;
        if last == Ok(false) {
            last = self.to.ask(Request::UseDeployed(key.to_owned())).await;
        }
        match (arrival, last) {
            (Ok(Arrival::Changed(file)), _) => Err(SupplyError::KeepsChanging { host, name, file }),
            (Err(why), _) | (_, Err(why)) => Err(SupplyError::Failed { host, name, why }),
            _ => Ok(()),
        }
    }

    /// Asks the host itself, and then the others. Returns whether one has had it.
    async fn fetch_from_any(
        &self,
        source: Source,
        destination: Destination,
    ) -> Result<bool, VolumeError> {
        let others = self.sources.iter().map(String::as_str).filter(|host| *host != self.to.host);
        let mut result = Ok(false);
        for from in [self.to.host].into_iter().chain(others) {
            let (from, turn) = ((from, source.clone()), self.turns.acquire());
            match self.to.fetch(from, destination.clone(), turn).await {
                Ok(Arrival::Complete { .. }) => return Ok(true),
                Ok(Arrival::Absent) => {}
                Ok(Arrival::Changed(file)) => {
                    result = result.and(Err(VolumeError(format!("{file:?} is damaged"))));
                }
                Err(error) => result = result.and(Err(error)),
            }
        }
        result
    }
}

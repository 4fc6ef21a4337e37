//! `docker network rm`: removes a network from the cluster that the Engine has removed.
//!
//! The Engine reports success whatever its driver answers. So a removal is noted in the journal first, and repeated
//! until the store has carried it out or refused it. Until then, the Engine doesn't get the network again.
//!
//! The store refuses if containers use the network on another host, if a host that has addresses in it is down, or if
//! `portolan network create` has made it. The Engine then gets the network back under a new id.

use std::time::Duration;

use serde::Deserialize;
use serde_json::json;
use tokio::time::{sleep, timeout};

use super::calls::{Outcome, parse};
use crate::directory::{self, DirectoryError, refused};
use crate::host::Overlay;
use crate::records::NetworkRecord;

/// How long the Engine waits for the store, so that the network is usually gone when the command ends.
const REMOVE_MAX: Duration = Duration::from_secs(3);
const RETRY_PAUSE: Duration = Duration::from_secs(1);

#[derive(Deserialize)]
struct Request {
    #[serde(rename = "NetworkID")]
    id: String,
}

impl Overlay {
    /// A network that Docker has created ends with `docker network rm`, unless other hosts have
    /// containers in it. Any other network stays in the cluster, and the Engine gets it again.
    pub(super) async fn delete_network(&self, body: &[u8]) -> Outcome {
        let Request { id } = parse(body)?;
        let Some(number) = self.engine_networks().remove(&id) else { return Ok(json!({})) };
        let is_of_user = self.why_dismissed(&id).is_none();
        let is_unconfirmed = self.is_unconfirmed(&id);
        let is_own = |network: &NetworkRecord| !is_unconfirmed || network.host == self.host();
        let removed =
            self.state().network(number).filter(|network| is_of_user && is_own(network)).cloned();
        if let Some(network) = &removed {
            self.note(|state| state.removals.insert(number, network.name.clone()));
        }
        self.forget_engine_network(&id);
        match removed {
            // `repeat_removals` goes on with it.
            Some(network) => {
                drop(timeout(REMOVE_MAX, self.try_removal(number, &network.name)).await);
            }
            None => self.ask_to_return(number),
        }
        Ok(json!({}))
    }

    /// The numbers of the networks that a user has removed on this host, and for which the store has not answered yet.
    pub fn removals(&self) -> Vec<u32> {
        self.inner.state.lock().removals.keys().copied().collect()
    }

    /// Repeats the removals that the store has not answered, also those of an earlier process. Never returns.
    pub(crate) async fn repeat_removals(self) {
        loop {
            let changed = self.inner.changed.notified();
            if self.inner.state.lock().removals.is_empty() {
                changed.await;
                continue;
            }
            sleep(RETRY_PAUSE).await;
            for (number, name) in self.state().removals {
                self.try_removal(number, &name).await;
            }
        }
    }

    async fn try_removal(&self, number: u32, name: &str) {
        let removed = self.remove_from_cluster(number, name).await;
        if let Err(DirectoryError::Unavailable(_)) = removed {
            return;
        }
        if let Err(why) = &removed {
            tracing::info!(name, %why, "a network that was removed here comes back");
            self.ask_to_return(number);
        }
        self.note(|state| state.removals.remove(&number));
        self.compare_networks();
    }

    async fn remove_from_cluster(&self, number: u32, name: &str) -> directory::Result<()> {
        if self.state().has_in_engine(number) {
            return Err(refused("the Engine has the network again"));
        }
        // The Engine has no containers in it, so its connections have ended, announced or not.
        let ended = self.engine_endpoints().into_iter().filter(|(_, of)| *of == Some(number));
        self.forget_endpoints(&ended.map(|(id, _)| id).collect()).await;
        let networks = self.directory().networks().await?;
        let Some(network) = networks.into_iter().find(|network| network.number == number) else {
            return Ok(());
        };
        // A network gets its name a moment after Docker has created it.
        let is_same = network.name == name || name.is_empty() && network.host == self.host();
        let is_used = self.state().endpoints.values().any(|it| it.network == number);
        if is_used || !is_same || !network.options().of_docker {
            return Err(refused("the network stays in the cluster"));
        }
        // A host that restarts has no record for a while, and its containers need the network again.
        let (hosts, members) = (self.directory().hosts().await?, self.directory().nodes().await?);
        let owners = self.directory().owners(number, self.host()).await?;
        let is_away =
            |owner: &str| members.contains(owner) && !hosts.iter().any(|it| it.0 == owner);
        if owners.others().into_iter().any(is_away) {
            return Err(refused("a host with addresses in the network is away"));
        }
        self.directory().remove_unused(&network, self.host()).await
    }
}

//! The part of `/v1/snapshot` that restores etcd's keyspaces. Only an administrator's snapshot has them, because
//! Consul's tokens give no rights there.

use super::error::Failure;
use crate::replica::Replica;
use crate::snapshot::{SpaceFile, files_in_use};

/// The warning for a caller that is no administrator.
pub(super) const WITHOUT_ETCD: &str =
    "The data of etcd's API was left out. To take it too, run the command with sudo on a server";

/// What a restore has done to the keyspaces.
#[derive(Default)]
pub(super) struct RestoredSpaces {
    replaced: Vec<&'static str>,
    pub warning: Option<String>,
}

impl RestoredSpaces {
    /// Restores each file in one step, if the caller is an administrator and so has a replica.
    pub(super) async fn restore(
        files: Vec<SpaceFile>,
        admin: Option<&Replica>,
    ) -> Result<Self, Failure> {
        let mut done = Self::default();
        let Some(replica) = admin else {
            return Ok(Self { warning: files.first().map(|_| WITHOUT_ETCD.to_owned()), ..done });
        };
        for file in files {
            let name = file.name;
            let outcome = file.restore(replica).await.map_err(|why| done.failure(why))?;
            outcome.map_err(|why| done.partly(&format!("{name}: {why}")))?;
            done.replaced.push(name);
        }
        let mut kept = files_in_use(replica);
        kept.retain(|name| !done.replaced.contains(name));
        if !kept.is_empty() {
            let names = kept.join(" and no ");
            done.warning = Some(format!(
                "The snapshot has no {names}, so that data of etcd's API stays as it is"
            ));
        }
        Ok(done)
    }

    /// The failure of a later step. It must not claim that nothing was changed.
    pub(super) fn failure(&self, why: crate::model::Unavailable) -> Failure {
        if self.replaced.is_empty() { why.into() } else { self.partly(&why.to_string()) }
    }

    fn partly(&self, why: &str) -> Failure {
        Failure::internal(match self.replaced.join(" and ").as_str() {
            "" => format!("{why}; nothing was restored"),
            names => {
                format!("{why}; the restore of {names} is done already, so repeat the command")
            }
        })
    }
}

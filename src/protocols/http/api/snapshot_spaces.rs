//! The part of `/v1/snapshot` that restores the keyspaces of etcd and ZooKeeper. Only an administrator's snapshot
//! has them, because Consul's tokens give no rights there.

use base::model::{KEYSPACES_TAG, MemberStatus};
use server::replica::Replica;
use snapshot::{IsCancelled, SpaceFile, ZOOKEEPER_FILE, files_in_use};

use super::call::Call;
use super::error::Failure;

/// The warning for a snapshot that the caller of this agent saves without the keyspaces, if they may have data.
pub(super) fn spaces_left_out(call: &Call) -> Option<String> {
    if let Some(replica) = &call.common.guards.replica {
        return without_spaces(&files_in_use(replica));
    }

    let members = call.backends.gossip.members();
    let mut present = members.iter().filter(|member| member.status != MemberStatus::Left);
    present.any(|member| member.tags.contains_key(KEYSPACES_TAG)).then(|| {
        "The servers offer etcd's or ZooKeeper's API, whose data was left out. To include it, run the command with sudo on a server"
            .to_owned()
    })
}

/// The warning for a caller that is no administrator, if there are such files.
fn without_spaces(files: &[&str]) -> Option<String> {
    let owners = owners(files)?;
    Some(format!(
        "The data of {owners} was left out. To include it, run the command with sudo on a server"
    ))
}

/// Whose data these files have.
fn owners(files: &[&str]) -> Option<&'static str> {
    match files {
        [] => None,
        [ZOOKEEPER_FILE] => Some("ZooKeeper's API"),
        [.., ZOOKEEPER_FILE] => Some("etcd's and ZooKeeper's APIs"),
        _ => Some("etcd's API"),
    }
}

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
        is_cancelled: IsCancelled<'_>,
    ) -> Result<Self, Failure> {
        let mut done = Self::default();
        let Some(replica) = admin else {
            let names: Vec<_> = files.iter().map(|file| file.name).collect();
            return Ok(Self { warning: without_spaces(&names), ..done });
        };
        for file in files {
            let name = file.name;
            let outcome = file
                .restore(replica, done.unless_begun(is_cancelled))
                .await
                .map_err(|why| done.failure(why))?;
            outcome.map_err(|why| done.partly(&format!("{name}: {why}")))?;
            done.replaced.push(name);
        }
        let mut kept = files_in_use(replica);
        kept.retain(|name| !done.replaced.contains(name));
        if let Some(owners) = owners(&kept) {
            let names = kept.join(" and no ");
            done.warning = Some(format!(
                "The snapshot has no {names}, so that data of {owners} stays as it is"
            ));
        }
        Ok(done)
    }

    /// Once a keyspace is replaced, the rest follows even without the client, so that all data is of one moment.
    pub(super) fn unless_begun<'a>(&self, is_cancelled: IsCancelled<'a>) -> IsCancelled<'a> {
        if self.replaced.is_empty() { is_cancelled } else { &|| false }
    }

    /// The failure of a later step. It must not claim that nothing was changed.
    pub(super) fn failure(&self, why: base::model::Unavailable) -> Failure {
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

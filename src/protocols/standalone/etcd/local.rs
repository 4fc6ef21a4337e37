//! This member: its newest roster, and the check of other members against that.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use base::model::{Feature, MemberList, SERVER_VERSION};
use etcd_api::{ClusterIdentity, PeerMetrics, Roster, RosterEntry};
use hyper::HeaderMap;
use hyper::header::HeaderValue;
use serde::{Deserialize, Serialize};
use server::replica::{Peer, WantedServer};
use tokio::sync::{Notify, watch};

use super::error::MemberError;
use super::folder::MemberFile;
use crate::member::{gate_entry, replaces};

/// The header with the [`Greeting`] as JSON, in the request for an upgrade and in its answer.
pub(super) const GREETING_HEADER: &str = "portolan-member";
/// The name of the cluster in Raft's protocol. The greeting tells clusters apart.
pub(super) const DATACENTER: &str = "etcd";

#[derive(Serialize, Deserialize)]
struct Greeting {
    cluster: ClusterIdentity,
    member: u64,
    disk: u64,
}

impl Greeting {
    fn read(headers: &HeaderMap) -> Option<Self> {
        serde_json::from_slice(headers.get(GREETING_HEADER)?.as_bytes()).ok()
    }
}

/// Why another process may not take part in Raft.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Refusal {
    #[error("it does not run `portolan etcd`; a cluster can't have members of etcd too")]
    OtherProgram,
    #[error(
        "cluster ID mismatch: its cluster {0:x} was formed with other flags or other data, or at another time"
    )]
    OtherCluster(u64),
    #[error("member {0:x} has lost its data")]
    LostData(u64),
}

/// This member.
#[derive(Debug)]
pub(super) struct LocalMember {
    pub(super) id: u64,
    pub(super) disk: u64,
    /// The newest roster that it has seen.
    pub(super) roster: watch::Sender<Arc<Roster>>,
    /// Is notified when another cluster answers at the URL of a member.
    pub(super) refused: Notify,
    is_replaced: AtomicBool,
    is_emptied: AtomicBool,
}

impl LocalMember {
    pub(super) fn new(file: &MemberFile) -> Self {
        Self {
            id: file.id,
            disk: file.disk,
            roster: watch::Sender::new(Arc::new(file.roster.clone())),
            refused: Notify::new(),
            is_replaced: AtomicBool::new(false),
            is_emptied: file.is_emptied.into(),
        }
    }

    pub(super) fn roster(&self) -> Arc<Roster> {
        Arc::clone(&self.roster.borrow())
    }

    pub(super) fn is_replaced(&self) -> bool {
        self.is_replaced.load(Ordering::Relaxed)
    }

    pub(super) fn is_emptied(&self) -> bool {
        self.is_emptied.load(Ordering::Relaxed)
    }

    /// Makes this member stop, if the notice of its earlier cluster is about this folder.
    pub(super) fn note_emptied(&self, disk: u64) {
        if disk == self.disk {
            self.roster.send_if_modified(|_| !self.is_emptied.swap(true, Ordering::Relaxed));
        }
    }

    /// Keeps a roster if it is a newer one of this cluster, and notices one that has replaced this cluster.
    pub(super) fn adopt(&self, seen: Roster) {
        self.roster.send_if_modified(|known| {
            if replaces(&seen.replaced, known.cluster.incarnation) {
                return !self.is_replaced.swap(true, Ordering::Relaxed);
            }
            let is_newer = seen.serial > known.serial && seen.cluster.matches(known.cluster);
            if is_newer {
                *known = Arc::new(seen);
            }
            is_newer
        });
    }

    /// This member's entry in a roster, or the reason why it must stop.
    pub(super) fn entry<'a>(&self, roster: &'a Roster) -> Result<&'a RosterEntry, MemberError> {
        if self.is_replaced() {
            return Err(MemberError::Replaced);
        }
        if self.is_emptied() {
            return Err(MemberError::Emptied);
        }
        let entry = roster.members.get(&self.id).ok_or(MemberError::Removed)?;
        if entry.disk.is_some_and(|disk| disk != self.disk) {
            return Err(MemberError::LostData(self.id));
        }
        Ok(entry)
    }

    /// The value of [`GREETING_HEADER`].
    pub(super) fn greeting(&self) -> HeaderValue {
        let greeting =
            Greeting { cluster: self.roster().cluster, member: self.id, disk: self.disk };
        let text = serde_json::to_string(&greeting).expect("a greeting has only numbers");
        text.try_into().expect("numbers can be in a header")
    }

    /// The metrics about the sender of a greeting. Unknown members share the id 0, which bounds the labels.
    pub(super) fn metrics_of(&self, headers: &HeaderMap) -> PeerMetrics {
        let sender = Greeting::read(headers).map(|greeting| greeting.member);
        PeerMetrics::of(sender.filter(|id| self.roster().members.contains_key(id)).unwrap_or(0))
    }

    /// Checks the greeting of another process. An unknown member passes, because the roster may be old.
    pub(super) fn check(&self, headers: &HeaderMap) -> Result<(), Refusal> {
        let Greeting { cluster, member, disk } =
            Greeting::read(headers).ok_or(Refusal::OtherProgram)?;
        let roster = self.roster();
        if !roster.cluster.matches(cluster) {
            return Err(Refusal::OtherCluster(cluster.id));
        }
        match roster.members.get(&member).and_then(|entry| entry.disk) {
            Some(known) if known != disk => Err(Refusal::LostData(member)),
            _ => Ok(()),
        }
    }
}

/// The membership that Raft shall have. Names are left out, because all founders must begin with the same.
pub(super) fn wanted_servers(roster: &Roster) -> BTreeMap<u64, WantedServer> {
    let staying = roster.members.values().filter(|entry| !entry.is_leaving);
    let server = |RosterEntry { member, disk, .. }: &RosterEntry| {
        let id = format!("{:x}", member.id);
        let peer = Peer { name: id.clone(), id, address: member.peer_urls.join(",") };
        (member.id, WantedServer { peer, may_vote: disk.is_some() && !member.is_learner })
    };
    staying.map(server).collect()
}

/// The members in the form of gossip, from which the replica's gate reads their versions.
pub(super) fn versions(roster: &Roster) -> MemberList {
    // Before the first roster, only the data of etcd is written, which every founder has been able to read.
    let unknown = if roster.serial == 0 { SERVER_VERSION } else { Feature::Spaces.version() };
    let server = |RosterEntry { member, version, .. }: &RosterEntry| {
        gate_entry(DATACENTER, member.id, version.unwrap_or(unknown))
    };
    roster.members.values().map(server).collect()
}

#[cfg(test)]
mod tests {
    use hyper::header::HeaderName;

    use super::*;

    #[test]
    fn only_the_known_folder_of_a_member_takes_part() {
        let member = |id, disk, incarnation| {
            let cluster = ClusterIdentity { id: 9, origin: 0, incarnation };
            let members = [(2, RosterEntry { disk: Some(20), ..RosterEntry::default() })].into();
            let roster = Roster { cluster, serial: 1, members, ..Roster::default() };
            LocalMember::new(&MemberFile { id, disk, roster, ..MemberFile::default() })
        };
        for (other, expected) in [
            (member(2, 20, 5), Ok(())),
            (member(3, 30, 0), Ok(())),
            (member(2, 21, 0), Err(Refusal::LostData(2))),
            (member(2, 20, 6), Err(Refusal::OtherCluster(9))),
        ] {
            let headers = HeaderMap::from_iter([(
                HeaderName::from_static(GREETING_HEADER),
                other.greeting(),
            )]);
            assert_eq!(member(1, 10, 5).check(&headers), expected);
        }
    }
}

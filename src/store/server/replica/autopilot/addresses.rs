//! What every server learns from gossip, even without a leader: the addresses of the other servers,
//! and how long each failed member has been failed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use autopilot::names::is_there;
use base::lifecycle::Shutdown;
use base::model::{Member, MemberStatus, host_port};
use base::time;
use parking_lot::Mutex;
use raft::NodeId;
use tokio::time::Instant;

use crate::replica::handle::Inner;

/// The time at which each failed member failed, by id. Every server records this, so that a new
/// leader knows how long each member has been failed.
#[derive(Default)]
pub(in crate::replica) struct FailedSince(Mutex<BTreeMap<String, Instant>>);

impl FailedSince {
    /// Records which members are failed at present.
    fn record(&self, members: &[Arc<Member>]) {
        let now = time::now();
        let failed = members.iter().filter(|member| member.status == MemberStatus::Failed);
        let mut since = self.0.lock();
        let before = std::mem::take(&mut *since);
        let at = |member: &Arc<Member>| before.get(&member.id).copied().unwrap_or(now);
        *since = failed.map(|member| (member.id.clone(), at(member))).collect();
    }

    /// How long a member has been failed; `None` if it is not failed.
    pub(super) fn since(&self, id: &str) -> Option<Duration> {
        self.0.lock().get(id).map(Instant::elapsed)
    }
}

/// Passes the addresses that gossip reports for living servers to Raft, until `shutdown`.
///
/// Raft's membership contains addresses too, but only a leader can change them. If all servers
/// restart with new addresses, they need the addresses from gossip to elect a leader.
pub(in crate::replica) async fn follow_members(inner: Arc<Inner>, mut shutdown: Shutdown) {
    let following = async {
        let mut members = inner.members.clone();
        members.mark_changed();
        let mut current = BTreeMap::new();
        // An error means that gossip has stopped.
        while members.changed().await.is_ok() {
            members.borrow_and_update();
            let members = inner.members();
            inner.failed.record(&members);
            let wanted = addresses(&members, inner.node);
            redirect(&inner, &current, &wanted);
            current = wanted;
        }
    };
    // Each address is set on its own, so the future may be dropped at any time.
    tokio::select! {
        () = following => {}
        () = shutdown.wait() => {}
    }
}

/// The addresses of the other living servers.
fn addresses(members: &[Arc<Member>], own: NodeId) -> BTreeMap<NodeId, String> {
    let servers = members
        .iter()
        .filter(|member| is_there(member) && member.is_server() && member.raft != own);
    servers.map(|member| (member.raft, host_port(&member.address, member.server_port))).collect()
}

/// Gives Raft the addresses that have changed. If a server is no longer a living member, Raft uses
/// the address that Raft's membership contains for the server.
fn redirect(inner: &Inner, current: &BTreeMap<NodeId, String>, wanted: &BTreeMap<NodeId, String>) {
    for (node, address) in wanted {
        if current.get(node) == Some(address) {
            continue;
        }
        let peers = inner.raft.now().peers;
        if let Some(peer) = peers.get(node).filter(|peer| peer.address != *address) {
            let (server, old) = (&peer.name, &peer.address);
            tracing::info!(server, id = peer.id, old, address, "server has a new address");
        }
        inner.raft.redirect(*node, Some(address.clone()));
    }
    for node in current.keys().filter(|node| !wanted.contains_key(node)) {
        inner.raft.redirect(*node, None);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use autopilot::testing::member;

    #[test]
    fn raft_uses_the_addresses_of_living_members() {
        use MemberStatus::{Alive, Failed, Left};
        let mut all = vec![
            member("a", "n1", 1, Alive),
            member("b", "n2", 2, Alive),
            member("c", "n3", 3, Failed),
            member("d", "n4", 4, Left),
            member("e", "n5", 5, Alive),
        ];
        all[4].server_port = 0;
        all.push(Member { address: "::1".to_owned(), ..member("f", "n6", 6, Alive) });
        let all: Vec<_> = all.into_iter().map(Arc::new).collect();
        let want = [(2, "10.0.0.2:8300".to_owned()), (6, "[::1]:8300".to_owned())];
        assert_eq!(addresses(&all, 1), want.into());
    }

    #[tokio::test(start_paused = true)]
    async fn a_failure_is_timed_until_the_member_is_alive() {
        use MemberStatus::{Alive, Failed as Gone};
        let failed = FailedSince::default();
        let record = |status| failed.record(&[Arc::new(member("a", "n1", 1, status))]);
        record(Gone);
        tokio::time::advance(Duration::from_mins(1)).await;
        record(Gone);
        assert_eq!(failed.since("a"), Some(Duration::from_mins(1)));
        record(Alive);
        assert_eq!(failed.since("a"), None);
        record(Gone);
        assert_eq!(failed.since("a"), Some(Duration::ZERO));
    }
}

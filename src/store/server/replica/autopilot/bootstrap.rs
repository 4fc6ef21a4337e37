//! Forms a new cluster from servers that have no log yet.
//!
//! Each server waits until gossip reports as many servers as `bootstrap_expect` says. The server
//! with the lowest number then asks all others whether they would choose the same set of servers.
//! Each server agrees to only one set at a time. So two sets with a server in common cannot both
//! form a cluster, even if gossip reports different members to different servers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use autopilot::plan::peer_of;
use base::lifecycle::Shutdown;
use base::model::{Member, MemberStatus};
use base::{codec, limits, time};
use bytes::Bytes;
use futures::future::join_all;
use parking_lot::Mutex;
use raft::{NodeId, Peer};
use tokio::time::Instant;

use crate::replica::handle::Inner;
use crate::replica::leader_requests::{LeaderRequest, LeaderResponse};

/// The set of servers to which this server has agreed. Until the stored time, this server agrees to
/// no other set.
#[derive(Default)]
pub(in crate::replica) struct BootstrapPromise(Mutex<Option<(BTreeSet<NodeId>, Instant)>>);

impl BootstrapPromise {
    /// Agrees to `asked` if this server would choose the same set (`own`) and is not bound by an
    /// agreement to another set.
    fn agree(&self, asked: &BTreeSet<NodeId>, own: Option<&BTreeSet<NodeId>>) -> bool {
        let mut promised = self.0.lock();
        let now = time::now();
        let bound = promised.as_ref().filter(|(_, until)| *until > now);
        let agreed = own == Some(asked) && bound.is_none_or(|(others, _)| others == asked);
        if agreed {
            *promised = Some((asked.clone(), now + limits::BOOTSTRAP_AGREEMENT_TIME));
        }
        agreed
    }
}

impl Inner {
    /// Whether this server would found a cluster by itself, although its folder has belonged to one with other servers.
    pub(in crate::replica) fn has_lost_cluster(&self) -> bool {
        self.options.expect == 1 && !self.raft.is_bootstrapped() && self.raft.has_had_peers()
    }

    /// Whether this server agrees to form a cluster with exactly these servers.
    pub(in crate::replica) fn agrees_to_bootstrap(&self, asked: &BTreeSet<NodeId>) -> bool {
        if self.raft.is_bootstrapped() || self.has_lost_cluster() {
            return false;
        }
        let chosen = chosen(&self.members(), self.options.expect);
        let own = chosen.map(|chosen| chosen.into_keys().collect());
        self.bootstrap_promise.agree(asked, own.as_ref())
    }
}

/// Forms a new cluster if this server has the lowest number in its set. Returns when this server
/// has a log, even if the log came from another server.
pub(in crate::replica) async fn bootstrap(inner: Arc<Inner>, mut shutdown: Shutdown) {
    let forming = async {
        let mut members = inner.members.clone();
        loop {
            if inner.raft.is_bootstrapped() {
                return;
            }
            members.borrow_and_update();
            if let Some(voters) = chosen(&inner.members(), inner.options.expect)
                && voters.first_key_value().map(|(node, _)| *node) == Some(inner.node)
                && all_agree(&inner, voters.keys().copied().collect()).await
            {
                match inner.raft.bootstrap(voters).await {
                    Ok(()) => tracing::info!("formed a new cluster"),
                    Err(error) => tracing::warn!(%error, "could not form a new cluster"),
                }
            }
            // Try again even if no member has changed, because gossip may reach the other servers
            // later than this server.
            let again = tokio::time::timeout(inner.options.heartbeat * 2, members.changed());
            if let Ok(Err(_closed)) = again.await {
                return;
            }
        }
    };
    // Dropping the future midway is safe, because a new cluster begins with a single log entry.
    tokio::select! {
        () = forming => {}
        () = shutdown.wait() => {}
    }
}

/// Whether all servers in `asked` agree to form a cluster with exactly these servers.
async fn all_agree(inner: &Inner, asked: BTreeSet<NodeId>) -> bool {
    if !inner.agrees_to_bootstrap(&asked) {
        return false;
    }
    let request = codec::to_bytes(&LeaderRequest::Bootstrap(asked.clone()));
    // A later answer would be of no use. The first request has to open its connection too.
    let limit = limits::BOOTSTRAP_AGREEMENT_TIME / 2;
    let others = asked.iter().filter(|node| **node != inner.node);
    let answers = others.map(|node| inner.raft.call(*node, request.clone(), limit));
    let agrees = |answer: Result<Bytes, raft::CallError>| {
        let answer = answer.ok().and_then(|bytes| codec::decode::<LeaderResponse>(&bytes).ok());
        matches!(answer, Some(LeaderResponse::Flag(true)))
    };
    join_all(answers).await.into_iter().all(agrees)
}

/// The servers that would form a new cluster. `None` if there are too few servers, or if a cluster
/// exists already. In the second case, the leader of that cluster will add this server.
fn chosen(members: &[Arc<Member>], expect: u32) -> Option<BTreeMap<NodeId, Peer>> {
    let expected = usize::try_from(expect).ok().filter(|expect| *expect > 0)?;
    let servers: Vec<&Arc<Member>> = members.iter().filter(|member| member.is_server()).collect();
    if servers.iter().any(|server| server.bootstrapped) {
        return None;
    }
    let ready = servers
        .into_iter()
        .filter(|server| server.status == MemberStatus::Alive && server.expect == expect);
    let ready: BTreeMap<NodeId, Peer> =
        ready.map(|server| (server.raft, peer_of(server))).collect();
    (ready.len() >= expected).then(|| ready.into_iter().take(expected).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use autopilot::testing::member;

    fn waiting(node: NodeId) -> Member {
        let (id, name) = (format!("id{node}"), format!("n{node}"));
        Member { expect: 3, bootstrapped: false, ..member(&id, &name, node, MemberStatus::Alive) }
    }

    fn numbers(members: Vec<Member>) -> Option<Vec<NodeId>> {
        let members: Vec<_> = members.into_iter().map(Arc::new).collect();
        chosen(&members, 3).map(|chosen| chosen.into_keys().collect())
    }

    #[test]
    fn the_servers_with_the_lowest_numbers_form_the_cluster() {
        let four = || [4, 2, 3, 1].map(waiting).to_vec();
        assert_eq!(numbers(four()), Some(vec![1, 2, 3]));
        assert_eq!(numbers(four().into_iter().skip(2).collect()), None);
        let mut there = four();
        there[1].bootstrapped = true;
        assert_eq!(numbers(there), None, "there is a cluster already");
        let mut fewer = four();
        fewer[0].expect = 1;
        fewer[1].status = MemberStatus::Failed;
        assert_eq!(numbers(fewer), None);
    }

    #[tokio::test(start_paused = true)]
    async fn a_server_agrees_to_one_set_at_a_time() {
        let sets = [[1, 2, 3], [0, 1, 2]].map(BTreeSet::from);
        let promise = BootstrapPromise::default();
        assert!(!promise.agree(&sets[0], None), "it sees too few servers");
        assert!(!promise.agree(&sets[0], Some(&sets[1])), "it would choose other servers");
        assert!(promise.agree(&sets[0], Some(&sets[0])));
        assert!(promise.agree(&sets[0], Some(&sets[0])), "the same again");
        assert!(!promise.agree(&sets[1], Some(&sets[1])), "it has just agreed to another set");
        tokio::time::advance(limits::BOOTSTRAP_AGREEMENT_TIME).await;
        assert!(promise.agree(&sets[1], Some(&sets[1])));
    }
}

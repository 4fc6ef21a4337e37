//! Raft's state by the numbers of the servers, which etcd's protocol uses as the ids of members.

use std::collections::BTreeMap;
use std::sync::Arc;

use raft::{NodeId, Peer, Timeouts};

use super::handle::Replica;

/// What this server knows about the leader and the log.
#[derive(Clone, Copy, Debug)]
pub struct Consensus {
    /// The winner of the last election that this server knows.
    pub elected: Option<NodeId>,
    /// The same, if this server has contact with it and a majority has answered it lately.
    pub leader: Option<NodeId>,
    /// The index of the last entry that is known to be committed.
    pub committed: u64,
    /// The index of the last applied entry.
    pub applied: u64,
}

impl Replica {
    /// The number of this server in Raft.
    pub fn number(&self) -> NodeId {
        self.inner.node
    }

    /// The term of Raft.
    pub fn term(&self) -> u64 {
        self.inner.raft.leadership().borrow().term
    }

    /// The leader and the indexes. This is much cheaper than [`Replica::status`].
    pub fn consensus(&self) -> Consensus {
        let elected = self.inner.raft.leader().0;
        let has_contact = self.inner.last_contact() <= self.inner.raft.timeouts().election.1;
        let leader = elected.filter(|_| has_contact && self.inner.has_leader());
        let status = self.inner.raft.status();
        let status = status.borrow();
        Consensus { elected, leader, committed: status.committed, applied: status.applied }
    }

    /// The present timeouts of Raft, and the measurements that they follow.
    pub fn timeouts(&self) -> Timeouts {
        self.inner.raft.timeouts()
    }

    /// How many elections in the last minute replaced a leader that had neither stopped nor handed over.
    pub fn recent_elections(&self) -> usize {
        self.inner.raft.recent_elections()
    }

    /// Whether this server has lost entries that it had acknowledged, and doesn't have them back yet.
    pub fn is_refilling(&self) -> bool {
        self.inner.raft.is_refilling()
    }

    /// The servers in Raft's membership, including the learners.
    pub fn peers(&self) -> Arc<BTreeMap<NodeId, Peer>> {
        self.inner.raft.now().peers
    }

    /// Whether a server has a vote that no unfinished change of the membership can take away.
    pub fn is_voter(&self, server: NodeId) -> bool {
        self.inner.raft.now().settled_voters.contains(&server)
    }

    /// The value of a tag that a server announces.
    pub fn tag_of(&self, server: NodeId, tag: &str) -> Option<String> {
        let members = self.inner.members.borrow();
        members.iter().find(|member| member.raft == server)?.tags.get(tag).cloned()
    }
}

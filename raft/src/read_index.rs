//! The read index: the position up to which a node must have applied the log before it answers a
//! read. The read then sees everything that was acknowledged before it began.
//!
//! Only the current leader can tell the read index, and a leader may not have noticed that another
//! leader was elected. So after the read began, a majority of the voters has to confirm that they
//! voted for this leader last. These votes replace the round of heartbeats in Ongaro, "Consensus:
//! Bridging Theory and Practice", section 6.4: each node has its last vote in memory, so it can
//! answer without openraft's core. A follower that requests the read index sends its own last vote
//! with the request. With three voters, this vote and the leader's are already a majority. None of
//! this needs a disk.
//!
//! # Decisions
//!
//! - **Votes, never a lease.** When a node restarts, it forgets a lease, but not its vote.
//! - **The index is the leader's commit index**, not what the leader has applied: another node may
//!   have applied more entries than the leader, and clients may have read their effects. It is not
//!   the end of the log either, because a read would then wait for the disks.
//! - **At first, a leader asks only as many voters as it needs for a majority.** It asks the other
//!   voters when one of the first does not answer soon.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;
use parking_lot::Mutex;

use crate::limits::VOTE_PATIENCE;
use crate::options::NodeId;
use crate::peer::Peers;
use crate::types::{Core, StoredMembership};
use crate::wal::{LogPosition, VoteRecord, Wal};

/// Finds the read index on the leader. Cheap to clone.
#[derive(Clone)]
pub(crate) struct ReadIndex {
    node: NodeId,
    core: Core,
    wal: Wal,
    pub(crate) peers: Peers,
    /// Voters that did not confirm this leader the last time. The leader asks them only after all
    /// others.
    unresponsive: Arc<Mutex<BTreeSet<NodeId>>>,
}

impl ReadIndex {
    pub(crate) fn new(node: NodeId, core: Core, wal: Wal, peers: Peers) -> ReadIndex {
        ReadIndex { node, core, wal, peers, unresponsive: Arc::default() }
    }

    /// The last vote of this node.
    pub(crate) fn vote(&self) -> Option<VoteRecord> {
        self.wal.vote()
    }

    /// The read index; `None` unless the last votes of a majority are for this node. `follower` is the
    /// node that requested the read index, with the last vote of that node.
    pub(crate) async fn get(&self, follower: Option<(NodeId, VoteRecord)>) -> Option<LogPosition> {
        let own = self.vote().filter(|vote| vote.committed && vote.node == self.node)?;
        let voters: BTreeSet<NodeId> =
            self.core.metrics().borrow_watched().membership_config.voter_ids().collect();
        let mut supporters = BTreeSet::from([self.node]);
        supporters
            .extend(follower.filter(|(_, vote)| same_leader(own, *vote)).map(|(node, _)| node));
        let confirmed = self.confirmed(own, &supporters);
        if confirmed.is_some() {
            confirmed
        } else {
            self.ask_voters(own, &voters, supporters).await
        }
    }

    /// Asks as many voters as are missing for a majority. Asks all other voters too when one of the
    /// first voted for another node or does not answer soon.
    async fn ask_voters(
        &self,
        own: VoteRecord,
        voters: &BTreeSet<NodeId>,
        mut supporters: BTreeSet<NodeId>,
    ) -> Option<LogPosition> {
        let ask = |node: NodeId| async move { (node, self.peers.vote(node).await) };
        let (mut first, mut others) = voters_to_ask(voters, &supporters, &self.unresponsive.lock());
        let mut asked: FuturesUnordered<_> = first.iter().copied().map(ask).collect();
        let patience = tokio::time::sleep(VOTE_PATIENCE);
        tokio::pin!(patience);
        loop {
            // Both branches are cancel safe: the requests stay in `asked`.
            let answer = tokio::select! {
                answer = asked.next() => answer,
                () = &mut patience, if !others.is_empty() => {
                    self.unresponsive.lock().append(&mut first);
                    asked.extend(others.drain(..).map(ask));
                    continue;
                }
            };
            match answer {
                Some((node, Some(vote))) if same_leader(own, vote) => {
                    first.remove(&node);
                    self.unresponsive.lock().remove(&node);
                    supporters.insert(node);
                    let confirmed = self.confirmed(own, &supporters);
                    if confirmed.is_some() {
                        return confirmed;
                    }
                }
                None if others.is_empty() => return None,
                answer => {
                    self.unresponsive.lock().extend(answer.map(|(node, _)| node));
                    asked.extend(others.drain(..).map(ask));
                }
            }
        }
    }

    /// The read index, if this node is the leader that `own` elected and the nodes in `supporters` are
    /// a majority; else `None`.
    fn confirmed(&self, own: VoteRecord, supporters: &BTreeSet<NodeId>) -> Option<LogPosition> {
        let metrics = self.core.metrics();
        let metrics = metrics.borrow_watched();
        // After a restart, the node still has the vote that elected it but is no longer the leader.
        let leads = metrics.state == ServerState::Leader && metrics.current_term == own.term;
        if !leads || !is_majority(&metrics.membership_config, self.wal.membership(), supporters) {
            return None;
        }
        match self.wal.committed().filter(|committed| committed.term == own.term) {
            // A follower may be told of a commit a moment before this node's log is.
            Some(LogPosition { term, index }) => {
                Some(LogPosition { term, index: index.max(self.peers.announced_commit()) })
            }
            // A new leader doesn't know yet what was committed in earlier terms. But all of that
            // comes before the first entry of its own term.
            None => self.wal.ends().1.filter(|last| last.term == own.term),
        }
    }
}

/// Whether two votes are for the same leader.
fn same_leader(one: VoteRecord, other: VoteRecord) -> bool {
    (one.term, one.node) == (other.term, other.node)
}

/// Splits the voters that are not in `supporters`: the first set has as many voters as are missing
/// for a majority, the second has the others. Voters that did not answer before are taken last.
fn voters_to_ask(
    voters: &BTreeSet<NodeId>,
    supporters: &BTreeSet<NodeId>,
    unresponsive: &BTreeSet<NodeId>,
) -> (BTreeSet<NodeId>, Vec<NodeId>) {
    let mut others: Vec<NodeId> = voters.difference(supporters).copied().collect();
    others.sort_by_key(|node| unresponsive.contains(node));
    let agreed = voters.intersection(supporters).count();
    let missing = (voters.len() / 2 + 1).saturating_sub(agreed).min(others.len());
    (others.drain(..missing).collect(), others)
}

/// Whether a node that has applied the log up to `applied` may answer a read whose read index is
/// `index`.
///
/// This is the case when the node has applied the log up to `index`. But if the entry at `index`
/// was not committed, a later leader may have removed it, and the node would wait in vain. So an
/// applied entry of a later term is enough too: everything that was committed before the read
/// precedes that entry in the log.
pub(crate) fn is_reached(index: LogPosition, applied: Option<LogPosition>) -> bool {
    applied.is_some_and(|at| at.index >= index.index || at.term > index.term)
}

/// Whether `supporters` are a majority of the voters. `changed` is the index of the newest membership
/// change in the log. Returns false while `membership` is older than that.
fn is_majority(
    membership: &StoredMembership,
    changed: Option<u64>,
    supporters: &BTreeSet<NodeId>,
) -> bool {
    let settled = changed <= membership.log_id().map(|at| at.index);
    let sets = membership.membership().get_joint_config();
    let majority = |set: &BTreeSet<NodeId>| set.intersection(supporters).count() * 2 > set.len();
    settled && !sets.is_empty() && sets.iter().all(majority)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::MembershipRecord;

    #[test]
    fn what_a_lost_leader_had_written_is_not_waited_for() {
        let at = |term, index| LogPosition { term, index };
        let reached = |applied| is_reached(at(4, 70), applied);
        assert!(!reached(None) && !reached(Some(at(4, 69))) && !reached(Some(at(3, 69))));
        assert!(reached(Some(at(4, 70))) && reached(Some(at(5, 60))));
    }

    #[test]
    fn a_leader_asks_only_missing_voters_and_unresponsive_ones_last() {
        let (three, five): (&[NodeId], &[NodeId]) = (&[1, 2, 3], &[1, 2, 3, 4, 5]);
        for (voters, supporters, unresponsive, first, others) in [
            (three, &[1][..], &[][..], &[2][..], &[3][..]),
            (three, &[1], &[2], &[3], &[2]),
            (three, &[1], &[2, 3], &[2], &[3]),
            (three, &[1, 9], &[], &[2], &[3]), // 9 is a learner, without a vote
            (three, &[1, 2], &[], &[], &[3]),
            (five, &[1], &[3], &[2, 4], &[5, 3]),
            (&[1], &[1], &[], &[], &[]),
        ] {
            let set = |nodes: &[NodeId]| -> BTreeSet<NodeId> { nodes.iter().copied().collect() };
            let asked = voters_to_ask(&set(voters), &set(supporters), &set(unresponsive));
            assert_eq!(
                asked,
                (set(first), others.to_vec()),
                "{voters:?} {supporters:?} {unresponsive:?}"
            );
        }
    }

    #[test]
    fn only_a_majority_of_the_settled_members_confirms() {
        let position = |configs: &[&[NodeId]]| {
            let nodes = configs.iter().copied().flatten().map(|node| (*node, Arc::default()));
            let record = MembershipRecord {
                configs: configs.iter().map(|set| set.iter().copied().collect()).collect(),
                nodes: nodes.collect(),
            };
            let at = crate::types::log_id(LogPosition { term: 6, index: 40 });
            StoredMembership::new(Some(at), record.into_membership().unwrap())
        };
        let three: &[&[NodeId]] = &[&[1, 2, 3]];
        let joint: &[&[NodeId]] = &[&[1, 2, 3], &[3, 4, 5]];
        let (settled, under_way) = (Some(40), Some(91));
        for (configs, changed, supporters, want) in [
            (three, settled, &[1, 2][..], true),
            (three, None, &[1, 3], true),
            (three, settled, &[1], false),
            (three, settled, &[1, 9], false), // 9 is a learner, without a vote
            (three, under_way, &[1, 2, 3], false),
            (joint, settled, &[1, 2], false),
            (joint, settled, &[1, 3, 4], true),
            (&[], settled, &[1], false),
            (&[&[1]], settled, &[1], true),
        ] {
            let supporters = supporters.iter().copied().collect();
            let agreed = is_majority(&position(configs), changed, &supporters);
            assert_eq!(agreed, want, "{configs:?}, change {changed:?}, {supporters:?}");
        }
    }
}

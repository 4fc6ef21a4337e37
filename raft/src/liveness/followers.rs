//! How well each follower keeps up with the leader.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::contacts::Contacts;
use super::handover::Other;
use crate::options::NodeId;
use crate::peer::{HeartbeatAnswer, Reach};
use crate::types::{self, Metrics};
use crate::wal::LogPosition;

/// What the leader knows about another member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Follower {
    /// The usual round trip to it. `None` until it has answered.
    pub round_trip: Option<Duration>,
    /// How long its disk takes for a sync. `None` if it has not reported that.
    pub sync: Option<Duration>,
    /// How long it takes to store an entry that is committed, or is the next to be. `None` if it has never
    /// caught up with this leader.
    pub lag: Option<Duration>,
    /// When it last stored more entries.
    pub advanced: Option<Instant>,
    /// Whether it has lost entries that it had acknowledged, and doesn't have them back yet.
    pub is_refilling: bool,
    /// Whether it can't connect to the leader, so that the requests of its clients fail.
    pub is_cut_off: bool,
}

/// The followers of this node. Empty while it doesn't lead. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Followers {
    records: Arc<Mutex<BTreeMap<NodeId, Record>>>,
    contacts: Contacts,
}

#[derive(Debug, Default)]
struct Record {
    follower: Follower,
    reach: Reach,
    /// The end of the part of its log that is known to be the same as the leader's.
    matched: Option<LogPosition>,
    /// The highest value that `matched` has had.
    acknowledged: Option<LogPosition>,
    /// An index that is due and that the follower lacks, and since when.
    goal: Option<(u64, Instant)>,
}

impl Followers {
    pub(crate) fn new(contacts: Contacts) -> Followers {
        Followers { records: Arc::default(), contacts }
    }

    /// All followers.
    pub(crate) fn all(&self) -> BTreeMap<NodeId, Follower> {
        let describe = |(node, record): (&NodeId, &Record)| {
            let round_trip = self.contacts.round_trip(*node);
            let is_refilling = record.follower.is_refilling || record.has_gone_back();
            let is_cut_off = record.reach != Reach::Leader;
            (*node, Follower { round_trip, is_refilling, is_cut_off, ..record.follower })
        };
        self.records.lock().iter().map(describe).collect()
    }

    /// The other voters that are not silent. Nothing was committed after `last_commit`.
    pub(super) fn answering_voters(&self, last_commit: Instant) -> Vec<Other> {
        let mut answering = self.contacts.silences();
        let silence_max = self.contacts.timeouts().answer;
        answering.retain(|_, silence| *silence < silence_max);
        let membership = self.contacts.membership();
        let records = self.records.lock();
        let describe = |node| {
            let Record { follower, reach, matched, .. } = *records.get(&node)?;
            let progress =
                follower.advanced.map_or(last_commit, |advanced| advanced.max(last_commit));
            let is_blocked = self.contacts.is_replication_failing(node, progress);
            // Without a common entry, nothing shows that the node could lead.
            if matched.is_none() && !is_blocked {
                return None;
            }
            Some(Other {
                node,
                matched: matched.map_or(0, |last| last.index),
                sync: follower.sync,
                reach,
                is_blocked,
            })
        };
        membership
            .voter_ids()
            .filter(|node| answering.contains_key(node))
            .filter_map(describe)
            .collect()
    }

    /// Takes the progress of replication from openraft. Returns the last entry that each follower
    /// has ever acknowledged to this leader.
    pub(super) fn observe(&self, metrics: &Metrics) -> BTreeMap<NodeId, Option<LogPosition>> {
        let Some(replication) = &metrics.replication else { return BTreeMap::new() };
        let committed = metrics.local_committed.map_or(0, |committed| committed.index);
        // If no follower can store the next entry, nothing more is committed, and all would seem to keep up.
        let due = metrics.last_log_index.unwrap_or(0).min(committed + 1);
        let mut records = self.records.lock();
        records.retain(|node, _| replication.contains_key(node));
        for (node, matched) in replication.iter().filter(|(node, _)| **node != metrics.id) {
            let record = records.entry(*node).or_default();
            record.observe(matched.map(types::position), due, Instant::now());
        }
        records.iter().map(|(node, record)| (*node, record.acknowledged)).collect()
    }

    /// Stores what a follower reports about itself. Returns whether it has just begun to refill.
    pub(super) fn report(&self, node: NodeId, answer: &HeartbeatAnswer) -> bool {
        let mut records = self.records.lock();
        let Some(Record { follower, reach, .. }) = records.get_mut(&node) else { return false };
        *reach = answer.reach;
        follower.sync = Some(answer.sync);
        let was_refilling = std::mem::replace(&mut follower.is_refilling, answer.is_refilling);
        answer.is_refilling && !was_refilling
    }

    pub(super) fn clear(&self) {
        self.records.lock().clear();
    }
}

impl Record {
    fn has_gone_back(&self) -> bool {
        self.matched < self.acknowledged
    }

    fn observe(&mut self, matched: Option<LogPosition>, due: u64, now: Instant) {
        if matched > self.matched {
            self.follower.advanced = Some(now);
        }
        self.matched = matched;
        self.acknowledged = self.acknowledged.max(matched);
        let has = |index| matched.is_some_and(|matched| matched.index >= index);
        let lag = &mut self.follower.lag;
        match self.goal {
            _ if has(due) => {
                *lag = Some(Duration::ZERO);
                self.goal = None;
            }
            // The time for the last goal stays until the next goal is reached. Otherwise a follower
            // that is far behind would seem to keep up whenever it gets a new goal.
            Some((goal, since)) if has(goal) => {
                *lag = Some(now - since);
                self.goal = Some((due, now));
            }
            Some((_, since)) => *lag = lag.map(|lag| lag.max(now - since)),
            None => self.goal = Some((due, now)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Observes a follower once a second. Each pair has its last index and the committed index.
    fn observed(indexes: &[(u64, u64)]) -> Record {
        let start = Instant::now();
        let mut record = Record::default();
        for (second, (index, committed)) in (0..).zip(indexes) {
            let matched = (*index > 0).then_some(LogPosition { term: 1, index: *index });
            record.observe(matched, *committed, start + Duration::from_secs(second));
        }
        record
    }

    #[test]
    fn the_lag_is_the_time_for_a_committed_entry() {
        for (case, indexes, lag) in [
            ("not reached yet", &[(0, 5), (0, 5)][..], None),
            ("idle", &[(5, 5), (5, 5)], Some(0)),
            ("busy", &[(5, 9), (10, 14), (15, 19)], Some(1)),
            ("stuck", &[(5, 5), (5, 9), (5, 14), (5, 19), (5, 24)], Some(3)),
            ("still far behind", &[(5, 5), (5, 9), (5, 90), (5, 91), (9, 92), (12, 93)], Some(3)),
            ("caught up", &[(5, 5), (5, 9), (5, 90), (5, 91), (9, 92), (93, 93)], Some(0)),
        ] {
            assert_eq!(observed(indexes).follower.lag, lag.map(Duration::from_secs), "{case}");
        }
    }

    #[test]
    fn a_log_has_gone_back_until_it_has_its_old_length() {
        assert!(!observed(&[(0, 9), (9, 9)]).has_gone_back());
        assert!(observed(&[(9, 9), (0, 9), (8, 12)]).has_gone_back());
        assert!(!observed(&[(9, 9), (0, 9), (9, 12)]).has_gone_back());
    }
}

//! Decides when a leader that still has its majority should let another node lead (pure).
//!
//! Heartbeats need no disk, and use connections that the leader opens. So no election replaces a leader
//! whose disk is frozen, to which nobody can connect, or whose line drops large packets.
//! A leader can work for a while without its disk,
//! because the others are a majority, but only until its queues are full.

use std::time::Duration;

use crate::options::NodeId;
use crate::peer::Reach;

/// A disk that holds up committed entries for this long is frozen. A successor's sync may take half as long.
const FROZEN_AFTER: Duration = Duration::from_secs(3);

/// A leader that has committed nothing for this long is stuck, unless its entries are still on their way.
const STUCK_AFTER: Duration = Duration::from_secs(5);

/// What the leader knows about itself.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Own {
    /// Whether the queue of its log will soon be full.
    pub(super) is_congested: bool,
    pub(super) sync: Duration,
    /// For how long it has applied none of the committed entries that wait.
    pub(super) apply_pause: Duration,
    /// For how long it has committed none of the entries that wait.
    pub(super) commit_pause: Duration,
}

/// Another voter that answers.
#[derive(Clone, Copy, Debug)]
pub(super) struct Other {
    pub(super) node: NodeId,
    pub(super) matched: u64,
    pub(super) sync: Option<Duration>,
    pub(super) reach: Reach,
    /// Whether the connections that carry its entries keep failing. A slow disk or link doesn't cause that.
    pub(super) is_blocked: bool,
}

/// Why the leader hands over.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Reason {
    #[error("the disk can't keep up with the other servers")]
    Disk,
    #[error("most other servers can't connect to this one")]
    Unreachable,
    #[error("the other servers answer, but this one's entries don't reach them")]
    Stuck,
}

/// The node that should lead instead, if any. `voters` is the number of all voters.
pub(super) fn successor(own: Own, others: &[Other], voters: usize) -> Option<(NodeId, Reason)> {
    let longest_log = |fits: fn(&&Other) -> bool, reason| {
        let best = others.iter().filter(fits).max_by_key(|other| other.matched);
        best.map(|other| (other.node, reason))
    };
    let is_majority =
        |counts: fn(&&Other) -> bool| others.iter().filter(counts).count() * 2 > voters;
    let has_sound_disk = |other: &&Other| other.sync.is_some_and(|sync| sync < FROZEN_AFTER / 2);
    if own.is_congested {
        longest_log(|_| true, Reason::Disk)
    } else if own.sync.min(own.apply_pause) >= FROZEN_AFTER && is_majority(has_sound_disk) {
        longest_log(has_sound_disk, Reason::Disk)
    } else if is_majority(|other| other.reach != Reach::Leader) {
        longest_log(|other| other.reach == Reach::OtherMajority, Reason::Unreachable)
    } else if is_stuck(own, others, voters) && is_majority(|_| true) {
        longest_log(|_| true, Reason::Stuck)
    } else {
        None
    }
}

/// Whether blocked followers keep the leader from committing.
fn is_stuck(own: Own, others: &[Other], voters: usize) -> bool {
    let reached = others.iter().filter(|other| !other.is_blocked).count();
    let storing = reached + usize::from(own.sync < FROZEN_AFTER);
    own.commit_pause >= STUCK_AFTER && reached < others.len() && storing * 2 <= voters
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_leader_that_cannot_commit_hands_over_unless_it_is_only_slow() {
        let waiting = Own { commit_pause: STUCK_AFTER, ..Own::default() };
        for (case, own, blocked, hands_over) in [
            ("no entry arrives", waiting, &[true, true][..], true),
            ("only for a moment", Own::default(), &[true, true], false),
            ("slow disks or links", waiting, &[false, false], false),
            ("all disks hang", Own { sync: STUCK_AFTER, ..waiting }, &[false, false], false),
            ("one slow follower is enough", waiting, &[true, false], false),
            (
                "but not without the own disk",
                Own { sync: STUCK_AFTER, ..waiting },
                &[true, false],
                true,
            ),
            ("the others are no majority", waiting, &[true], false),
        ] {
            let other = |(&is_blocked, node)| Other {
                node,
                matched: 1,
                sync: None,
                reach: Reach::Leader,
                is_blocked,
            };
            let others: Vec<_> = blocked.iter().zip(2..).map(other).collect();
            assert_eq!(successor(own, &others, 3).is_some(), hands_over, "{case}");
        }
    }

    #[test]
    fn a_leader_hands_over_only_if_another_node_would_do_better() {
        use Reach::{Leader, Minority, OtherMajority};
        let sound = Own::default();
        let hanging = Own { sync: FROZEN_AFTER, ..sound };
        let frozen = Own { apply_pause: FROZEN_AFTER, ..hanging };
        let well = [(0, Leader); 2];
        for (case, own, others, expected) in [
            ("all is well", sound, well, None),
            ("a full queue", Own { is_congested: true, ..sound }, well, Some(3)),
            ("writes go on beside a hanging sync", hanging, well, None),
            ("a frozen disk", frozen, well, Some(3)),
            ("two frozen disks", frozen, [(0, Leader), (9, Leader)], None),
            ("one follower can't connect", sound, [(0, Leader), (0, OtherMajority)], None),
            ("none can", sound, [(0, OtherMajority), (0, Minority)], Some(2)),
            ("nor to each other", sound, [(0, Minority); 2], None),
        ] {
            let other = |((sync, reach), node)| Other {
                node,
                matched: node,
                sync: Some(Duration::from_secs(sync)),
                reach,
                is_blocked: false,
            };
            let others: Vec<_> = others.into_iter().zip(2..).map(other).collect();
            assert_eq!(successor(own, &others, 3).map(|(node, _)| node), expected, "{case}");
        }
    }
}

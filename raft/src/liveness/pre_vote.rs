//! Grants pre-votes to one candidate at a time.
//!
//! If the timeouts of two followers end at the same time, both could get a majority of pre-votes and
//! start an election in the same term. The votes may then be split, and a second election is needed.
//! So a node grants its pre-vote to only one candidate for a while.
//!
//! Of two candidates that ask each other, the one with the shorter log or the higher number gives way.
//! So the other voters never refuse the better one, even if it asks later. Otherwise neither candidate
//! might get a majority, round after round.

use std::cmp::Reverse;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::options::NodeId;
use crate::wal::LogPosition;

/// A node that wants to lead in `term`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Candidate {
    pub(super) node: NodeId,
    pub(super) term: u64,
    /// The end of its log.
    pub(super) last: Option<LogPosition>,
}

impl Candidate {
    fn is_better_than(self, other: Candidate) -> bool {
        (self.last, Reverse(self.node)) > (other.last, Reverse(other.node))
    }
}

/// The last pre-vote that a node granted. It is stored only in memory, because its loss can at worst
/// cause another election.
pub(super) struct PreVote {
    own: NodeId,
    granted: Mutex<Option<Grant>>,
}

#[derive(Clone, Copy)]
struct Grant {
    holder: Candidate,
    /// When the holder first got it.
    since: Instant,
    /// It excludes other candidates until this time.
    until: Instant,
}

impl PreVote {
    pub(super) fn new(own: NodeId) -> PreVote {
        PreVote { own, granted: Mutex::new(None) }
    }

    /// Grants the pre-vote, unless another candidate keeps it for this term or a later one. Returns
    /// whether it was granted.
    pub(super) fn grant(&self, to: Candidate, now: Instant, lasts: Duration) -> bool {
        let mut granted = self.granted.lock();
        let rival = granted.filter(|&Grant { holder, until, .. }| {
            let gives_way =
                to.last > holder.last || (holder.node == self.own && to.is_better_than(holder));
            holder.node != to.node && holder.term >= to.term && now < until && !gives_way
        });
        if let Some(Grant { holder, .. }) = rival {
            // The grant stays as it is, or two candidates that can't win could prolong it in turns.
            // This node itself doesn't stand against one that already counts on it.
            return to.node != self.own && to.term == holder.term && to.is_better_than(holder);
        }
        // A holder that can't win asks again and again, and must not keep out one that can.
        let since = granted.filter(|grant| grant.holder == to).map_or(now, |grant| grant.since);
        *granted = Some(Grant { holder: to, since, until: now.min(since + lasts * 2) + lasts });
        true
    }

    /// Withdraws the pre-vote if `node` has it.
    pub(super) fn withdraw(&self, node: NodeId) {
        self.granted.lock().take_if(|grant| grant.holder.node == node);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LASTS: Duration = Duration::from_millis(200);

    fn candidate(node: NodeId, term: u64, index: u64) -> Candidate {
        Candidate { node, term, last: Some(LogPosition { term: 1, index }) }
    }

    #[test]
    fn one_candidate_at_a_time_has_the_pre_vote() {
        let pre_vote = PreVote::new(9);
        let now = Instant::now();
        let grant = |at, node, term| pre_vote.grant(candidate(node, term, 7), at, LASTS);
        assert!(grant(now, 1, 5));
        assert!(!grant(now, 2, 5), "1 has it");
        assert!(grant(now, 1, 5), "1 keeps it");
        assert!(!grant(now, 2, 4), "also not for an earlier term");
        assert!(grant(now, 2, 6), "the grant does not count for a later term");
        assert!(!grant(now + LASTS / 2, 3, 6));
        assert!(grant(now + LASTS, 3, 6), "the grant has expired");
        pre_vote.withdraw(4);
        assert!(!grant(now + LASTS, 4, 6), "4 did not have it");
        pre_vote.withdraw(3);
        assert!(grant(now + LASTS, 4, 6));
    }

    #[test]
    fn of_two_candidates_that_ask_each_other_one_gives_way() {
        let own = candidate(2, 5, 7);
        for (other, gives_way) in
            [(candidate(1, 5, 7), true), (candidate(3, 5, 7), false), (candidate(3, 5, 8), true)]
        {
            let pre_vote = PreVote::new(2);
            let now = Instant::now();
            assert!(pre_vote.grant(own, now, LASTS));
            assert_eq!(pre_vote.grant(other, now, LASTS), gives_way, "{other:?}");
            assert_eq!(pre_vote.grant(own, now, LASTS), !gives_way, "{other:?}");
        }
    }

    #[test]
    fn the_best_candidate_gets_all_pre_votes_in_any_order_of_the_requests() {
        for order in [[1, 2, 3], [1, 3, 2], [2, 1, 3], [2, 3, 1], [3, 1, 2], [3, 2, 1]] {
            for own in 2..=4 {
                let (pre_vote, now) = (PreVote::new(own), Instant::now());
                let grant = |node: &NodeId| pre_vote.grant(candidate(*node, 5, 7), now, LASTS);
                let granted: Vec<_> = order.into_iter().filter(grant).collect();
                assert!(granted.contains(&1), "voter {own}, requests of {order:?}");
            }
        }
    }

    #[test]
    fn a_better_candidate_does_not_prolong_the_grant() {
        let (pre_vote, now) = (PreVote::new(5), Instant::now());
        assert!(pre_vote.grant(candidate(2, 5, 7), now, LASTS));
        assert!(pre_vote.grant(candidate(1, 5, 7), now + LASTS / 2, LASTS));
        assert!(pre_vote.grant(candidate(5, 5, 7), now + LASTS, LASTS));
    }

    #[test]
    fn a_lower_number_is_no_reason_to_take_the_own_pre_vote_back() {
        let (pre_vote, now) = (PreVote::new(1), Instant::now());
        assert!(pre_vote.grant(candidate(2, 5, 7), now, LASTS));
        assert!(!pre_vote.grant(candidate(1, 5, 7), now, LASTS));
    }

    #[test]
    fn a_candidate_that_keeps_asking_does_not_keep_the_pre_vote() {
        let pre_vote = PreVote::new(9);
        let start = Instant::now();
        let first_success = (0..20).find(|round| {
            let now = start + LASTS / 2 * *round;
            assert!(pre_vote.grant(candidate(1, 5, 7), now, LASTS));
            pre_vote.grant(candidate(2, 5, 7), now, LASTS)
        });
        assert_eq!(first_success, Some(6));
    }

    #[test]
    fn a_longer_log_takes_the_pre_vote_from_another_candidate() {
        let (pre_vote, now) = (PreVote::new(2), Instant::now());
        assert!(pre_vote.grant(candidate(3, 3, 22), now, LASTS));
        assert!(pre_vote.grant(candidate(1, 3, 25), now, LASTS));
        assert!(!pre_vote.grant(candidate(3, 3, 22), now, LASTS));
    }
}

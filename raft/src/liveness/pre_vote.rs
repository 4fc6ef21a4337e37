//! Grants pre-votes to one candidate at a time.
//!
//! Before a follower starts an election, it asks the others whether they would vote for it.
//! openraft alone would grant a pre-vote to every candidate for which the node could vote. So if
//! the timeouts of two followers end at the same time, both can get a majority of pre-votes and
//! start an election in the same term. The votes may then be split: nobody wins, and a second
//! election is needed. With this module, a node grants its pre-vote to only one candidate, so at
//! most one candidate gets a majority and starts an election. If no candidate gets a majority of
//! pre-votes, each tries again in the same term after a random time.
//!
//! This module can work outside of openraft, because it needs only a clock and the messages. This
//! module can be removed when openraft itself grants only one pre-vote at a time.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::options::NodeId;

/// The last pre-vote that a node granted. The pre-vote is stored only in memory, because its loss
/// can at worst cause another election.
pub(crate) struct PreVote {
    granted: Mutex<Option<Grant>>,
    lasts: Duration,
}

/// A pre-vote that was granted to the node `to`.
#[derive(Clone, Copy)]
struct Grant {
    to: NodeId,
    term: u64,
    at: Instant,
}

impl PreVote {
    /// `lasts` is how long a grant excludes other candidates. This time should be enough for an
    /// election, but not longer than the minimum pause before a refused candidate tries again.
    pub(crate) fn new(lasts: Duration) -> PreVote {
        PreVote { granted: Mutex::new(None), lasts }
    }

    /// Grants the pre-vote for `term` to `to`, unless another candidate has the pre-vote for this
    /// term or a later one. Returns whether the pre-vote was granted.
    pub(super) fn grant(&self, to: NodeId, term: u64) -> bool {
        self.grant_at(Instant::now(), to, term)
    }

    fn grant_at(&self, now: Instant, to: NodeId, term: u64) -> bool {
        let mut granted = self.granted.lock();
        let taken = granted.is_some_and(|granted| {
            granted.to != to && granted.term >= term && now < granted.at + self.lasts
        });
        if !taken {
            *granted = Some(Grant { to, term, at: now });
        }
        !taken
    }

    /// Withdraws the pre-vote if `to` has it.
    pub(super) fn withdraw(&self, to: NodeId) {
        let mut granted = self.granted.lock();
        *granted = granted.take().filter(|granted| granted.to != to);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_candidate_at_a_time_has_the_pre_vote() {
        let lasts = Duration::from_millis(200);
        let pre_vote = PreVote::new(lasts);
        let now = Instant::now();
        assert!(pre_vote.grant_at(now, 1, 5));
        assert!(!pre_vote.grant_at(now, 2, 5), "1 has it");
        assert!(pre_vote.grant_at(now, 1, 5), "1 keeps it");
        assert!(!pre_vote.grant_at(now, 2, 4), "also not for an earlier term");
        assert!(pre_vote.grant_at(now, 2, 6), "the grant does not count for a later term");
        assert!(!pre_vote.grant_at(now + lasts / 2, 1, 6));
        assert!(pre_vote.grant_at(now + lasts, 1, 6), "the grant has expired");
        pre_vote.withdraw(2);
        assert!(!pre_vote.grant_at(now + lasts, 2, 6), "2 did not have it");
        pre_vote.withdraw(1);
        assert!(pre_vote.grant_at(now + lasts, 2, 6));
    }
}

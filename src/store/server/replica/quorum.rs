//! Whether the leader that Raft names still has a quorum.
//!
//! Raft names a leader until another one is elected, and without a quorum none is. A leader may also
//! go on sending entries to the servers that it still reaches, so their last contact says
//! nothing either. But a read barrier passes only if a majority answers the leader, and each server
//! runs one a second (`age`). A leader that has confirmed none for a while is not reported.

use std::time::Duration;

use parking_lot::Mutex;
use raft::Leadership;
use tokio::time::Instant;

use super::handle::Inner;

/// The leader that has failed to confirm the latest read barriers, and when the first of them began.
#[derive(Default)]
pub(super) struct Unconfirmed(Mutex<Option<(Leadership, Instant)>>);

impl Unconfirmed {
    /// Records that a leader has confirmed a barrier.
    pub(super) fn clear(&self) {
        *self.0.lock() = None;
    }

    /// Records that `leadership` has not confirmed the barrier that began at `asked`.
    pub(super) fn record(&self, leadership: Leadership, asked: Instant) {
        let mut first = self.0.lock();
        if first.is_none_or(|(known, _)| known != leadership) {
            *first = Some((leadership, asked));
        }
    }

    /// For how long `leadership` has confirmed no barrier. Zero for a newly elected leader.
    fn duration(&self, leadership: Leadership) -> Duration {
        let first = self.0.lock().filter(|(known, _)| *known == leadership);
        first.map_or(Duration::ZERO, |(_, since)| since.elapsed())
    }
}

impl Inner {
    /// Whether this server knows a leader that a majority has answered lately.
    pub(super) fn has_leader(&self) -> bool {
        let leadership = *self.raft.leadership().borrow();
        let unconfirmed = self.unconfirmed.duration(leadership);
        // In twice the election timeout, the other servers would have elected a new leader if they had a quorum.
        leadership.leader.is_some()
            && (unconfirmed.is_zero()
                || unconfirmed <= self.raft.timeouts().election.1 * 2
                || self.raft.confirmed_leader().is_some())
    }
}

#[cfg(test)]
mod tests {
    use base::time;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn failures_count_against_one_leader_until_it_confirms_a_barrier() {
        let old = Leadership { leader: Some(1), is_leader: false, term: 4 };
        let new = Leadership { term: 5, ..old };
        let (unconfirmed, second) = (Unconfirmed::default(), Duration::from_secs(1));
        for _ in 0..3 {
            unconfirmed.record(old, time::now());
            tokio::time::advance(second).await;
        }
        assert_eq!(unconfirmed.duration(old), second * 3);
        assert_eq!(unconfirmed.duration(new), Duration::ZERO);
        unconfirmed.clear();
        assert_eq!(unconfirmed.duration(old), Duration::ZERO);
    }
}

//! Cluster time, which decides when sessions and lock delays expire.
//!
//! The leader advances the cluster time with its monotonic clock, starting from the last time stamp
//! in the store. So cluster time stands still while there is no leader, and no session expires
//! during an election.
//!
//! Only time in which clients could renew their sessions counts. The leader therefore calls
//! [`Clock::beat`] as long as a majority of the servers follows it, and a gap between two beats
//! counts only up to a limit. So a leader whose process was paused does not expire all sessions
//! when it resumes. The clock also stands still while a majority is silent, and while the log is stuck,
//! as it is when all disks hang.

use std::time::Duration;

use base::model::ClusterTime;
use base::time;
use parking_lot::Mutex;
use tokio::time::Instant;

/// Maximum time that counts between two beats. It is as long as a few of the leader's rounds.
const GAP_MAX: Duration = Duration::from_secs(2);
/// A longer time between two beats is an interruption, in which clients may have lost their connections.
const INTERRUPTION: Duration = Duration::from_millis(1250);

/// The clock. It stands still on a server that does not lead.
#[derive(Default)]
pub(super) struct Clock {
    leading: Mutex<Option<Leading>>,
}

/// The state of the clock while this server leads.
#[derive(Clone, Copy)]
struct Leading {
    term: u64,
    /// The cluster time at which the term began.
    from: ClusterTime,
    /// The time that has passed in this term up to the last beat.
    counted: Duration,
    /// When the last beat was.
    since: Instant,
    /// The number of interruptions in this term that have ended.
    interruptions: u64,
    /// Whether the clock stands still until the next beat.
    is_halted: bool,
}

impl Leading {
    /// The time that has passed in this term.
    fn counted(&self) -> Duration {
        let gap_max = if self.is_halted { Duration::ZERO } else { GAP_MAX };
        self.counted.saturating_add(self.since.elapsed().min(gap_max))
    }

    fn is_interrupted(&self) -> bool {
        self.is_halted || self.since.elapsed() > INTERRUPTION
    }
}

impl Clock {
    /// Starts the clock for `term` at the time `from`. `from` must be the last time stamp in the
    /// store after all entries of earlier terms were applied. Does nothing if the clock already
    /// runs in this term.
    pub(super) fn lead(&self, term: u64, from: ClusterTime) {
        let mut leading = self.leading.lock();
        if leading.is_none_or(|leading| leading.term != term) {
            *leading = Some(Leading {
                term,
                from,
                counted: Duration::ZERO,
                since: time::now(),
                interruptions: 0,
                is_halted: false,
            });
        }
    }

    /// Confirms that a majority of the servers still follows this leader. Without this call, the
    /// clock stops after [`GAP_MAX`].
    pub(super) fn beat(&self) {
        if let Some(leading) = self.leading.lock().as_mut() {
            leading.interruptions += u64::from(leading.is_interrupted());
            *leading = Leading {
                counted: leading.counted(),
                since: time::now(),
                is_halted: false,
                ..*leading
            };
        }
    }

    /// Stops the clock at once, until the next beat.
    pub(super) fn halt(&self) {
        if let Some(leading) = self.leading.lock().as_mut() {
            *leading = Leading { counted: leading.counted(), is_halted: true, ..*leading };
        }
    }

    /// The number of interruptions in this term. `None` during one, and on a follower.
    pub(super) fn interruptions(&self) -> Option<u64> {
        let leading = (*self.leading.lock())?;
        (!leading.is_interrupted()).then_some(leading.interruptions)
    }

    /// The term in which the clock was started. `None` on a follower.
    pub(super) fn term(&self) -> Option<u64> {
        self.leading.lock().map(|leading| leading.term)
    }

    /// Stops the clock, because this server no longer leads.
    pub(super) fn follow(&self) {
        *self.leading.lock() = None;
    }

    /// The cluster time. It is never earlier than `state`, the last time stamp in the store.
    pub(super) fn now(&self, state: ClusterTime) -> ClusterTime {
        let leading = *self.leading.lock();
        leading.map_or(state, |leading| leading.from.after(leading.counted()).max(state))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn time_passes_only_while_leading() {
        let clock = Clock::default();
        let state = ClusterTime(1_000);
        tokio::time::advance(Duration::from_secs(5)).await;
        assert_eq!(clock.now(state), state, "a follower's clock stands still");
        clock.lead(3, state);
        tokio::time::advance(Duration::from_secs(2)).await;
        clock.lead(3, ClusterTime(0)); // the same term again changes nothing
        assert_eq!(clock.now(state), ClusterTime(3_000));
        clock.follow();
        assert_eq!(clock.now(state), state);
    }

    #[tokio::test(start_paused = true)]
    async fn a_halted_clock_stands_until_the_next_beat() {
        let clock = Clock::default();
        clock.lead(3, ClusterTime(1_000));
        for _ in 0..2 {
            tokio::time::advance(Duration::from_millis(250)).await;
            clock.halt();
        }
        assert_eq!((clock.now(ClusterTime(0)), clock.interruptions()), (ClusterTime(1_250), None));
        clock.beat();
        tokio::time::advance(Duration::from_millis(250)).await;
        assert_eq!(
            (clock.now(ClusterTime(0)), clock.interruptions()),
            (ClusterTime(1_500), Some(1))
        );
    }

    /// A paused process must not expire every session when it resumes. The same applies to a leader
    /// that lost its majority for a while.
    #[tokio::test(start_paused = true)]
    async fn a_pause_does_not_count_as_leading() {
        let clock = Clock::default();
        clock.lead(3, ClusterTime(1_000));
        for _ in 0..8 {
            tokio::time::advance(Duration::from_millis(250)).await;
            clock.beat();
        }
        assert_eq!(clock.now(ClusterTime(0)), ClusterTime(3_000), "beats lose no time");
        assert_eq!(clock.interruptions(), Some(0));
        tokio::time::advance(Duration::from_hours(1)).await;
        assert_eq!(clock.now(ClusterTime(0)), ClusterTime(5_000));
        assert_eq!(clock.interruptions(), None);
        clock.beat();
        assert_eq!(clock.interruptions(), Some(1));
        tokio::time::advance(Duration::from_millis(250)).await;
        assert_eq!(clock.now(ClusterTime(0)), ClusterTime(5_250));
    }
}

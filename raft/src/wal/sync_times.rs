//! How long the disk takes for a group of writes.

use std::time::Duration;

use tokio::time::Instant;

use crate::samples::Samples;

/// A disk that was not used for this long is no longer reported with its old times.
const KEPT_FOR: Duration = Duration::from_mins(1);

/// The durations of the last groups, and the start of the current one.
#[derive(Debug, Default)]
pub(super) struct SyncTimes {
    samples: Samples,
    began: Option<Instant>,
    ended: Option<Instant>,
}

impl SyncTimes {
    pub(super) fn begin(&mut self, now: Instant) {
        if self.is_outdated(now) {
            self.samples = Samples::default();
        }
        self.began = Some(now);
    }

    pub(super) fn end(&mut self, now: Instant) {
        if let Some(began) = self.began.take() {
            self.samples.add(now - began);
        }
        self.ended = Some(now);
    }

    /// The usual duration of the last groups, or that of the current group if it takes longer.
    pub(super) fn current(&self, now: Instant) -> Duration {
        let usual = self.samples.median().filter(|_| !self.is_outdated(now));
        usual.max(self.began.map(|began| now - began)).unwrap_or_default()
    }

    fn is_outdated(&self, now: Instant) -> bool {
        self.ended.is_some_and(|ended| now - ended > KEPT_FOR)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sync_that_hangs_counts_at_once_and_an_old_one_not_at_all() {
        let start = Instant::now();
        let at = |millis| start + Duration::from_millis(millis);
        let mut times = SyncTimes::default();
        times.begin(at(0));
        times.end(at(250));
        times.begin(at(1_000));
        assert_eq!(times.current(at(1_100)), Duration::from_millis(250));
        assert_eq!(times.current(at(9_000)), Duration::from_secs(8));
        times.end(at(9_000));
        assert_eq!(times.current(at(9_000)), Duration::from_millis(250));
        assert_eq!(times.current(at(70_000)), Duration::ZERO);
    }
}

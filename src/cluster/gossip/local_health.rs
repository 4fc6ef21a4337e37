//! The health score of this member. The slower this member itself is, the longer are its timeouts.
//!
//! A member that is slow itself would suspect others wrongly: it handles their answers too late.
//! The score rises with each sign that this member is slow, and falls with each probe that was
//! answered in time.
//!
//! Source: Dadgar and others, "Lifeguard: Local Health Awareness for More Accurate Failure
//! Detection", section IV.

use std::time::Duration;

/// The worst score. It makes timeouts nine times as long. Source: the paper, section IV-A.
const SCORE_MAX: u32 = 8;
/// A timer that runs later than this shows that this member itself was slow.
pub(super) const LATE: Duration = Duration::from_millis(300);

/// The health score; 0 is healthy.
#[derive(Debug, Default)]
pub(super) struct LocalHealth(u32);

impl LocalHealth {
    /// Notes a sign that this member is slow.
    pub(super) fn worsen(&mut self) {
        self.0 = (self.0 + 1).min(SCORE_MAX);
    }

    /// Notes a probe that was answered in time.
    pub(super) fn improve(&mut self) {
        self.0 = self.0.saturating_sub(1);
    }

    pub(super) fn score(&self) -> u32 {
        self.0
    }

    /// Multiplies a timeout by the score plus one.
    pub(super) fn scale(&self, timeout: Duration) -> Duration {
        timeout * (1 + self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeouts_grow_with_the_score_up_to_its_maximum() {
        let mut health = LocalHealth::default();
        let second = Duration::from_secs(1);
        assert_eq!(health.scale(second), second);
        for _ in 0..20 {
            health.worsen();
        }
        assert_eq!(health.scale(second), second * 9);
        health.improve();
        assert_eq!(health.scale(second), second * 8);
    }
}

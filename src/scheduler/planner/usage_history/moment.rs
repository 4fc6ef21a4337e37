//! The time of the usage history.

use std::ops::{Add, Sub};
use std::time::Duration;

/// A point in time, as the time since the leader began to lead. The caller reads the clock.
#[derive(Clone, Copy, Debug, Default)]
pub struct Moment(pub Duration);

impl Add<Duration> for Moment {
    type Output = Self;

    fn add(self, later: Duration) -> Self {
        Self(self.0 + later)
    }
}

impl Sub for Moment {
    type Output = Duration;

    fn sub(self, earlier: Self) -> Duration {
        self.0.saturating_sub(earlier.0)
    }
}

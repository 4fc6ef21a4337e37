//! The keys of `x-standby`, and the times that follow from them.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::records::Constraint;

/// What the Compose file asks for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Rule {
    /// How many milliseconds of writes a failover may lose without a command. `None` always waits for one.
    pub max_loss_ms: Option<u64>,
    /// The time between two snapshots.
    pub every_ms: u64,
    /// How long the active host must be gone before a failover.
    pub after_ms: u64,
    /// The conditions for the standby host.
    pub constraints: Vec<Constraint>,
}

impl Default for Rule {
    fn default() -> Self {
        Self { max_loss_ms: None, every_ms: 5_000, after_ms: 60_000, constraints: Vec::new() }
    }
}

impl Rule {
    /// The least `max_loss`. It leaves time for a snapshot, and for disarming the failover.
    pub const MAX_LOSS_MIN: Duration = Duration::from_secs(5);
    /// The least `every`.
    pub const EVERY_MIN: Duration = Duration::from_millis(500);
    /// The least `after`. With less, one late renewal of the lease could stop the project.
    pub const AFTER_MIN: Duration = Duration::from_secs(10);
    /// The most for each of the three.
    pub const TIME_MAX: Duration = Duration::from_hours(24);
    /// How long a container gets to stop when its host is fenced.
    pub const FENCE_GRACE: Duration = Duration::from_secs(1);

    /// `max_loss`.
    pub fn max_loss(&self) -> Option<Duration> {
        self.max_loss_ms.map(Duration::from_millis)
    }

    /// `every`.
    pub fn every(&self) -> Duration {
        Duration::from_millis(self.every_ms)
    }

    /// `after`.
    pub fn after(&self) -> Duration {
        Duration::from_millis(self.after_ms)
    }

    /// For how long the active host may reach neither a quorum nor its standby host. A restarted agent begins to count
    /// again, so `after` covers this time twice, and the restart and the stop besides.
    pub fn patience(&self) -> Duration {
        self.after() / 3
    }

    /// With this lag, the standby is late, and the active host disarms the failover. That needs some time before `max_loss`.
    pub fn late_after(&self) -> Duration {
        match self.max_loss() {
            Some(most) => {
                let margin = (most / 4).clamp(Duration::from_millis(2500), Duration::from_secs(4));
                most.saturating_sub(margin)
            }
            None => (self.every() * 3).max(Duration::from_secs(30)),
        }
    }

    /// Whether the hosts can keep these times. `every` may be half of `max_loss`, less a second for the shortest ones.
    pub fn is_valid(&self) -> bool {
        (Self::EVERY_MIN..=Self::TIME_MAX).contains(&self.every())
            && (Self::AFTER_MIN..=Self::TIME_MAX).contains(&self.after())
            && self.max_loss().is_none_or(|most| {
                (Self::MAX_LOSS_MIN..=Self::TIME_MAX).contains(&most)
                    && self.every() <= most / 2
                    && self.every() + Duration::from_secs(1) <= self.late_after()
            })
    }
}

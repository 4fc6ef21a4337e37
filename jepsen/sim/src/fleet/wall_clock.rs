//! The wall clock of a seed. Schedules follow it, so it has to move with the virtual time.

use std::sync::OnceLock;
use std::time::Duration;

use base::time;
use tokio::time::Instant;

/// What the clock shows at its start: 2027-01-15 08:00:00 UTC.
const FIRST_READING: Duration = Duration::from_hours(500_000);

static STARTED: OnceLock<Instant> = OnceLock::new();

/// Replaces the wall clock of this process.
pub(super) fn start() {
    STARTED.get_or_init(time::now);
    entropy::set_wall_clock(|| reading(time::now()));
}

/// The time since 1970 that the clock shows at this moment.
pub(super) fn reading(at: Instant) -> Duration {
    FIRST_READING + (at - *STARTED.get().expect("the scenario starts the clock first"))
}

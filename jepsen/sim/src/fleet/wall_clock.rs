//! The wall clock of a seed. Schedules follow it, so it has to move with the virtual time.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use base::time;
use tokio::time::Instant;

/// What the clock shows at its start: 2027-01-15 08:00:00 UTC.
const FIRST_READING: Duration = Duration::from_hours(500_000);

static STARTED: OnceLock<Instant> = OnceLock::new();
static SKIPPED_SECONDS: AtomicU64 = AtomicU64::new(0);

/// Replaces the wall clock of this process.
pub(super) fn start() {
    STARTED.get_or_init(time::now);
    entropy::set_wall_clock(|| {
        reading(time::now()) + Duration::from_secs(SKIPPED_SECONDS.load(Ordering::Relaxed))
    });
}

/// Sets the clock forward, which is cheaper than to simulate a quiet time. [`reading`] doesn't know of it.
pub(super) fn skip(time: Duration) {
    SKIPPED_SECONDS.fetch_add(time.as_secs(), Ordering::Relaxed);
}

/// The time since 1970 that the clock shows at this moment.
pub(super) fn reading(at: Instant) -> Duration {
    FIRST_READING + (at - *STARTED.get().expect("the scenario starts the clock first"))
}

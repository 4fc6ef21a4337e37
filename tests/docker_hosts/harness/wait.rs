//! Waits for a condition, with a deadline.

use std::fmt::Debug;
use std::time::Duration;

use tokio::time::Instant;

use crate::harness::{is_benchmark, poll_interval};

/// The shortest and the longest pause between two observations. Most start several processes.
const POLL_INTERVALS: (Duration, Duration) = (Duration::from_millis(100), seconds(1));

/// A short way to write a limit.
pub(crate) const fn seconds(count: u64) -> Duration {
    Duration::from_secs(count)
}

/// The deadline for something that takes at most `limit` on a quiet machine. Outside of benchmarks,
/// several fleets share the processors. `tests/hosts/common` has the same rule for scripts.
fn deadline(limit: Duration) -> Duration {
    if is_benchmark() { limit } else { limit * 2 + seconds(15) }
}

/// Repeats `observe` until `is_expected` accepts its result, and returns that result. After the
/// [`deadline`] for `limit`, panics with `what` and the last result.
#[track_caller]
#[expect(clippy::disallowed_methods, reason = "these tests have no runtime that a sleep stops")]
pub(crate) fn wait_until<T: Debug>(
    what: &str,
    limit: Duration,
    mut observe: impl FnMut() -> T,
    is_expected: impl Fn(&T) -> bool,
) -> T {
    let (began, limit) = (Instant::now(), deadline(limit));
    loop {
        let observed = observe();
        if is_expected(&observed) {
            return observed;
        }
        assert!(began.elapsed() < limit, "not within {limit:?}: {what}\nlast: {observed:?}");
        std::thread::sleep(poll_interval(began.elapsed(), POLL_INTERVALS.0, POLL_INTERVALS.1));
    }
}

//! Waits for a condition, with a deadline.

use std::fmt::Debug;
use std::time::Duration;

use tokio::time::Instant;

/// The pause between two observations. Most observations start several processes.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A short way to write a limit.
pub(crate) const fn seconds(count: u64) -> Duration {
    Duration::from_secs(count)
}

/// Repeats `observe` until `is_expected` accepts its result, and returns that result. After `limit`,
/// panics with `what` and the last result.
#[track_caller]
#[expect(clippy::disallowed_methods, reason = "these tests have no runtime that a sleep stops")]
pub(crate) fn wait_until<T: Debug>(
    what: &str,
    limit: Duration,
    mut observe: impl FnMut() -> T,
    is_expected: impl Fn(&T) -> bool,
) -> T {
    let deadline = Instant::now() + limit;
    loop {
        let observed = observe();
        if is_expected(&observed) {
            return observed;
        }
        assert!(Instant::now() < deadline, "not within {limit:?}: {what}\nlast: {observed:?}");
        std::thread::sleep(POLL_INTERVAL);
    }
}

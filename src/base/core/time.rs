//! Reads the clocks, and makes random numbers.
//!
//! All other modules get the time from here: the wall clock for display, the monotonic clock for
//! elapsed time. Because of this rule, it is easy to check that `store` reads no clock, and tests
//! can pause the monotonic clock.

use std::cell::RefCell;
use std::sync::LazyLock;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use tokio::time::Instant;

/// Seconds since 1970 on this machine's wall clock. Use this time for display and logs, never for a
/// decision.
pub fn wall_seconds() -> u64 {
    wall_millis() / 1000
}

/// Milliseconds since 1970 on this machine's wall clock. This time distinguishes one start of a
/// process from the next.
#[expect(clippy::disallowed_methods, reason = "only this module may read the clock")]
pub fn wall_millis() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}

/// This machine's monotonic time, or the time of a test that has called `tokio::time::pause`.
pub fn now() -> Instant {
    Instant::now()
}

/// The pause until the next turn of work that repeats with this `period`. It is at most `period`.
///
/// Waking up costs an idle process more than most of its periodic work does. So all periods of a process count from
/// the same moment, and their work shares wake-ups. That moment is random, so hosts don't all work at once, even if
/// the same event has started their loops.
pub fn until_tick(period: Duration) -> Duration {
    static ORIGIN: LazyLock<(Instant, Duration)> =
        LazyLock::new(|| (now(), jitter(Duration::from_hours(1), 1, random())));
    let (start, phase) = *ORIGIN;
    let passed = (start.elapsed() + phase).as_nanos() % period.as_nanos().max(1);
    period.saturating_sub(Duration::from_nanos_u128(passed))
}

/// When the pause of [`until_tick`] ends.
pub fn next_tick(period: Duration) -> Instant {
    // The clock is read last, so that the result is never just before the tick.
    let pause = until_tick(period);
    now() + pause
}

/// A duration between zero and `span / one_in`, to add to a wait as jitter. The same `seed` always
/// gives the same duration.
pub fn jitter(span: Duration, one_in: u32, seed: u64) -> Duration {
    let width = span.as_nanos() / u128::from(one_in.max(1));
    let part = u128::from(seed) % (width + 1);
    Duration::from_nanos(u64::try_from(part).unwrap_or(u64::MAX))
}

/// Random bits for jitter, ids and shuffles. `store` must not use them, because it has to be
/// deterministic.
///
/// Each thread has its own generator. The numbers can't be predicted, because the generators are
/// seeded by the operating system.
///
/// # Panics
///
/// If the operating system can't provide random bytes. On Linux this can happen only while the
/// system boots.
pub fn random() -> u64 {
    thread_local! {
        static GENERATOR: RefCell<StdRng> = RefCell::new({
            let mut seed = [0; 32];
            getrandom::fill(&mut seed).expect("the system gives random bytes");
            StdRng::from_seed(seed)
        });
    }
    GENERATOR.with_borrow_mut(StdRng::next_u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_tick_of_a_long_period_is_one_of_a_short_period_too() {
        let periods = [Duration::from_secs(3), Duration::from_millis(500)];
        tokio::time::advance(until_tick(periods[0])).await;
        assert_eq!(periods.map(until_tick), periods);
    }
}

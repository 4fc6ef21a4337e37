//! Polling with a deadline, and the limits on time that only benchmarks enforce.

use std::future::Future;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::{is_consul, setting};

/// The shortest interval between two polls.
const POLL: Duration = Duration::from_millis(5);
/// The longest interval between two polls of [`until`].
const POLL_MAX: Duration = Duration::from_millis(100);

/// Whether this run measures. A benchmark has the machine to itself and uses the release program,
/// so only its times say something about Portolan.
pub(crate) fn is_benchmark() -> bool {
    setting("PORTOLAN_BENCHMARK").is_some()
}

/// Prints how long something took. In a benchmark of Portolan, also asserts that it kept its limit.
#[track_caller]
pub(crate) fn report_time(what: &str, took: Duration, limit: Duration) {
    println!("{what}: {took:.1?}");
    if is_benchmark() && !is_consul() {
        assert!(took <= limit, "{what}: {took:?}, but the limit is {limit:?}");
    }
}

/// The pause before the next poll of a condition that has been awaited for `waited`. It grows,
/// because polls take the processor from the programs under test. A benchmark needs exact times.
pub(crate) fn poll_interval(waited: Duration, least: Duration, most: Duration) -> Duration {
    if is_benchmark() { least } else { (waited / 8).clamp(least, most) }
}

/// Polls `probe` until it returns a value, and returns that value and the time it took.
///
/// Panics after `limit`, with `what` as the description of the condition.
pub(crate) async fn until<T, F, Fut>(what: &str, limit: Duration, probe: F) -> (T, Duration)
where
    F: FnMut() -> Fut,
    Fut: Future<Output = Option<T>>,
{
    let began = Instant::now();
    match poll(limit, POLL_MAX, probe).await {
        Some(seen) => (seen, began.elapsed()),
        None => panic!("timed out after {limit:?} waiting until: {what}"),
    }
}

/// Polls `probe` until it returns a value. Returns `None` after `limit`. It polls often all the time,
/// so it also suits a state that must never appear.
pub(crate) async fn within<T, F, Fut>(limit: Duration, probe: F) -> Option<T>
where
    F: FnMut() -> Fut,
    Fut: Future<Output = Option<T>>,
{
    poll(limit, POLL, probe).await
}

async fn poll<T, F, Fut>(limit: Duration, interval_max: Duration, mut probe: F) -> Option<T>
where
    F: FnMut() -> Fut,
    Fut: Future<Output = Option<T>>,
{
    let began = Instant::now();
    loop {
        if let Some(seen) = probe().await {
            return Some(seen);
        }
        if began.elapsed() >= limit {
            return None;
        }
        sleep(poll_interval(began.elapsed(), POLL, interval_max)).await;
    }
}

/// Sleeps briefly, so that a client doesn't retry in a busy loop.
pub(crate) async fn back_off() {
    sleep(POLL).await;
}

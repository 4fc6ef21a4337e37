//! Polling with a deadline, and a semaphore that keeps tests from slowing each other down.

use std::future::Future;
use std::time::Duration;

use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, sleep};

/// The interval between two polls.
const POLL: Duration = Duration::from_millis(5);

/// The machine is divided into this many shares. The semaphore is fair, so later tests don't
/// overtake one that waits for many shares.
const SHARES: u32 = 12;
static MACHINE: Semaphore = Semaphore::const_new(SHARES as usize);

/// Shares of the machine that a test holds until it drops this.
pub(crate) type Permit = SemaphorePermit<'static>;

async fn acquire(shares: u32) -> Permit {
    MACHINE.acquire_many(shares).await.expect("the semaphore is never closed")
}

/// Takes all shares, so that no other test runs meanwhile. Tests that measure time use this.
pub(crate) async fn alone() -> Permit {
    acquire(SHARES).await
}

/// Takes a third of the shares, so that at most three such tests run at once. It suits tests with
/// several servers that mostly wait for elections and timeouts.
pub(crate) async fn beside_few() -> Permit {
    acquire(SHARES / 3).await
}

/// Takes one share. Waits while a test that measures, or three tests with several servers, hold all
/// shares.
pub(crate) async fn beside_others() -> Permit {
    acquire(1).await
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
    match within(limit, probe).await {
        Some(seen) => (seen, began.elapsed()),
        None => panic!("timed out after {limit:?} waiting until: {what}"),
    }
}

/// Polls `probe` until it returns a value. Returns `None` after `limit`.
pub(crate) async fn within<T, F, Fut>(limit: Duration, mut probe: F) -> Option<T>
where
    F: FnMut() -> Fut,
    Fut: Future<Output = Option<T>>,
{
    let deadline = Instant::now() + limit;
    loop {
        if let Some(seen) = probe().await {
            return Some(seen);
        }
        if Instant::now() >= deadline {
            return None;
        }
        sleep(POLL).await;
    }
}

/// Sleeps briefly, so that a client doesn't retry in a busy loop.
pub(crate) async fn back_off() {
    sleep(POLL).await;
}

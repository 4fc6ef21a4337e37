//! Limits the share of time that goes into keeping open pages current. With many of them, their changes come
//! later, and other clients of the API don't wait.

use std::time::Duration;

use base::time;
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::Instant;

/// The work for open pages takes at most one part in so many of the time.
const PARTS: u32 = 4;
/// How far that work may be ahead of its share.
const LEAD_MAX: Duration = Duration::from_secs(1);
/// A page that takes longer waits for something, such as a host that is down.
const COST_MAX: Duration = Duration::from_millis(250);
/// Maximum number of pages that are made at the same time.
const TURNS: usize = 4;

pub(crate) struct Pace {
    /// The time until which the share is used up.
    paid_until: Mutex<Instant>,
    turns: Semaphore,
}

impl Pace {
    pub(crate) fn new() -> Self {
        Self { paid_until: Mutex::new(time::now()), turns: Semaphore::new(TURNS) }
    }

    /// `None` if the page has to ask again later.
    pub(crate) async fn run<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        let (turn, began) = (self.turns.try_acquire().ok()?, time::now());
        if *self.paid_until.lock() > began + LEAD_MAX {
            return None;
        }
        let mut work = std::pin::pin!(work);
        let soon = tokio::time::timeout(COST_MAX, &mut work).await;
        let cost = began.elapsed().min(COST_MAX) * PARTS;
        drop(turn);
        self.pay(began, cost);
        Some(if let Ok(result) = soon { result } else { work.await })
    }

    fn pay(&self, began: Instant, cost: Duration) {
        let mut paid_until = self.paid_until.lock();
        *paid_until = began.max(*paid_until) + cost;
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn pages_that_ask_without_a_pause_get_a_quarter_of_the_time() {
        let (pace, began, mut made) = (Pace::new(), time::now(), 0);
        while began.elapsed() < Duration::from_secs(100) {
            made += usize::from(
                pace.run(async { sleep(Duration::from_millis(100)).await }).await.is_some(),
            );
            sleep(Duration::from_millis(1)).await;
        }
        assert!((245..=255).contains(&made), "{made}");
    }
}

//! The task that returns free memory to the operating system.

use std::time::Duration;

use base::lifecycle::Shutdown;
use base::telemetry::resident_bytes;

/// How often the task checks the size of the process.
const PERIOD: Duration = Duration::from_secs(10);
/// The process must grow by more than this, in bytes, before memory is returned.
const GROWTH_MIN: u64 = 32 * 1024 * 1024;

/// After this time, the code that only the start needs has run.
const START: Duration = Duration::from_secs(2);

/// Returns the code of the start, and then free memory whenever the process has grown, until the shutdown signal.
pub async fn release_after_bursts(mut shutdown: Shutdown) {
    let mut growth = Growth { needed: resident_bytes().unwrap_or_default(), was_growing: false };
    tokio::select! {
        () = tokio::time::sleep(START) => drop(tokio::task::spawn_blocking(heap::release_code).await),
        () = shutdown.wait() => return,
    }
    loop {
        tokio::select! {
            () = tokio::time::sleep(PERIOD) => {}
            () = shutdown.wait() => return,
        }
        let Some(resident) = resident_bytes() else { return };
        if !growth.is_release_due(resident) {
            continue;
        }
        // The call may block for long while it holds the allocator's locks, so don't make it on a
        // thread of the runtime.
        if tokio::task::spawn_blocking(heap::release).await.is_err() {
            return;
        }
        let after = resident_bytes().unwrap_or(resident);
        growth.needed = after;
        tracing::debug!(before = resident, after, "returned free memory to the system");
    }
}

struct Growth {
    /// The smallest size of the process since the last release, in bytes.
    needed: u64,
    was_growing: bool,
}

impl Growth {
    /// A release during a burst counts the burst's buffers as needed, so another one follows it.
    fn is_release_due(&mut self, resident: u64) -> bool {
        self.needed = self.needed.min(resident);
        let is_growing = has_grown(self.needed, resident);
        std::mem::replace(&mut self.was_growing, is_growing) || is_growing
    }
}

/// Whether the process has grown by more than a quarter of the memory that it needed, and by more
/// than [`GROWTH_MIN`].
fn has_grown(needed: u64, resident: u64) -> bool {
    resident > needed + (needed / 4).max(GROWTH_MIN)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_growth_is_ignored() {
        const MB: u64 = 1024 * 1024;
        for (needed, resident, want) in [
            (30 * MB, 60 * MB, false),
            (30 * MB, 63 * MB, true),
            (1000 * MB, 1200 * MB, false),
            (1000 * MB, 1300 * MB, true),
            (1000 * MB, 30 * MB, false),
        ] {
            assert_eq!(has_grown(needed, resident), want, "{needed} {resident}");
        }
    }

    #[test]
    fn one_more_release_follows_a_burst() {
        let mut growth = Growth { needed: 30 << 20, was_growing: false };
        assert!(!growth.is_release_due(40 << 20));
        assert!(growth.is_release_due(300 << 20));
        growth.needed = 290 << 20;
        assert!(growth.is_release_due(310 << 20));
        assert!(!growth.is_release_due(310 << 20));
    }

    #[test]
    fn memory_of_many_small_allocations_is_returned() {
        let pieces: Vec<Vec<u8>> = (0..200_000).map(|_| vec![1; 1000]).collect();
        // The remaining allocations keep the heap from shrinking by itself.
        let kept: Vec<Vec<u8>> = pieces.into_iter().step_by(1000).collect();
        let before = resident_bytes().unwrap();
        heap::release();
        let after = resident_bytes().unwrap();
        assert!(after + 100_000_000 < before, "most of 200 MB goes back: {before} {after}");
        assert_eq!(kept.len(), 200);
    }
}

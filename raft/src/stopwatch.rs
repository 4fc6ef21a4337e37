//! Reports to the application how long the disk takes.

use std::sync::OnceLock;
use std::time::Duration;

use tokio::time::Instant;

/// Measures the syncs of all logs of this process.
pub static LOG_SYNCS: Stopwatch = Stopwatch::new();

/// Measures one kind of work. It reads no clock until it has an observer.
#[derive(Debug, Default)]
pub struct Stopwatch(OnceLock<fn(Duration)>);

impl Stopwatch {
    /// A stopwatch without an observer.
    pub const fn new() -> Self {
        Self(OnceLock::new())
    }

    /// Passes each duration to `observer` from now on. Only the first call counts.
    pub fn observe(&self, observer: fn(Duration)) {
        self.0.get_or_init(|| observer);
    }

    /// Does the work, and reports its duration.
    pub fn measure<T>(&self, work: impl FnOnce() -> T) -> T {
        let Some(observer) = self.0.get() else { return work() };
        let (began, result) = (Instant::now(), work());
        observer(began.elapsed());
        result
    }
}

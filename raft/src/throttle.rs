//! Limits the rate at which files are read back, so that the log's syncs keep the disk.

use std::cell::Cell;
use std::fs::File;
use std::io;
use std::path::Path;
use std::time::Duration;

use rustix::fs::{Advice, fadvise};
use support::tasks::Shutdown;

use crate::error::Fault;

/// A slow reader pauses after this many bytes, which makes at most 25 MiB a second.
const STEP_BYTES: usize = 256 * 1024;
const PAUSE: Duration = Duration::from_millis(10);

/// The pace of one thread that reads files. The default is full speed, with the system's cache.
#[derive(Clone, Debug, Default)]
pub struct Throttle {
    /// This is set while a running node reads its files back.
    shutdown: Option<Shutdown>,
    is_slow: bool,
    unpaused_bytes: Cell<usize>,
}

impl Throttle {
    pub(crate) fn for_read_back(shutdown: Shutdown, is_slow: bool) -> Throttle {
        #[cfg(feature = "sim")]
        let is_slow = is_slow && !crate::sim::is_on();
        Throttle { shutdown: Some(shutdown), is_slow, unpaused_bytes: Cell::new(0) }
    }

    /// Opens a file. To read it back, this drops its pages from the cache, where they would hide a bad disk.
    ///
    /// # Errors
    ///
    /// The system's error.
    pub fn open(&self, path: &Path) -> io::Result<File> {
        let file = File::open(path)?;
        if self.shutdown.is_some()
            && let Err(error) = fadvise(&file, 0, None, Advice::DontNeed)
        {
            tracing::debug!(%error, "a file is read back from the cache");
        }
        Ok(file)
    }

    /// Counts bytes that were read, and pauses if they came too fast.
    ///
    /// # Errors
    ///
    /// The node is stopping, so the reader has to end.
    #[expect(clippy::disallowed_methods, reason = "the reader has a thread of its own")]
    pub fn count(&self, bytes: usize) -> Result<(), Fault> {
        let total = self.unpaused_bytes.get() + bytes;
        self.unpaused_bytes.set(total % STEP_BYTES);
        for _ in 0..total / STEP_BYTES {
            if self.shutdown.as_ref().is_some_and(Shutdown::is_set) {
                return Err(Fault("the node is stopping".to_owned()));
            }
            if self.is_slow {
                std::thread::sleep(PAUSE);
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use support::tasks::Tasks;
    use tokio::time::Instant;

    use super::*;

    #[tokio::test]
    async fn a_slow_reader_keeps_its_rate_and_ends_with_the_node() {
        let tasks = Tasks::new();
        let throttle = Throttle::for_read_back(tasks.shutdown(), true);
        let began = Instant::now();
        for _ in 0..50 {
            throttle.count(STEP_BYTES / 8).unwrap();
        }
        assert!(began.elapsed() >= PAUSE * 6);

        tasks.stop_tasks().await;
        assert!(throttle.count(STEP_BYTES).is_err());
    }
}

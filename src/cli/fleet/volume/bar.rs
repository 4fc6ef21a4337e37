//! The progress bar, which is drawn only if standard error is a terminal.

use std::io::{self, BufRead, IsTerminal as _, Read, Write as _};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use cli_base::amounts::decimal;
use engines::volumes::Counted;
use tokio::time::{Instant, sleep};

const WIDTH: u64 = 30;
const INTERVAL: Duration = Duration::from_millis(200);
/// How much of an archive is read at once, in bytes.
pub(super) const CHUNK_BYTES: usize = 256 << 10;

/// Counts the bytes of a transfer. Cheap to clone.
#[derive(Clone)]
pub(super) struct Bar {
    done: Arc<AtomicU64>,
    /// Roughly all bytes; 0 if that is unknown.
    total: u64,
    began: Instant,
}

/// Erases the bar, also if the work is interrupted.
struct Eraser;

impl Drop for Eraser {
    fn drop(&mut self) {
        drop(io::stderr().write_all(b"\r\x1b[K"));
    }
}

impl Bar {
    pub(super) fn new(total: u64) -> Self {
        Self { done: Arc::default(), total, began: Instant::now() }
    }

    pub(super) fn is_visible() -> bool {
        io::stderr().is_terminal()
    }

    pub(super) fn set(&self, done: u64) {
        self.done.store(done, Ordering::Relaxed);
    }

    /// Counts what is read.
    pub(super) fn counting<R: Read>(&self, input: R) -> impl BufRead + use<R> {
        io::BufReader::with_capacity(CHUNK_BYTES, Counted(input, Arc::clone(&self.done)))
    }

    /// Draws the bar until the work has ended.
    pub(super) async fn during<T>(&self, work: impl Future<Output = T>) -> T {
        if !Self::is_visible() {
            return work.await;
        }
        let (_eraser, mut work) = (Eraser, std::pin::pin!(work));
        loop {
            let line = line(self.done.load(Ordering::Relaxed), self.total, self.began.elapsed());
            drop(write!(io::stderr(), "\r{line}\x1b[K"));
            tokio::select! {
                result = &mut work => return result,
                () = sleep(INTERVAL) => {}
            }
        }
    }

    /// Such as `1.2GB in 3.4s`.
    pub(super) fn summary(&self) -> String {
        format!("{} in {:.1?}", decimal(self.done.load(Ordering::Relaxed)), self.began.elapsed())
    }
}

fn line(done: u64, total: u64, elapsed: Duration) -> String {
    let speed = u64::try_from(u128::from(done) * 1000 / elapsed.as_millis().max(1)).unwrap_or(0);
    let figures = format!("{}  {}/s", decimal(done), decimal(speed));
    let Some(percent) = done.saturating_mul(100).checked_div(total) else { return figures };
    let percent = percent.min(100);
    let cells: String =
        (0..WIDTH).map(|at| if at < percent * WIDTH / 100 { '=' } else { ' ' }).collect();
    format!("[{cells}] {percent:3}%  {figures}")
}

/// Copies in the pieces in which the bytes come.
pub(super) fn copy(mut from: impl BufRead, to: &mut (impl io::Write + ?Sized)) -> io::Result<()> {
    loop {
        let bytes = from.fill_buf()?;
        let count = bytes.len();
        if count == 0 {
            return Ok(());
        }
        to.write_all(bytes)?;
        from.consume(count);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bar_never_passes_its_end_and_needs_no_total() {
        let line = |done, total| line(done, total, Duration::from_secs(2));
        let half = format!("[{}{}]  50%  1.5GB  750MB/s", "=".repeat(15), " ".repeat(15));
        assert_eq!(line(1_500_000_000, 3_000_000_000), half);
        assert_eq!(line(1990, 1000), format!("[{}] 100%  1.99kB  995B/s", "=".repeat(30)));
        assert_eq!(line(12, 0), "12B  6B/s");
    }
}

//! The rate of synced writes that the disk would allow if processors and the network took no time.
//!
//! A write is acknowledged when two of the three servers have synced it, and here they share one
//! disk. The third may lag, so it is left out. A client has one write in flight, so one sync holds
//! at most a value of each client. The probe does only that: two threads each write such a batch
//! to a file of their own and call `fdatasync`, in a loop. The files are filled beforehand, so that
//! no sync waits for the journal of the file system.
//!
//! With one client, the share of this limit shows what a system adds to the latency of the disk.
//! With many clients, a small share means that the disk is not what holds the system back.

use std::fs::File;
use std::io::{self, Write as _};
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::time::Duration;

use anyhow::Context as _;
use tokio::task::spawn_blocking;
use tokio::time::Instant;

use crate::figures::{Spread, spread};
use crate::generator::{Random, random_bytes};
use crate::rows::{Pace, Row, Workload};

/// Explains the limit in a report.
pub(crate) const LEGEND: &str = "The disk's limit is measured before each run. Two files, as for a \
    majority of the servers, are written and synced at the same time, with one value of each \
    client in a sync. The median time of a sync counts.";
/// How long the disk is measured for one row in one run.
const PROBE_TIME: Duration = Duration::from_millis(300);
/// The size of a file. At its end, the writes go on at its start.
const FILE_BYTES: usize = 4 << 20;
/// A file is filled in pieces of this size. Larger ones give it large pages in the kernel's cache,
/// which make a small write cost more.
const PAGE_BYTES: usize = 4096;

/// The measured limits in writes a second, with the names of their rows.
#[derive(Clone, Debug, Default)]
pub(crate) struct SyncLimits(pub(crate) Vec<(&'static str, f64)>);

impl SyncLimits {
    /// Adds a measurement in `dir` for each of the rows that writes in a closed loop.
    pub(crate) async fn measure(&mut self, dir: &Path, rows: &[Row]) -> anyhow::Result<()> {
        for row in rows.iter().filter(|row| row.pace == Pace::Closed) {
            let Workload::Put(value) = row.workload else { continue };
            let syncs = majority_rate(dir, row.clients * value.bytes()).await;
            let syncs = syncs.with_context(|| format!("cannot sync in {}", dir.display()))?;
            self.0.push((row.name, syncs * f64::from(u32::try_from(row.clients)?)));
        }
        Ok(())
    }

    /// The limit of a row, if it has one.
    pub(crate) fn of(&self, row: Row) -> Option<Spread> {
        spread(self.0.iter().filter(|(name, _)| *name == row.name).map(|(_, limit)| *limit))
    }
}

/// The syncs a second of the slower of two files.
async fn majority_rate(dir: &Path, batch_bytes: usize) -> io::Result<f64> {
    let files = [filled_file(dir)?, filled_file(dir)?];
    let [first, second] = files.map(|file| spawn_blocking(move || sync_rate(&file, batch_bytes)));
    Ok(first.await??.min(second.await??))
}

/// Creates a file whose blocks are on the disk. It has no name, so nothing stays behind.
fn filled_file(dir: &Path) -> io::Result<File> {
    let path = dir.join(format!("portolan-sync-{}", std::process::id()));
    let mut file = File::create_new(&path)?;
    std::fs::remove_file(&path)?;
    for _ in 0..FILE_BYTES / PAGE_BYTES {
        file.write_all(&[1; PAGE_BYTES])?;
    }
    file.sync_all()?;
    Ok(file)
}

/// The syncs a second at their median time, so that a stall of the machine doesn't lower the limit.
fn sync_rate(file: &File, batch_bytes: usize) -> io::Result<f64> {
    let batch = random_bytes(&mut Random::new(0), batch_bytes);
    let begin = Instant::now();
    let mut times = Vec::new();
    for offset in (0..=FILE_BYTES - batch_bytes).step_by(batch_bytes).cycle() {
        let start = Instant::now();
        file.write_all_at(&batch, offset as u64)?;
        file.sync_data()?;
        times.push(start.elapsed().as_secs_f64());
        if begin.elapsed() >= PROBE_TIME {
            break;
        }
    }
    Ok(spread(times).map_or(0.0, |times| times.median.recip()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rows::ROWS;

    #[tokio::test]
    async fn only_writes_in_a_closed_loop_have_a_limit() {
        let named = |name| *ROWS.iter().find(|row| row.name == name).unwrap();
        let rows = ["put-1", "get", "put-open"].map(named);
        let mut limits = SyncLimits::default();
        limits.measure(&std::env::temp_dir(), &rows).await.unwrap();
        let found = rows.map(|row| limits.of(row).map(|limit| limit.median > 0.0));
        assert_eq!(found, [Some(true), None, None]);
    }
}

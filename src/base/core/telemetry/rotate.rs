//! Log rotation: starts a new log file when the current one is too large or too old.

use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// Maximum number of names that are tried for a new file. A name can't be used if a file with the
/// same time stamp exists.
const NAMES_MAX: u64 = 1000;

/// When a new log file is started, and how many old ones are kept.
#[derive(Clone, Copy, Debug)]
pub struct LogRotation {
    /// A new file is started when the current one has this size. 0 means that the size doesn't
    /// matter. A line is never split between two files.
    pub bytes: u64,
    /// A new file is started when the current one has this age.
    pub age: Duration,
    /// The number of old files that are kept. `None` means all.
    pub keep: Option<usize>,
    /// Returns the milliseconds since 1970, for the names of the files.
    pub wall: fn() -> u64,
}

/// Writes to the current log file. Cheap to clone; all clones share the file.
#[derive(Clone, Debug)]
pub(super) struct Rotating(Arc<Mutex<Files>>);

#[derive(Debug)]
struct Files {
    path: PathBuf,
    rotation: LogRotation,
    file: File,
    /// The time stamp in the name of the current file.
    stamp: u64,
    /// The number of bytes that were written to the current file.
    written: u64,
    started: Instant,
}

impl Rotating {
    /// Creates the first file.
    ///
    /// # Errors
    ///
    /// If the file can't be created.
    pub(super) fn open(path: PathBuf, rotation: LogRotation) -> io::Result<Self> {
        let (file, stamp) = create(&path, rotation, 0)?;
        let files = Files { path, rotation, file, stamp, written: 0, started: Instant::now() };
        Ok(Self(Arc::new(Mutex::new(files))))
    }
}

impl Write for Rotating {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let mut files = self.0.lock();
        files.rotate();
        let count = files.file.write(line)?;
        files.written += count as u64;
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.lock().file.flush()
    }
}

impl Files {
    /// Starts a new file if the current one is too large or too old. If the new file can't be
    /// created, logging continues in the current one.
    fn rotate(&mut self) {
        let is_full = self.rotation.bytes > 0 && self.written >= self.rotation.bytes;
        if !is_full && self.started.elapsed() < self.rotation.age {
            return;
        }
        // The size and the age are reset even if no new file can be created. In that case the next
        // attempt is made when one of the two limits is reached again.
        (self.written, self.started) = (0, Instant::now());
        let started = prune(&self.path, self.rotation)
            .and_then(|()| create(&self.path, self.rotation, self.stamp + 1));
        if let Ok((file, stamp)) = started {
            (self.file, self.stamp) = (file, stamp);
        }
    }
}

/// Returns the parts of a log file's name before and after the time stamp. The whole name is
/// `<name>-<time stamp>.log`.
/// Source: observed on Consul 1.8.7.
fn name_parts(path: &Path) -> (String, String) {
    let text = |part: Option<&std::ffi::OsStr>| part.map(|it| it.to_string_lossy().into_owned());
    let end = text(path.extension()).unwrap_or_else(|| "log".to_owned());
    (format!("{}-", text(path.file_stem()).unwrap_or_default()), format!(".{end}"))
}

/// Creates a log file. Returns it with the time stamp in its name, which is in nanoseconds since
/// 1970 and at least `min`.
fn create(path: &Path, rotation: LogRotation, min: u64) -> io::Result<(File, u64)> {
    let (start, end) = name_parts(path);
    let first = (rotation.wall)().saturating_mul(1_000_000).max(min);
    for stamp in first..first.saturating_add(NAMES_MAX) {
        let path = path.with_file_name(format!("{start}{stamp}{end}"));
        match OpenOptions::new().create_new(true).append(true).open(path) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            opened => return Ok((opened?, stamp)),
        }
    }
    Err(io::ErrorKind::AlreadyExists.into())
}

/// Removes the oldest log files until at most [`LogRotation::keep`] of them are left.
fn prune(path: &Path, rotation: LogRotation) -> io::Result<()> {
    let Some(keep) = rotation.keep else { return Ok(()) };
    let (start, end) = name_parts(path);
    let folder = path.parent().filter(|it| !it.as_os_str().is_empty());
    let mut old = Vec::new();
    for entry in std::fs::read_dir(folder.unwrap_or_else(|| Path::new(".")))? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        let stamp = name.strip_prefix(&start).and_then(|rest| rest.strip_suffix(&end));
        if let Some(Ok(stamp)) = stamp.map(str::parse::<u64>) {
            old.push((stamp, entry.path()));
        }
    }
    old.sort();
    let removed = old.len().saturating_sub(keep);
    old.iter().take(removed).try_for_each(|(_, path)| std::fs::remove_file(path))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn contents(folder: &Path) -> Vec<String> {
        let mut files: Vec<_> =
            std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).collect();
        files.sort();
        files.iter().map(|file| std::fs::read_to_string(file).unwrap()).collect()
    }

    #[test]
    fn new_file_is_started_by_size_and_old_files_are_removed() {
        for (keep, left) in [
            (None, &["aaa\nb\n", "ccccc\n", "d\n"][..]),
            (Some(1), &["ccccc\n", "d\n"][..]),
            (Some(0), &["d\n"][..]),
        ] {
            let dir = tempfile::tempdir().unwrap();
            let age = Duration::from_hours(1);
            let rotation = LogRotation { bytes: 5, age, keep, wall: || 7 };
            let mut log = Rotating::open(dir.path().join("a.log"), rotation).unwrap();
            for line in ["aaa\n", "b\n", "ccccc\n", "d\n"] {
                log.write_all(line.as_bytes()).unwrap();
            }
            assert_eq!(contents(dir.path()), left, "{keep:?}");
            assert!(dir.path().join("a-7000002.log").exists() || keep == Some(0));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn new_file_is_started_by_age_if_possible() {
        let dir = tempfile::tempdir().unwrap();
        let folder = dir.path().join("logs");
        std::fs::create_dir(&folder).unwrap();
        let age = Duration::from_mins(1);
        let rotation = LogRotation { bytes: 0, age, keep: None, wall: || 7 };
        let mut log = Rotating::open(folder.join("a"), rotation).unwrap();
        log.write_all(b"one\n").unwrap();
        tokio::time::advance(age).await;
        log.write_all(b"two\n").unwrap();
        assert_eq!(contents(&folder), ["one\n", "two\n"]);
        assert!(folder.join("a-7000001.log").exists());
        std::fs::remove_dir_all(&folder).unwrap();
        tokio::time::advance(age).await;
        log.write_all(b"three\n").unwrap();
    }
}

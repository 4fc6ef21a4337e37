//! Skews the wall clock of a single running process with libfaketime.
//!
//! This works for programs that get the time from the C library, as Rust programs do. It doesn't
//! work for Go programs or statically linked ones. The machine's own clock is never changed.

use std::fs;
use std::path::PathBuf;

use procfs::process::{MMapPath, Process};
use serde::{Deserialize, Serialize};

use super::LabError;

/// The error of a clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Skew {
    /// The offset in milliseconds. A negative value sets the clock back.
    pub ahead_ms: i64,
    /// The clock's speed in percent: 100 is correct, and 200 is twice as fast.
    pub percent: u32,
}

impl Skew {
    /// A correct clock.
    pub const NONE: Self = Self { ahead_ms: 0, percent: 100 };

    /// Formats the skew for libfaketime.
    fn to_faketime(self) -> String {
        let sign = if self.ahead_ms < 0 { '-' } else { '+' };
        let (ahead, percent) = (self.ahead_ms.unsigned_abs(), self.percent);
        let offset = format!("{sign}{}.{:03}", ahead / 1000, ahead % 1000);
        let rate = format!(" x{}.{:02}", percent / 100, percent % 100);
        if percent == 100 { offset } else { offset + &rate }
    }
}

/// The clocks of a process that are skewed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClockKind {
    /// Only the wall clock is skewed. The monotonic clock stays correct.
    Wall,
    /// The wall clock and the monotonic clock are skewed.
    Both,
}

/// The clock of one process. The skew is stored in a file that the process reads.
#[derive(Debug)]
pub struct Clock {
    file: PathBuf,
    library: PathBuf,
    kind: ClockKind,
}

impl Clock {
    /// Creates a clock without skew that is controlled through `file`.
    ///
    /// # Errors
    ///
    /// Fails if libfaketime is not installed or the file can't be written.
    pub fn new(file: impl Into<PathBuf>, kind: ClockKind) -> Result<Self, LabError> {
        let clock = Self { file: file.into(), library: library()?, kind };
        clock.set(Skew::NONE)?;
        Ok(clock)
    }

    /// Returns the environment variables that make a process use this clock.
    pub fn environment(&self) -> Vec<(String, String)> {
        let mut environment = vec![
            ("LD_PRELOAD", self.library.display().to_string()),
            ("FAKETIME_TIMESTAMP_FILE", self.file.display().to_string()),
            // The process rereads the file after this many seconds.
            ("FAKETIME_CACHE_DURATION", "1".to_owned()),
        ];
        if self.kind == ClockKind::Wall {
            environment.push(("FAKETIME_DONT_FAKE_MONOTONIC", "1".to_owned()));
            environment.push(("DONT_FAKE_MONOTONIC", "1".to_owned()));
        }
        environment.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
    }

    /// Whether a running process has loaded libfaketime. A Go program bypasses it even then.
    pub fn is_loaded_by(&self, pid: u32) -> bool {
        let process = i32::try_from(pid).ok().and_then(|pid| Process::new(pid).ok());
        let Some(maps) = process.and_then(|process| process.maps().ok()) else { return false };
        maps.iter()
            .any(|map| matches!(&map.pathname, MMapPath::Path(path) if *path == self.library))
    }

    /// Sets the skew; [`Skew::NONE`] resets it. A running process sees the change within a second.
    ///
    /// # Errors
    ///
    /// Fails if the file can't be written.
    pub fn set(&self, skew: Skew) -> Result<(), LabError> {
        let to_error = |error| LabError::new(self.file.display(), error);
        // Replace the file atomically, because the process may read it at any moment.
        let new = self.file.with_extension("new");
        fs::write(&new, skew.to_faketime() + "\n").map_err(to_error)?;
        fs::rename(&new, &self.file).map_err(to_error)
    }
}

/// Finds the thread-safe variant of libfaketime.
fn library() -> Result<PathBuf, LabError> {
    let to_error = |error| LabError::new("/usr/lib", error);
    for entry in fs::read_dir("/usr/lib").map_err(to_error)? {
        let library = entry.map_err(to_error)?.path().join("faketime/libfaketimeMT.so.1");
        if library.exists() {
            return Ok(library);
        }
    }
    Err(LabError::new("libfaketimeMT.so.1", "it is not installed"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn skew_is_formatted_in_seconds() {
        let to_faketime = |ahead_ms, percent| Skew { ahead_ms, percent }.to_faketime();
        assert_eq!(Skew::NONE.to_faketime(), "+0.000");
        assert_eq!(to_faketime(-61_005, 100), "-61.005");
        assert_eq!(to_faketime(-5, 100), "-0.005");
        assert_eq!(to_faketime(0, 150), "+0.000 x1.50");
    }
}

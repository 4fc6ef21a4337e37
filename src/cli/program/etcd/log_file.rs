//! A log file that is rotated as etcd's is. The current file keeps its name, unlike that of an agent, and a
//! full `etcd.log` becomes `etcd-2026-01-02T15-04-05.000.log`.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::thread::JoinHandle;

use flate2::Compression;
use flate2::write::GzEncoder;
use jiff::civil::DateTime;
use jiff::tz::TimeZone;
use serde::Deserialize;

use super::logs::now;

const TIME_FORMAT: &str = "%Y-%m-%dT%H-%M-%S%.3f";
const MEGABYTES_DEFAULT: u64 = 100;

/// The value of `--log-rotation-config-json`.
#[derive(Clone, Copy, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Rotation {
    /// The size of a full file in MiB.
    maxsize: u64,
    /// For how many days old files stay; 0 means for ever.
    maxage: u32,
    /// How many old files stay; 0 means all.
    maxbackups: usize,
    localtime: bool,
    compress: bool,
}

pub(super) struct LogFile {
    path: PathBuf,
    file: File,
    rotation: Option<Rotation>,
    /// Compresses and removes old files, which takes too long for the task that logs.
    cleaner: Option<JoinHandle<io::Result<()>>>,
}

impl LogFile {
    pub(super) fn open(path: PathBuf, rotation: Option<Rotation>) -> io::Result<Self> {
        Ok(Self { file: append_to(&path)?, path, rotation, cleaner: None })
    }

    fn rotate_if_full(&mut self, rotation: Rotation) -> io::Result<()> {
        let megabytes = if rotation.maxsize == 0 { MEGABYTES_DEFAULT } else { rotation.maxsize };
        if self.file.metadata()?.len() >> 20 < megabytes {
            return Ok(());
        }
        let zone = if rotation.localtime { TimeZone::system() } else { TimeZone::UTC };
        let time = zone.to_datetime(now());
        let (path, (start, end)) = (std::path::absolute(&self.path)?, name_parts(&self.path));
        let renamed = fs::rename(
            &path,
            path.with_file_name(format!("{start}{}{end}", time.strftime(TIME_FORMAT))),
        );
        self.file = append_to(&path)?; // also if somebody has removed the file
        if renamed.is_ok() && self.cleaner.as_ref().is_none_or(JoinHandle::is_finished) {
            self.cleaner =
                Some(std::thread::Builder::new().spawn(move || clean(&path, rotation, time))?);
        }
        renamed
    }
}

impl Write for LogFile {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        if let Some(rotation) = self.rotation {
            drop(self.rotate_if_full(rotation)); // the line then goes to the full file
        }
        self.file.write(line)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

fn append_to(path: &Path) -> io::Result<File> {
    OpenOptions::new().create(true).append(true).mode(0o644).open(path)
}

/// What the name of an old file has before and after its time.
fn name_parts(path: &Path) -> (String, String) {
    let end = path.extension().map(|end| format!(".{}", end.display()));
    (format!("{}-", path.file_stem().unwrap_or_default().display()), end.unwrap_or_default())
}

fn clean(path: &Path, rotation: Rotation, now: DateTime) -> io::Result<()> {
    let (start, end) = name_parts(path);
    let dated = |entry: fs::DirEntry| {
        let name = entry.file_name().into_string().ok()?;
        let time = name.trim_end_matches(".gz").strip_prefix(&start)?.strip_suffix(&end)?;
        Some((DateTime::strptime(TIME_FORMAT, time).ok()?, entry.path()))
    };
    let mut files: Vec<_> =
        fs::read_dir(path.with_file_name("."))?.flatten().filter_map(dated).collect();
    files.sort();
    for (newer, (time, old)) in files.into_iter().rev().enumerate() {
        let is_expired = rotation.maxage > 0
            && now.duration_since(time).as_hours() / 24 >= i64::from(rotation.maxage);
        if is_expired || (1..=newer).contains(&rotation.maxbackups) {
            fs::remove_file(old)?;
        } else if rotation.compress && old.extension().is_none_or(|end| end != "gz") {
            let mut packed =
                GzEncoder::new(File::create(old.with_added_extension("gz"))?, Compression::fast());
            io::copy(&mut File::open(&old)?, &mut packed)?;
            packed.finish()?.sync_all()?;
            fs::remove_file(old)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_file_is_compressed_and_replaces_the_oldest() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("etcd.log");
        File::create(&path).unwrap().set_len(1 << 20).unwrap();
        for name in ["etcd-2001-01-01T00-00-00.000.log.gz", "etcd-other.log"] {
            fs::write(dir.path().join(name), "").unwrap();
        }
        let rotation =
            Rotation { maxsize: 1, maxbackups: 1, compress: true, ..Rotation::default() };
        let mut file = LogFile::open(path.clone(), Some(rotation)).unwrap();
        file.write_all(b"new").unwrap();
        file.cleaner.unwrap().join().unwrap().unwrap();
        assert_eq!(fs::read(path).unwrap(), b"new");
        let mut names: Vec<_> = fs::read_dir(&dir)
            .unwrap()
            .map(|entry| entry.unwrap().file_name().into_string().unwrap())
            .collect();
        names.sort();
        assert!(names[0].ends_with(".log.gz") && !names[0].contains("2001"), "{names:?}");
        assert_eq!(names[1..], ["etcd-other.log", "etcd.log"]);
    }
}

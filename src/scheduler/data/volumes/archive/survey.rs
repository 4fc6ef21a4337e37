//! Looks at the files that restic is about to read.

use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use engines::backups::SparseFile;
use rustix::fs::{AtFlags, CWD, Timespec, Timestamps, UTIME_OMIT};

use super::entry::{Kind, Result, at};
use super::mirror::{attribute_names, modified};
use super::pack::{Found, kind_of, walk};

/// A file counts as sparse if its holes have so many bytes.
const HOLE_BYTES_MIN: u64 = 1 << 20;
/// Maximum number of sparse files that are listed. Each becomes an argument of restic.
const LISTED_MAX: usize = 2000;
/// Some file systems store their times in steps of so many seconds.
const TIME_STEP: i64 = 2;

/// The sparse files of a backup.
#[derive(Default)]
pub(crate) struct Survey {
    pub has_holes: bool,
    /// Those that have nothing but their content, owner, mode and time.
    pub sparse: Vec<SparseFile>,
}

impl Survey {
    /// Adds a part with this name in the snapshot, and returns its bytes without the holes.
    pub(crate) fn add(&mut self, root: &File, name: &str) -> Result<u64> {
        let is_folder = root.metadata().map_err(at(b""))?.is_dir();
        let mut bytes = 0;
        walk(root, |found| {
            let stat = found.stat;
            if stat.is_dir() {
                return Ok(());
            }
            let filled = filled_bytes(found).map_err(at(found.path))?;
            bytes += filled.div_ceil(stat.nlink().max(1));
            if filled + HOLE_BYTES_MIN <= stat.len() {
                self.has_holes = true;
                let Ok(path) = str::from_utf8(found.path) else { return Ok(()) };
                let name = if is_folder { format!("{name}/{path}") } else { name.to_owned() };
                self.list(found, name).map_err(at(found.path))?;
            }
            Ok(())
        })?;
        Ok(bytes)
    }

    fn list(&mut self, found: &Found<'_>, name: String) -> io::Result<()> {
        let stat = found.stat;
        if stat.nlink() == 1
            && self.sparse.len() < LISTED_MAX
            && attribute_names(Path::new(&found.fixed_path()))?.is_empty()
        {
            self.sparse.push(SparseFile {
                name,
                mode: stat.mode(),
                uid: stat.uid(),
                gid: stat.gid(),
                modified: stat.modified()?,
            });
        }
        Ok(())
    }
}

/// A file with few blocks may also be compressed, so its holes are looked up.
fn filled_bytes(found: &Found<'_>) -> io::Result<u64> {
    let stat = found.stat;
    if stat.is_file()
        && stat.blocks() * 512 + HOLE_BYTES_MIN <= stat.len()
        && let Some(Kind::File { extents, .. }) =
            kind_of(found, Some(&File::open(found.fixed_path())?))?
    {
        return Ok(extents.iter().map(|extent| extent.end - extent.start).sum());
    }
    Ok(stat.len())
}

/// Makes restic read each file again that has changed since a sync, whose time is in seconds since 1970.
///
/// A write to a mapped page that is dirty already changes no time. Setting a file's time to what it is renews its ctime.
pub(crate) fn mark_changed(root: &File, synced: u64) -> Result {
    let visit = |found: &Found<'_>| {
        if !found.stat.is_file() || found.stat.ctime() + TIME_STEP < synced.cast_signed() {
            return Ok(());
        }
        let last_access = Timespec { tv_sec: 0, tv_nsec: UTIME_OMIT };
        let times = Timestamps { last_access, last_modification: modified(found.stat) };
        rustix::fs::utimensat(CWD, found.fixed_path(), &times, AtFlags::empty())
            .map_err(at(found.path))
    };
    walk(root, visit).map(drop)
}

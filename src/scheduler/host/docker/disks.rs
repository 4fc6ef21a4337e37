//! Finds the disk on which a path of the host is.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::UNIX_EPOCH;
use std::{fs, io};

use rustix::fs::{FsWord, statfs};

use crate::runtime::{Disk, FoundPath};

/// Source: `statfs(2)`.
const TMPFS_MAGIC: FsWord = 0x0102_1994;
const EXFAT_MAGIC: FsWord = 0x2011_BAB0;

/// See [`Runtime::look_at`](crate::Runtime::look_at). This blocks for as long as a file server doesn't answer.
pub(super) fn look_at(paths: BTreeSet<String>) -> BTreeMap<String, FoundPath> {
    let found = paths.into_iter().filter_map(|path| {
        let found = look(Path::new(&path)).ok()?;
        Some((path, found))
    });
    found.collect()
}

fn look(path: &Path) -> io::Result<FoundPath> {
    let mut existing = path;
    while !existing.try_exists()? {
        existing = existing.parent().ok_or(io::ErrorKind::NotFound)?;
    }

    // A file server may keep root out of a folder.
    let has_files = || host_data::volumes::has_data_files(path).unwrap_or(true);
    let has_content = existing == path && (!path.is_dir() || has_files());
    Ok(FoundPath { disk: disk_of(&existing.canonicalize()?)?, has_content })
}

fn disk_of(path: &Path) -> io::Result<Option<Disk>> {
    let Some(top) = mount_point(path)? else { return Ok(None) };
    let system = statfs(top)?;
    // Sockets, devices and the kernel's own files are no data.
    if system.f_type == TMPFS_MAGIC || system.f_blocks == 0 {
        return Ok(None);
    }

    // exFAT dates its root at each mount.
    let created = fs::metadata(top)?.created().ok().filter(|_| system.f_type != EXFAT_MAGIC);
    let created = created.and_then(|at| Some(at.duration_since(UNIX_EPOCH).ok()?.as_secs()));
    Ok(Some(Disk { mount_point: top.display().to_string(), created }))
}

/// The top folder of the file system that has `path`, unless that is the root.
fn mount_point(path: &Path) -> io::Result<Option<&Path>> {
    let device = fs::metadata(path)?.dev();
    let mut top = path;
    while let Some(parent) = top.parent() {
        if fs::metadata(parent)?.dev() != device {
            return Ok(Some(top));
        }
        top = parent;
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_mounted_file_system_with_data_is_a_disk() {
        let top = |path| mount_point(Path::new(path)).unwrap();
        assert_eq!([top("/proc/sys/kernel"), top("/")], [Some(Path::new("/proc")), None]);

        for path in ["/proc/sys/kernel", "/dev/null", "/missing/data"] {
            assert_eq!(look(Path::new(path)).unwrap().disk, None, "{path}");
        }
    }

    #[test]
    fn what_the_engine_creates_for_mounts_is_no_content() {
        let folder = tempfile::tempdir().unwrap();
        let data = folder.path().join("data");
        let has_content = || look(&data).unwrap().has_content;
        fs::write(folder.path().join("beside"), "other").unwrap();
        assert!(!has_content());

        fs::create_dir_all(data.join("nested")).unwrap();
        fs::write(data.join("nested/mount-point"), "").unwrap();
        assert!(!has_content());

        fs::write(data.join("nested/rows"), "1").unwrap();
        assert!(has_content());
    }
}

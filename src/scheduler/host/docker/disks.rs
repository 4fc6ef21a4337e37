//! Finds the disk on which a path of the host is.

use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::UNIX_EPOCH;
use std::{fs, io};

use rustix::fs::{FsWord, statfs};

use crate::runtime::{Disk, FoundDisks};

/// Source: `statfs(2)`.
const TMPFS: FsWord = 0x0102_1994;
/// ext4, XFS, Btrfs and ZFS store when their top folder was created. Others may make that time up at each mount.
const WITH_CREATION_TIME: [FsWord; 4] = [0xEF53, 0x5846_5342, 0x9123_683E, 0x2FC1_2FC1];

/// See [`Runtime::look_at`](crate::Runtime::look_at). This blocks for as long as a file server doesn't answer.
pub(super) fn look_at(paths: BTreeSet<String>) -> FoundDisks {
    let found = paths.into_iter().filter_map(|path| {
        let disk = disk_of(Path::new(&path)).ok()?;
        Some((path, disk))
    });
    found.collect()
}

fn disk_of(path: &Path) -> io::Result<Option<Disk>> {
    let mut existing = path;
    while !existing.try_exists()? {
        existing = existing.parent().ok_or(io::ErrorKind::NotFound)?;
    }
    let real = existing.canonicalize()?;
    let Some(top) = mount_point(&real)? else { return Ok(None) };

    // Sockets, devices and the kernel's own files are no data.
    let system = statfs(top)?;
    if system.f_type == TMPFS || system.f_blocks == 0 {
        return Ok(None);
    }

    let created = fs::metadata(top)?.created().ok();
    let created = created.filter(|_| WITH_CREATION_TIME.contains(&system.f_type));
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
            assert_eq!(disk_of(Path::new(path)).unwrap(), None, "{path}");
        }
    }
}

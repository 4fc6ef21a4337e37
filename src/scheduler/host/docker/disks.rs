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

    let has_content =
        existing == path && (!path.is_dir() || host_data::volumes::has_data_files(path)?);
    Ok(FoundPath { disk: disk_of(&existing.canonicalize()?)?, has_content })
}

fn disk_of(path: &Path) -> io::Result<Option<Disk>> {
    let device = fs::metadata(path)?.dev();
    let mut top = path;
    while let Some(parent) = top.parent() {
        if fs::metadata(parent)?.dev() != device {
            let is_in_memory = statfs(top)?.f_type == TMPFS_MAGIC;
            let created = fs::metadata(top)?.created().ok().filter(|_| !is_in_memory);
            let created =
                created.and_then(|at| Some(at.duration_since(UNIX_EPOCH).ok()?.as_secs()));
            return Ok(Some(Disk { mount_point: top.display().to_string(), created }));
        }
        top = parent;
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_has_the_disk_on_which_it_is_or_would_be_created() {
        let folder = tempfile::tempdir().unwrap();
        let link = folder.path().join("link");
        std::os::unix::fs::symlink("/proc/sys", &link).unwrap();

        for (path, expected) in [
            (Path::new("/proc/sys/kernel"), Some("/proc")),
            (Path::new("/proc/missing/data"), Some("/proc")),
            (&link, Some("/proc")),
            (Path::new("/missing/data"), None),
        ] {
            let disk = look(path).unwrap().disk;
            assert_eq!(disk.map(|disk| disk.mount_point).as_deref(), expected, "{path:?}");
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

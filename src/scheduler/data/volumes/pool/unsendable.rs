//! Finds the file that makes `btrfs send` fail, because the program names none.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

/// How many characters of a path are shown. Its beginning says where to look.
const SHOWN_MAX: usize = 100;

/// A sentence about the first path in a snapshot that is too long, or with `reads` that can't be read. This blocks.
pub(super) fn find(snapshot: &Path, reads: bool) -> Option<String> {
    let (path, error) = first_failure(snapshot, reads).err()?;
    let inside = path.strip_prefix(snapshot).ok()?.display().to_string();
    Some(format!("{inside:.SHOWN_MAX$} can't be sent: {error}; remove or replace it"))
}

fn first_failure(top: &Path, reads: bool) -> Result<(), (PathBuf, io::Error)> {
    let mut open = vec![top.to_owned()];
    while let Some(path) = open.pop() {
        visit(&path, reads, &mut open).map_err(|error| (path, error))?;
    }
    Ok(())
}

fn visit(path: &Path, reads: bool, open: &mut Vec<PathBuf>) -> io::Result<()> {
    let found = fs::symlink_metadata(path)?;
    if found.is_dir() {
        for entry in fs::read_dir(path)? {
            open.push(entry?.path());
        }
    } else if reads && found.is_file() {
        io::copy(&mut File::open(path)?, &mut io::sink())?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use rustix::fs::{Mode, mkdirat};

    use super::*;

    #[test]
    fn a_path_that_is_too_long_is_named_by_its_beginning() {
        let snapshot = tempfile::tempdir().unwrap();
        fs::create_dir(snapshot.path().join("upload")).unwrap();
        assert_eq!(find(snapshot.path(), true), None);

        let name = "d".repeat(200);
        let mut folder =
            rustix::fd::OwnedFd::from(File::open(snapshot.path().join("upload")).unwrap());
        for _ in 0..21 {
            mkdirat(&folder, &name, Mode::RWXU).unwrap();
            folder = rustix::fs::openat(&folder, &name, rustix::fs::OFlags::RDONLY, Mode::empty())
                .unwrap();
        }
        let found = find(snapshot.path(), false).unwrap();
        assert!(found.starts_with("upload/ddd") && found.len() < 200, "{found}");
    }
}

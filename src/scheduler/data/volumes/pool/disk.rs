//! Small steps on files and folders. They block.

use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::Path;

use base::atomic_file::{AtomicFile, sync_folder_of};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::files::present;

/// Creates a folder and those above it, which only the agent can enter.
pub(super) fn create_private(folder: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(folder)
}

pub(super) fn create_parent(path: &Path) -> io::Result<()> {
    create_private(path.parent().unwrap_or(path))
}

/// Returns when all writes to the file system with this path are on the disk.
pub(super) fn sync_all(path: &Path) -> io::Result<()> {
    Ok(rustix::fs::syncfs(File::open(path)?)?)
}

/// Returns when the new name is on the disk.
pub(super) fn rename(from: &Path, to: &Path) -> io::Result<()> {
    create_parent(to)?;
    fs::rename(from, to)?;
    sync_folder_of(to)
}

/// Whether the path is a folder with entries, a file with bytes, or anything else that exists.
pub(super) fn has_content(path: &Path) -> io::Result<bool> {
    Ok(match present(fs::symlink_metadata(path))? {
        None => false,
        Some(found) if found.is_dir() => fs::read_dir(path)?.next().is_some(),
        Some(found) => !found.is_file() || found.len() > 0,
    })
}

/// A missing file has the default value.
pub(super) fn read_json<T: DeserializeOwned + Default>(path: &Path) -> io::Result<T> {
    match present(fs::read(path))? {
        Some(text) => Ok(serde_json::from_slice(&text)?),
        None => Ok(T::default()),
    }
}

pub(super) fn write_json(path: &Path, value: &impl Serialize) -> io::Result<()> {
    write(path, &serde_json::to_vec(value)?)
}

pub(super) fn write(path: &Path, bytes: &[u8]) -> io::Result<()> {
    create_parent(path)?;
    AtomicFile::new(path).with_other_writers().write(bytes)
}

pub(super) fn is_btrfs(path: &Path) -> bool {
    /// Source: `statfs(2)`.
    const BTRFS: u32 = 0x9123_683E;
    rustix::fs::statfs(path).is_ok_and(|disk| u32::try_from(disk.f_type) == Ok(BTRFS))
}

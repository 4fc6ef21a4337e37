//! Replaces a file in one step, so that a reader or a crash finds either the old content or the new one.
//!
//! The content is written to a temporary file, which is synced and renamed. Then the folder is synced, because until
//! then a power failure can bring the old file back.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::{OpenOptionsExt as _, fchown};
use std::path::{Path, PathBuf};

/// What is on the disk when [`AtomicFile::write`] returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Synced {
    /// Nothing. A power failure may leave an empty file.
    Nothing,
    /// The content. The caller syncs the folder, once for several files.
    Content,
    /// The content and its name.
    All,
}

/// A file that is about to be replaced.
#[derive(Debug)]
#[must_use = "only `write` changes the file"]
pub struct AtomicFile<'a> {
    path: &'a Path,
    temporary: PathBuf,
    mode: u32,
    group: Option<u32>,
    synced: Synced,
}

impl<'a> AtomicFile<'a> {
    /// A file with the usual permissions and one writer. Its temporary file has the extension `new`.
    pub fn new(path: &'a Path) -> Self {
        let temporary = path.with_extension("new");
        Self { path, temporary, mode: 0o666, group: None, synced: Synced::All }
    }

    /// Only the owner can read the file.
    pub fn private(self) -> Self {
        Self { mode: 0o600, ..self }
    }

    /// Only the owner and this group can read the file.
    pub fn for_group(self, group: u32) -> Self {
        Self { mode: 0o640, group: Some(group), ..self }
    }

    /// Waits for less than [`Synced::All`].
    pub fn synced(self, synced: Synced) -> Self {
        Self { synced, ..self }
    }

    /// Uses this temporary file, which must be on the same file system.
    pub fn through(self, temporary: PathBuf) -> Self {
        Self { temporary, ..self }
    }

    /// Lets others replace the file at the same time. The price is that a crash leaves a temporary file behind for good.
    pub fn with_other_writers(self) -> Self {
        let temporary = self.path.with_extension(format!("new{}", crate::time::random()));
        self.through(temporary)
    }

    /// Replaces or creates the file.
    ///
    /// # Errors
    ///
    /// The system's error. The file is then unchanged, unless only the sync of its folder has failed.
    pub fn write(self, content: impl AsRef<[u8]>) -> io::Result<()> {
        self.write_with(&mut |file| file.write_all(content.as_ref()))
    }

    /// The same for content that is written in parts.
    ///
    /// # Errors
    ///
    /// As for [`AtomicFile::write`].
    pub fn write_with(
        self,
        content: &mut dyn FnMut(&mut File) -> io::Result<()>,
    ) -> io::Result<()> {
        let file = self.create()?;
        let renamed =
            self.fill(file, content).and_then(|()| fs::rename(&self.temporary, self.path));
        renamed.inspect_err(|_| drop(fs::remove_file(&self.temporary)))?;
        if self.synced == Synced::All { sync_folder_of(self.path) } else { Ok(()) }
    }

    /// What a crash has left is removed, not reused: it may have other permissions, or be a link.
    fn create(&self) -> io::Result<File> {
        let create =
            || File::options().write(true).create_new(true).mode(self.mode).open(&self.temporary);
        match create() {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => {
                fs::remove_file(&self.temporary)?;
                create()
            }
            created => created,
        }
    }

    fn fill(
        &self,
        mut file: File,
        content: &mut dyn FnMut(&mut File) -> io::Result<()>,
    ) -> io::Result<()> {
        if self.group.is_some() {
            fchown(&file, None, self.group)?;
        }
        content(&mut file)?;
        if self.synced == Synced::Nothing { Ok(()) } else { file.sync_all() }
    }
}

/// Waits until the name of a file is on the disk.
///
/// # Errors
///
/// The system's error.
pub fn sync_folder_of(file: &Path) -> io::Result<()> {
    let folder = file.parent().filter(|folder| !folder.as_os_str().is_empty());
    File::open(folder.unwrap_or(Path::new(".")))?.sync_all()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{MetadataExt as _, symlink};

    use super::*;

    #[test]
    fn a_left_over_link_gets_neither_the_content_nor_a_say_in_the_permissions() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("key.json");
        let public = folder.path().join("public");
        fs::write(&public, "").unwrap();
        symlink(&public, folder.path().join("key.new")).unwrap();
        AtomicFile::new(&path).private().write("secret").unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"secret");
        assert_eq!(fs::symlink_metadata(&path).unwrap().mode(), 0o100_600);
        assert_eq!(fs::read(&public).unwrap(), b"");
    }

    #[test]
    fn a_failure_leaves_no_temporary_file() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("folder");
        fs::create_dir(&path).unwrap();
        assert!(AtomicFile::new(&path).with_other_writers().write("text").is_err());
        assert_eq!(fs::read_dir(&folder).unwrap().count(), 1);
    }
}

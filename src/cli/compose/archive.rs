//! The archives of `cp`. They are packed and unpacked on a thread, while they travel.
//!
//! An archive from a container is untrusted. Each entry must have a plain path below the target, and every
//! folder on that path must be a real one, so that neither `..` nor a link leads anywhere else.

use std::fs::{self, Permissions};
use std::io::{self, BufWriter, ErrorKind, Read, Write};
use std::os::unix::fs::{PermissionsExt as _, lchown};
use std::path::{Component, Path, PathBuf};

use bytes::Bytes;
use tar::EntryType;
use tokio::sync::mpsc;

/// The size of the parts of an archive that is sent, in bytes.
const CHUNK_BYTES: usize = 64 << 10;

/// Maximum number of folders whose modes wait for the end of an archive.
const FOLDERS_MAX: usize = 1 << 20;

/// A part of an archive, or why there are no more.
pub(super) type Part = io::Result<Bytes>;

struct PartWriter<'a>(&'a mpsc::Sender<Part>);

impl Write for PartWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let sent = self.0.blocking_send(Ok(Bytes::copy_from_slice(bytes)));
        sent.map(|()| bytes.len()).map_err(|_closed| ErrorKind::BrokenPipe.into())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Reads the parts that another task sends.
pub(super) struct PartReader {
    parts: mpsc::Receiver<Part>,
    rest: Bytes,
}

impl PartReader {
    pub(super) fn new(parts: mpsc::Receiver<Part>) -> Self {
        Self { parts, rest: Bytes::new() }
    }
}

impl Read for PartReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.rest.is_empty() {
            let Some(part) = self.parts.blocking_recv() else { return Ok(0) };
            self.rest = part?;
        }
        let count = buffer.len().min(self.rest.len());
        buffer[..count].copy_from_slice(&self.rest.split_to(count));
        Ok(count)
    }
}

/// Sends an archive in which the file or folder `source` is called `name`. Links stay links.
pub(super) fn pack(source: &Path, name: &str, parts: &mpsc::Sender<Part>) -> io::Result<()> {
    let mut archive = tar::Builder::new(BufWriter::with_capacity(CHUNK_BYTES, PartWriter(parts)));
    archive.follow_symlinks(false);
    archive.sparse(false);
    let packed = fs::symlink_metadata(source).and_then(|source_is| {
        if source_is.is_dir() {
            archive.append_dir_all(name, source)
        } else {
            archive.append_path_with_name(source, name)
        }
    });
    if let Err(error) = &packed {
        // Without this, the Engine would take the archive for complete.
        drop(parts.blocking_send(Err(error.kind().into())));
    }
    packed.and_then(|()| archive.into_inner()?.flush())
}

/// Where the entries of an archive go.
#[derive(Debug)]
pub(super) struct Target {
    pub(super) path: PathBuf,
    /// Whether all entries begin with one name, for which `path` stands. Otherwise they go into `path`.
    pub(super) replaces_name: bool,
    /// Whether owners are kept, and with them the bits for setuid and setgid.
    pub(super) keeps_owners: bool,
}

impl Target {
    /// Unpacks an archive. Returns the number of devices and pipes, which are left out.
    pub(super) fn unpack(&self, archive: impl Read) -> io::Result<usize> {
        let mut archive = tar::Archive::new(archive);
        archive.set_preserve_ownerships(self.keeps_owners);
        archive.set_preserve_permissions(self.keeps_owners);
        if !self.replaces_name && !self.path.is_dir() {
            fs::create_dir(&self.path)?;
        }
        let (mut folders, mut left_out) = (Vec::new(), 0);
        for entry in archive.entries()? {
            let mut entry = entry?;
            let path = self.place(&entry.path()?)?;
            match entry.header().entry_type() {
                EntryType::Directory if folders.len() >= FOLDERS_MAX => {
                    return Err(io::Error::other("the archive has too many folders"));
                }
                EntryType::Directory if is_folder(&path) => {}
                EntryType::Directory => {
                    clear(&path)?;
                    fs::create_dir(&path)?;
                    let header = entry.header();
                    if self.keeps_owners {
                        lchown(
                            &path,
                            header.uid()?.try_into().ok(),
                            header.gid()?.try_into().ok(),
                        )?;
                    }
                    folders.push((path, header.mode()?));
                }
                EntryType::Link => {
                    let original = self.place(&entry.link_name()?.unwrap_or_default())?;
                    clear(&path)?;
                    fs::hard_link(original, path)?;
                }
                EntryType::Regular | EntryType::Symlink | EntryType::GNUSparse => {
                    clear(&path)?;
                    entry.unpack(&path)?;
                }
                _ => left_out += 1,
            }
        }
        // This comes last, because a folder may be read-only. No entry can have replaced a folder.
        let mask = if self.keeps_owners { 0o7777 } else { 0o1777 };
        for (path, mode) in folders.iter().rev() {
            fs::set_permissions(path, Permissions::from_mode(mode & mask))?;
        }
        Ok(left_out)
    }

    /// The path for an entry's name.
    fn place(&self, name: &Path) -> io::Result<PathBuf> {
        let refused = || {
            let name = name.to_string_lossy();
            io::Error::other(format!("the entry {name:?} would lead out of the target"))
        };
        if name.components().any(|part| part == Component::ParentDir) {
            return Err(refused());
        }
        let parts = name.components().filter(|part| matches!(part, Component::Normal(_)));
        let mut path = self.path.clone();
        for part in parts.skip(usize::from(self.replaces_name)) {
            if !is_folder(&path) {
                return Err(refused());
            }
            path.push(part);
        }
        Ok(path)
    }
}

/// Whether this is a folder, and no link to one.
fn is_folder(path: &Path) -> bool {
    fs::symlink_metadata(path).is_ok_and(|metadata| metadata.is_dir())
}

/// Removes a file or a link, so that nothing is written through it. Fails for a folder.
fn clear(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != ErrorKind::NotFound => {
            let path = path.to_string_lossy();
            Err(io::Error::new(error.kind(), format!("can't replace {path:?}: {error}")))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use EntryType::{Directory, Link, Regular, Symlink};

    use super::*;

    /// The entries are a kind, a name, and the content or the target of a link.
    fn archive(entries: &[(EntryType, &str, &str)]) -> Vec<u8> {
        let mut archive = tar::Builder::new(Vec::new());
        for (kind, name, text) in entries {
            let mut header = tar::Header::new_gnu();
            let content = if *kind == Regular { text.as_bytes() } else { &[] };
            header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
            header.set_link_name_literal(text).unwrap();
            header.set_entry_type(*kind);
            header.set_mode(0o4755);
            header.set_size(content.len() as u64);
            header.set_cksum();
            archive.append(&header, content).unwrap();
        }
        archive.into_inner().unwrap()
    }

    #[test]
    fn no_archive_writes_outside_of_the_target() {
        let top = (Directory, "a/", "");
        for (entries, is_accepted) in [
            (vec![top, (Regular, "a/../outside/file", "new")], false),
            (vec![top, (Symlink, "a/l", "../outside"), (Regular, "a/l/file", "new")], false),
            (vec![(Symlink, "a", "outside"), (Regular, "a/file", "new")], false),
            (vec![top, (Link, "a/l", "a/../outside/file")], false),
            (vec![top, (Symlink, "a/l", "../outside"), (Link, "a/h", "a/l/file")], false),
            (vec![top, (Directory, "a/d", ""), (Symlink, "a/d", "../outside")], false),
            (vec![top, (Symlink, "a/l", "../outside/file"), (Regular, "a/l", "new")], true),
            (vec![top, (Symlink, "a/l", "../outside"), (Directory, "a/l", "")], true),
            (vec![top, (Regular, "/outside/file", "new")], true),
        ] {
            let folder = tempfile::tempdir().unwrap();
            let outside = folder.path().join("outside");
            fs::create_dir(&outside).unwrap();
            fs::write(outside.join("file"), "old").unwrap();
            let path = folder.path().join("target");
            let target = Target { path, replaces_name: true, keeps_owners: false };
            assert_eq!(target.unpack(&archive(&entries)[..]).is_ok(), is_accepted, "{entries:?}");
            assert_eq!(fs::read_to_string(outside.join("file")).unwrap(), "old", "{entries:?}");
        }
    }

    #[test]
    fn links_survive_and_setuid_does_not() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("b");
        let entries = [
            (Directory, "a/", ""),
            (Regular, "a/file", "text"),
            (Link, "a/hard", "a/file"),
            (Symlink, "a/soft", "/etc"),
            (EntryType::Fifo, "a/pipe", ""),
        ];
        let target = Target { path: path.clone(), replaces_name: true, keeps_owners: false };
        assert_eq!(target.unpack(&archive(&entries)[..]).unwrap(), 1);
        assert_eq!(fs::read_to_string(path.join("hard")).unwrap(), "text");
        assert_eq!(fs::read_link(path.join("soft")).unwrap(), Path::new("/etc"));
        assert_eq!(fs::metadata(path.join("file")).unwrap().permissions().mode() & 0o7777, 0o755);
    }
}

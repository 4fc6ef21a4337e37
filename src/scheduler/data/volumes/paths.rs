//! The paths of this host that move with a project to another home host.
//!
//! A copy arrives in a folder that only the agent can enter, and gets its place when it is verified. Nothing with
//! content is ever replaced.

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, ErrorKind};
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, PermissionsExt as _, fchown};
use std::path::{Path, PathBuf};

use engines::files::{Hasher, Scanner};
use engines::volumes::{Packed, PathFacts, PathKind, Result, UserRange, VolumeError};
use rustix::fs::{CWD, Mode, OFlags, RenameFlags, XattrFlags};
use rustix::io::Errno;

use super::archive::{ONLY_FILE, XATTR_BYTES_MAX, is_portable, remove_acls};
use super::verify::verify;
use crate::files::{beside, present, remove_all};

/// The ending of the mark beside a copy that is not confirmed.
const MARK: &str = "arriving";
/// The folder in which the content of an existing folder arrives. That one may be the top of another disk.
const STAGING: &str = ".portolan-incoming";
/// A new file system has this folder.
const LOST_AND_FOUND: &str = "lost+found";

pub(super) fn look(path: &Path, user_range: UserRange) -> io::Result<PathFacts> {
    let real = real_path(path)?;
    let mark = Some(beside(&real, MARK)).filter(|mark| mark.exists());
    Ok(PathFacts {
        kind: kind_of(&real)?,
        identity: identity(&real),
        is_on_file_server: is_on_file_server(&real),
        real,
        mark,
        user_range,
    })
}

/// Whether another machine has this path too: it is on a file server, or it is one of the `identities` that a backup has noted.
/// A path that doesn't exist is where its nearest folder is.
pub fn is_shared_path(path: &Path, identities: &BTreeSet<String>) -> bool {
    let Some(real) = path.ancestors().find_map(|folder| folder.canonicalize().ok()) else {
        return false;
    };
    is_on_file_server(&real) || identity(&real).is_some_and(|own| identities.contains(&own))
}

fn is_on_file_server(path: &Path) -> bool {
    /// NFS, CIFS, SMB2, Ceph, FUSE, 9P, GFS2, OCFS2 and Lustre. Source: `statfs(2)`.
    const SHARED: [u32; 9] = [
        0x6969,
        0xFF53_4D42,
        0xFE53_4D42,
        0x00C3_6400,
        0x6573_5546,
        0x0102_1997,
        0x0116_1970,
        0x7461_636F,
        0x0BD0_0BD0,
    ];
    rustix::fs::statfs(path)
        .is_ok_and(|disk| u32::try_from(disk.f_type).is_ok_and(|kind| SHARED.contains(&kind)))
}

/// See [`PathFacts::identity`]. Machines from one image have the same inodes, so it also needs the same kernel.
pub(super) fn identity(path: &Path) -> Option<String> {
    let found = fs::metadata(path).ok()?;
    let facts = (path, boot_id().ok()?, found.dev(), found.ino(), found.created().ok());
    Some(format!("{:.12}", engines::files::hash(format!("{facts:?}").as_bytes())))
}

pub(super) fn boot_id() -> io::Result<String> {
    Ok(fs::read_to_string("/proc/sys/kernel/random/boot_id")?.trim().to_owned())
}

fn real_path(path: &Path) -> io::Result<PathBuf> {
    if path.is_relative() {
        return Err(io::Error::other("the path is not absolute"));
    }
    match present(path.canonicalize())? {
        Some(real) => Ok(real),
        None if path.ancestors().any(|part| part.is_symlink() && !part.exists()) => {
            Err(io::Error::other(
                "a symbolic link in the path leads nowhere; its disk may not be mounted",
            ))
        }
        None => Ok(path.components().collect()),
    }
}

fn is_no_content(entry: &fs::DirEntry) -> bool {
    let is_empty = || fs::read_dir(entry.path()).is_ok_and(|mut all| all.next().is_none());
    entry.file_name() == STAGING || entry.file_name() == LOST_AND_FOUND && is_empty()
}

fn kind_of(path: &Path) -> io::Result<PathKind> {
    Ok(match present(fs::metadata(path))? {
        None => PathKind::Nothing,
        Some(found) if found.is_file() => PathKind::File,
        Some(found) if !found.is_dir() => PathKind::Special,
        Some(_) if fs::read_dir(path)?.all(|entry| entry.as_ref().is_ok_and(is_no_content)) => {
            PathKind::EmptyFolder
        }
        Some(_) => PathKind::Folder,
    })
}

/// Owners and modes don't count, because they differ between two checkouts of the same files.
pub(super) fn content_hash(path: &Path) -> Option<String> {
    let (tree, mut hasher) = (Scanner::default().scan(path).ok()??, Hasher::default());
    for node in &tree.nodes {
        hasher.add(&serde_json::to_vec(&(&node.path, &node.kind)).ok()?);
    }
    Some(hasher.finish())
}

/// Opens a path for packing. The handle can't read, so it has no effect on a pipe or a device.
pub(super) fn open(path: &Path) -> io::Result<File> {
    Ok(rustix::fs::open(real_path(path)?, OFlags::PATH | OFlags::CLOEXEC, Mode::empty())?.into())
}

pub(super) fn confirm(path: &Path) -> io::Result<()> {
    let mark = beside(&real_path(path)?, MARK);
    if !mark.exists() {
        return Ok(());
    }
    fs::remove_file(&mark)?;
    File::open(mark.parent().unwrap_or(path))?.sync_all()
}

/// Gives a missing path or an empty folder what `unpack` writes into a folder. Returns when that is on the disk.
pub(super) fn receive(
    path: &Path,
    is_folder: bool,
    unpack: impl FnOnce(&File) -> Result<Packed>,
) -> Result {
    let path = &real_path(path)?;
    let kind = kind_of(path)?;
    let Some(parent) = path.parent().filter(|_| kind.is_free()) else {
        return Err(VolumeError("the path has content".to_owned()));
    };
    create_folders(parent)?;
    let fills = is_folder && kind == PathKind::EmptyFolder;
    let staging =
        Staging::create(if fills { path.join(STAGING) } else { beside(path, "incoming") })?;
    let root = fixed_path(&staging.folder).join("root");
    fs::create_dir(&root)?;
    let sent = unpack(&File::open(&root)?)?;
    let arrived = if is_folder { root } else { root.join(ONLY_FILE) };
    let copy = open_without_link(&arrived)?;
    verify(&copy, &sent)?;

    remove_all(&beside(path, MARK))?;
    File::create_new(beside(path, MARK))?.sync_all()?;
    File::open(parent)?.sync_all()?;
    if fills {
        let (target, stat) = (open_without_link(path)?, copy.metadata()?);
        for entry in fs::read_dir(&arrived)? {
            let name = entry?.file_name();
            if name == LOST_AND_FOUND {
                present(fs::remove_dir(fixed_path(&target).join(&name)))?;
            }
            rename_to_new(&arrived.join(&name), &fixed_path(&target).join(name))?;
        }
        fchown(&target, Some(stat.uid()), Some(stat.gid()))?;
        remove_acls(&target)?;
        copy_xattrs(&copy, &target)?;
        drop(staging);
        target.set_permissions(stat.permissions())?;
        target.set_modified(stat.modified()?)?;
    } else {
        // Docker makes an empty folder where a mounted file is missing.
        if kind == PathKind::EmptyFolder {
            fs::remove_dir(path)?;
        }
        rename_to_new(&arrived, path)?;
    }
    Ok(rustix::fs::syncfs(&copy).map_err(io::Error::from)?)
}

/// A private folder, which is deleted with this value. It is locked, so that only one copy of a path arrives at a time.
struct Staging {
    path: PathBuf,
    folder: File,
}

impl Staging {
    /// Takes over the folder that a crash has left.
    fn create(path: PathBuf) -> io::Result<Self> {
        match DirBuilder::new().mode(0o700).create(&path) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
            created => created?,
        }
        let folder = open_without_link(&path)?;
        if folder.metadata()?.uid() != rustix::process::geteuid().as_raw() {
            return Err(io::Error::other(format!("{} belongs to another user", path.display())));
        }
        if matches!(folder.try_lock(), Err(fs::TryLockError::WouldBlock)) {
            return Err(io::Error::other("another copy of the path is arriving"));
        }
        remove_all(&fixed_path(&folder).join("root"))?;
        Ok(Self { path, folder })
    }
}

impl Drop for Staging {
    fn drop(&mut self) {
        // What can't be deleted now goes with the next attempt.
        drop(
            remove_all(&fixed_path(&self.folder).join("root"))
                .and_then(|()| fs::remove_dir(&self.path)),
        );
    }
}

/// A path that leads to an open folder, whatever becomes of its name.
fn fixed_path(folder: &File) -> PathBuf {
    format!("/proc/self/fd/{}", folder.as_raw_fd()).into()
}

fn open_without_link(path: &Path) -> io::Result<File> {
    let flags = OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    Ok(rustix::fs::open(path, flags, Mode::empty())?.into())
}

/// New folders get the mode that Docker gives them, whatever the agent's umask is.
pub(super) fn create_folders(path: &Path) -> io::Result<()> {
    let missing: Vec<_> = path.ancestors().take_while(|folder| !folder.exists()).collect();
    missing.into_iter().rev().try_for_each(|folder| {
        fs::create_dir(folder)?;
        open_without_link(folder)?.set_permissions(Permissions::from_mode(0o755))
    })
}

pub(super) fn rename_to_new(from: &Path, to: &Path) -> io::Result<()> {
    match rustix::fs::renameat_with(CWD, from, CWD, to, RenameFlags::NOREPLACE) {
        // NFS and older versions of ZFS lack the flag.
        Err(Errno::INVAL) if present(fs::symlink_metadata(to))?.is_none() => fs::rename(from, to),
        renamed => Ok(renamed?),
    }
}

fn copy_xattrs(from: &File, to: &File) -> io::Result<()> {
    let (mut names, mut value) = (vec![0; XATTR_BYTES_MAX], vec![0; XATTR_BYTES_MAX]);
    let length = match rustix::fs::flistxattr(from, &mut names[..]) {
        Err(Errno::NOTSUP) => 0,
        length => length?,
    };
    for name in names[..length].split(|byte| *byte == 0).filter(|name| is_portable(name)) {
        let length = rustix::fs::fgetxattr(from, name, &mut value[..])?;
        rustix::fs::fsetxattr(to, name, &value[..length], XattrFlags::empty())?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::archive::{Reading, pack, unpack};
    use super::*;

    /// Copies a path without the last bytes of its archive.
    fn copy(from: &Path, to: &Path, missing: usize) -> Result {
        let mut archive = Vec::new();
        let sent = pack(&open(from)?, &mut archive, Reading::Hashed)?;
        archive.truncate(archive.len() - missing);
        receive(to, from.is_dir(), |root| Ok(unpack(&archive[..], root, true).map(|()| sent)?))
    }

    #[test]
    fn a_new_disk_is_empty_and_a_broken_link_is_an_error() {
        let [from, to] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let [from, to] = [&from, &to].map(|folder| folder.path().join("disk"));
        for disk in [&from, &to] {
            fs::create_dir_all(disk.join(LOST_AND_FOUND)).unwrap();
        }
        std::os::unix::fs::symlink("missing", from.join("link")).unwrap();
        copy(&from, &to, 0).unwrap();
        let error = look(&to.join("link/data"), UserRange::default()).unwrap_err();
        assert!(error.to_string().contains("leads nowhere"));
    }

    #[test]
    fn a_path_arrives_whole_and_marked_or_not_at_all() {
        let digest =
            |path: &Path| pack(&open(path).unwrap(), io::sink(), Reading::Hashed).unwrap().digest;
        let source = tempfile::tempdir().unwrap();
        fs::create_dir_all(source.path().join("data/sub")).unwrap();
        fs::set_permissions(source.path().join("data"), Permissions::from_mode(0o710)).unwrap();
        fs::write(source.path().join("data/sub/row"), "one").unwrap();
        std::os::unix::fs::symlink("data/sub/row", source.path().join("link")).unwrap();
        for (name, exists) in [("data", false), ("data", true), ("link", false), ("link", true)] {
            let target = tempfile::tempdir().unwrap();
            let (from, to) = (source.path().join(name), target.path().join("app").join(name));
            let facts = || look(&to, UserRange::default()).unwrap();
            if exists {
                fs::create_dir_all(&to).unwrap();
            }
            assert!(copy(&from, &to, 1024).unwrap_err().0.contains("cut off"));
            assert!(facts().kind.is_free() && facts().mark.is_none());
            copy(&from, &to, 0).unwrap();
            assert_eq!(digest(&to), digest(&from), "{name} {exists}");
            assert!(facts().mark.is_some());
            assert!(copy(&from, &to, 0).unwrap_err().0.contains("has content"));
            confirm(&to).unwrap();
            assert_eq!(fs::read_dir(target.path().join("app")).unwrap().count(), 1);
        }
    }
}

//! Keeps a private copy of a file or folder up to date, while containers may change the original.
//!
//! A file is unchanged if its stamp is: its path, its inode and the time of its last change. A write to a mapped page that
//! is dirty already changes no time. So a pass begins with a sync, and a file that has changed since then gets no stamp.

use std::collections::{HashMap, HashSet};
use std::ffi::OsStr;
use std::fs::{self, File, Metadata, Permissions};
use std::io::{self, ErrorKind, Read as _, Seek as _, SeekFrom};
use std::ops::Range;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, lchown, symlink};
use std::path::{Path, PathBuf};

use base::time;
use rustix::fs::{AtFlags, CWD, FileType, Mode, Timespec, Timestamps, XattrFlags};
use rustix::io::Errno;
use tokio::time::Instant;

use super::entry::{Kind, Result, at, is_portable};
use super::pack::{Found, XATTR_BYTES_MAX, kind_of, walk};
use crate::files::{present, remove_all};

/// How much is copied between two looks at the deadline and the free space, in bytes.
const STEP_BYTES: u64 = 32 << 20;
/// A copy leaves a twentieth of the disk free for the services, but no more than this, in bytes.
const RESERVE_BYTES_MAX: u64 = 2 << 30;

/// The stamps of the files whose copies are up to date.
pub(crate) type Stamps = HashSet<[u8; 16]>;

/// One look at all files of a service.
pub(crate) struct Pass<'a> {
    known: &'a Stamps,
    /// The stamps after this pass.
    pub stamps: Stamps,
    /// When the last sync began, in milliseconds since 1970.
    synced: u64,
    /// Only the last pass has one. The others leave out the files that get no stamp.
    deadline: Option<Instant>,
    /// The copy of each file with several names, by device and inode.
    links: HashMap<(u64, u64), PathBuf>,
}

impl<'a> Pass<'a> {
    pub(crate) fn new(known: &'a Stamps, synced: u64, deadline: Option<Instant>) -> Self {
        Self { known, stamps: Stamps::new(), synced, deadline, links: HashMap::new() }
    }

    /// Makes `to` equal to `root`.
    pub(crate) fn mirror(&mut self, root: &File, to: &Path) -> Result {
        let is_folder = root.metadata().map_err(at(b""))?.is_dir();
        let mut folders = Vec::new();
        self.links.clear();
        walk(root, |found| {
            let is_top = found.path.is_empty() || !is_folder;
            let copy = if is_top { to.to_owned() } else { to.join(OsStr::from_bytes(found.path)) };
            self.visit(found, &copy).map_err(at(found.path))?;
            if found.stat.is_dir() {
                folders.push((copy, modified(found.stat)));
            }
            Ok(())
        })?;
        // A change of its content gives a folder another time.
        for (copy, time) in folders.iter().filter(|_| self.deadline.is_some()) {
            if modified(&fs::symlink_metadata(copy).map_err(at(b""))?) != *time {
                set_time(copy, *time).map_err(at(b""))?;
            }
        }
        Ok(())
    }

    fn visit(&mut self, found: &Found<'_>, copy: &Path) -> io::Result<()> {
        self.check_deadline()?;
        let (stat, old) = (found.stat, present(fs::symlink_metadata(copy))?);
        if stat.nlink() > 1 && !stat.is_dir() {
            let first =
                self.links.entry((stat.dev(), stat.ino())).or_insert_with(|| copy.to_owned());
            if first != copy {
                return link(first, copy, old.as_ref());
            }
        }
        let (stamp, has_same_kind) =
            (self.stamp(stat, copy), old.is_some_and(|old| old.file_type() == stat.file_type()));
        self.stamps.extend(stamp);
        if has_same_kind && stamp.is_some_and(|stamp| self.known.contains(&stamp)) {
            return Ok(());
        }
        if has_same_kind && stat.is_dir() {
            for entry in fs::read_dir(copy)? {
                let name = entry?.file_name();
                if present(fs::symlink_metadata(Path::new(&found.fixed_path()).join(&name)))?
                    .is_none()
                {
                    remove_all(&copy.join(name))?;
                }
            }
        } else {
            remove_all(copy)?;
            let is_needed = stat.is_dir() || stamp.is_some() || self.deadline.is_some();
            if !is_needed || !self.create(found, copy)? {
                return Ok(());
            }
        }
        copy_attributes(found, copy)
    }

    fn stamp(&self, stat: &Metadata, copy: &Path) -> Option<[u8; 16]> {
        // The kernel's clock for files lags by a tick, and some file systems store only seconds.
        let slack = if stat.ctime_nsec() == 0 { 2000 } else { 20 };
        let changed =
            stat.ctime().saturating_mul(1000).saturating_add(stat.ctime_nsec() / 1_000_000 + slack);
        if changed >= self.synced.cast_signed() {
            return None;
        }
        let facts = format!(
            "{} {} {} {} {} ",
            stat.dev(),
            stat.ino(),
            stat.len(),
            stat.ctime(),
            stat.ctime_nsec()
        );
        let hash = ring::digest::digest(
            &ring::digest::SHA256,
            &[facts.as_bytes(), copy.as_os_str().as_bytes()].concat(),
        );
        hash.as_ref().first_chunk().copied()
    }

    fn check_deadline(&self) -> io::Result<()> {
        if self.deadline.is_some_and(|deadline| time::now() > deadline) {
            Err(ErrorKind::TimedOut.into())
        } else {
            Ok(())
        }
    }

    /// Returns false for a socket, which is left out.
    fn create(&self, found: &Found<'_>, copy: &Path) -> io::Result<bool> {
        let file = found.stat.is_file().then(|| File::open(found.fixed_path())).transpose()?;
        match (kind_of(found, file.as_ref())?, file) {
            (None, _) => return Ok(false),
            (Some(Kind::Folder), _) => fs::create_dir(copy)?,
            (Some(Kind::Symlink(target)), _) => symlink(OsStr::from_bytes(&target), copy)?,
            (Some(Kind::File { size, extents }), Some(from)) => {
                let to = File::create_new(copy)?;
                if rustix::fs::ioctl_ficlone(&to, &from).is_err() {
                    extents
                        .into_iter()
                        .try_for_each(|extent| self.copy_extent(&from, &to, extent))?;
                    to.set_len(size)?;
                }
            }
            _ => rustix::fs::mknodat(
                CWD,
                copy,
                FileType::from_raw_mode(found.stat.mode()),
                Mode::empty(),
                found.stat.rdev(),
            )?,
        }
        Ok(true)
    }

    fn copy_extent(&self, mut from: &File, mut to: &File, mut rest: Range<u64>) -> io::Result<()> {
        while !rest.is_empty() {
            let count = STEP_BYTES.min(rest.end - rest.start);
            self.check_deadline()?;
            check_room(to, count)?;
            from.seek(SeekFrom::Start(rest.start))?;
            to.seek(SeekFrom::Start(rest.start))?;
            io::copy(&mut from.take(count), &mut to)?;
            rest.start += count;
        }
        Ok(())
    }
}

/// Fails if so many more bytes on the disk of this file would leave too little for the services.
pub(crate) fn check_room(file: impl std::os::fd::AsFd, bytes: u64) -> io::Result<()> {
    let disk = rustix::fs::fstatvfs(file)?;
    let reserve = (disk.f_blocks.saturating_mul(disk.f_frsize) / 20).min(RESERVE_BYTES_MAX);
    if disk.f_bavail.saturating_mul(disk.f_frsize) < bytes.saturating_add(reserve) {
        return Err(io::Error::new(
            ErrorKind::StorageFull,
            "the disk has too little free space for a copy",
        ));
    }
    Ok(())
}

fn link(first: &Path, copy: &Path, old: Option<&Metadata>) -> io::Result<()> {
    let wanted = present(fs::symlink_metadata(first))?.map(|first| first.ino());
    if wanted == old.map(Metadata::ino) {
        return Ok(());
    }
    remove_all(copy)?;
    wanted.map_or(Ok(()), |_| fs::hard_link(first, copy))
}

/// A new owner takes the bit setuid and the capabilities away, so it comes first.
fn copy_attributes(found: &Found<'_>, copy: &Path) -> io::Result<()> {
    let (stat, original) = (found.stat, found.fixed_path());
    lchown(copy, Some(stat.uid()), Some(stat.gid()))?;
    if !stat.is_symlink() {
        for name in attribute_names(copy)? {
            rustix::fs::removexattr(copy, name)?;
        }
        for name in attribute_names(Path::new(&original))? {
            let mut value = vec![0; XATTR_BYTES_MAX];
            match rustix::fs::getxattr(&original, &name[..], &mut value[..]) {
                Err(Errno::NODATA) => {}
                length => rustix::fs::setxattr(copy, name, &value[..length?], XattrFlags::empty())?,
            }
        }
        fs::set_permissions(copy, Permissions::from_mode(stat.mode()))?;
    }
    set_time(copy, modified(stat))
}

pub(super) fn attribute_names(path: &Path) -> io::Result<Vec<Vec<u8>>> {
    let mut list = vec![0; XATTR_BYTES_MAX];
    let length = match rustix::fs::listxattr(path, &mut list[..]) {
        Err(Errno::NOTSUP) => 0,
        length => length?,
    };
    Ok(list[..length]
        .split(|byte| *byte == 0)
        .filter(|name| is_portable(name))
        .map(<[u8]>::to_vec)
        .collect())
}

pub(super) fn modified(stat: &Metadata) -> Timespec {
    Timespec { tv_sec: stat.mtime(), tv_nsec: stat.mtime_nsec() }
}

fn set_time(path: &Path, time: Timespec) -> io::Result<()> {
    let times = Timestamps { last_access: time, last_modification: time };
    Ok(rustix::fs::utimensat(CWD, path, &times, AtFlags::SYMLINK_NOFOLLOW)?)
}

#[cfg(test)]
mod tests {
    use std::process::Command;
    use std::time::Duration;

    use super::super::pack::{Reading, pack};
    use super::*;

    #[test]
    fn the_last_pass_follows_each_change_and_copies_nothing_else() {
        let digest = |path: &Path| {
            pack(&File::open(path).unwrap(), io::sink(), Reading::Hashed).unwrap().digest
        };
        for change in [
            "touch -r a/row time; echo 9 >a/row; touch -r time a/row",
            "mv a c; mv b a; mv c b",
            "rm -r a; ln -s b a",
            "rm link; mkdir link; echo new >link/row",
            "rm twin; cp a/row twin; chmod 4750 twin; ln b/row other",
            "rm pipe a/row; truncate -s 3M sparse",
        ] {
            let folder = tempfile::tempdir().unwrap();
            let [from, to] = ["from", "to"].map(|name| folder.path().join(name));
            let shell = |line: &str| {
                assert!(
                    Command::new("sh")
                        .args(["-ec", line])
                        .current_dir(&from)
                        .status()
                        .unwrap()
                        .success()
                );
            };
            fs::create_dir(&from).unwrap();
            shell(
                "mkdir a b; echo 1 >a/row; echo 2 >b/row; touch -r a/row b/row kept; ln a/row twin; ln -s a link; mkfifo pipe; sleep 0.05",
            );
            let (root, none, synced) =
                (File::open(&from).unwrap(), Stamps::new(), time::wall_millis());
            let mut first = Pass::new(&none, synced, None);
            first.mirror(&root, &to).unwrap();
            let kept = File::open(to.join("kept")).unwrap();
            shell(change);
            Pass::new(&first.stamps, synced, Some(time::now() + Duration::from_mins(5)))
                .mirror(&root, &to)
                .unwrap();
            assert_eq!(digest(&to), digest(&from), "{change}");
            assert_eq!(kept.metadata().unwrap().nlink(), 1, "{change}");
        }
    }
}

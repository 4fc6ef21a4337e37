//! Writes an archive into a folder that nobody else uses.

use std::fs::File;
use std::io::{self, Read};
use std::num::NonZeroU64;
use std::ops::Range;
use std::os::fd::{AsFd, AsRawFd as _};
use std::os::unix::fs::{FileExt as _, MetadataExt as _};

use engines::volumes::{Upload, UserRange};
use rustix::fs::{
    self, Advice, AtFlags, FileType, Gid, Mode, OFlags, Timespec, Timestamps, Uid, XattrFlags,
};
use rustix::io::Errno;

use super::entry::ArchiveError::{BelowLink, Device, Outside, OutsideLink, Ranges};
use super::entry::{
    ACCESS_ACL, CHUNK, DEFAULT_ACL, Entry, Kind, Meta, Result, at, inside, is_portable,
    leads_outside, next_chunk, quoted,
};
use super::folder::TopFolder;
use super::owners::Owners;
use super::read::Reader;

/// After so many bytes of a file, the kernel is asked to start writing them, so that the disk works while
/// the rest arrives.
const WRITE_BACK_BYTES: u64 = 8 << 20;

/// Unpacks an archive, and returns when all of it is on the disk. After an error, the folder has a part.
/// Only an archive that `is_trusted` may have devices, and symbolic links that lead outside.
pub(crate) fn unpack(input: impl Read, root: &File, is_trusted: bool) -> Result {
    unpack_upload(input, root, &Upload { is_trusted, ..Upload::default() }, None).map(drop)
}

/// Like [`unpack`], but translates the owners to `range` if there is one. Returns the folder that has all
/// entries, if the archive has no entry above it and the upload names no folder.
pub(crate) fn unpack_upload(
    input: impl Read,
    root: &File,
    upload: &Upload,
    mut range: Option<UserRange>,
) -> Result<Option<String>> {
    remove_acls(root)?;
    let mut top_folder = TopFolder::new(&upload.folder);
    let (is_trusted, owners) = (upload.is_trusted, Owners::default());
    let top = root.try_clone().and_then(|folder| Level::new(b"", folder)).map_err(at(b""))?;
    let (reader, buffer) = (Reader::new(input), vec![0; CHUNK]);
    let mut unpacker = Unpacker { reader, buffer, top, below: Vec::new(), is_trusted, owners };
    while let Some(entry) = unpacker.reader.next_entry()? {
        let Some(mut entry) = top_folder.strip(entry)? else { continue };
        if let Some(to) = range.take() {
            unpacker.owners = match unpacker.reader.user_range {
                Some(from) => Owners::new(from, to).map_err(Ranges)?,
                None if upload.is_remappable => Owners::without_range(&entry.meta, to),
                None => Owners::default(),
            };
        }
        unpacker.owners.translate(&mut entry.meta);
        unpacker.add(entry)?;
    }
    unpacker.enter(&[], b"")?;
    unpacker.top.close()?;
    fs::syncfs(root).map_err(at(b""))?;
    top_folder.finish()
}

/// A folder may have inherited them, and would pass them on.
pub(crate) fn remove_acls(folder: &File) -> Result {
    [ACCESS_ACL, DEFAULT_ACL].into_iter().try_for_each(|name| {
        match fs::fremovexattr(folder, name) {
            Err(Errno::NODATA | Errno::NOTSUP) => Ok(()),
            removed => removed.map_err(at(b"")),
        }
    })
}

/// A folder on the way to the present entry.
struct Level {
    name: Vec<u8>,
    folder: File,
    /// What is set after its content, which would change the time and inherit the default ACL.
    last: Meta,
}

impl Level {
    fn new(name: &[u8], folder: File) -> io::Result<Self> {
        let stat = folder.metadata()?;
        let mtime = (stat.mtime(), u32::try_from(stat.mtime_nsec()).unwrap_or(0));
        let last = Meta { mode: stat.mode() & 0o7777, mtime, ..Meta::default() };
        Ok(Self { name: name.to_vec(), folder, last })
    }

    fn close(self) -> Result {
        let Self { name, folder, last } = self;
        set_xattrs(&folder, b".", &last).map_err(at(&name))?;
        fs::fchmod(&folder, Mode::from_raw_mode(last.mode)).map_err(at(&name))?;
        fs::futimens(&folder, &times(&last)).map_err(at(&name))
    }
}

struct Unpacker<R> {
    reader: Reader<R>,
    buffer: Vec<u8>,
    top: Level,
    below: Vec<Level>,
    is_trusted: bool,
    owners: Owners,
}

impl<R: Read> Unpacker<R> {
    fn level(&mut self) -> &mut Level {
        self.below.last_mut().unwrap_or(&mut self.top)
    }

    /// Opens the folders with these names, creates those that are missing, and closes all others.
    fn enter(&mut self, names: &[&[u8]], path: &[u8]) -> Result {
        let common =
            self.below.iter().zip(names).take_while(|(folder, name)| folder.name == **name).count();
        self.below.drain(common..).rev().try_for_each(Level::close)?;
        for name in &names[common..] {
            let (parent, usual) = (&self.level().folder, Mode::from_raw_mode(0o755));
            let is_new = match fs::mkdirat(parent, *name, usual) {
                Err(Errno::EXIST) => false,
                made => made.map(|()| true).map_err(at(path))?,
            };
            let folder = open_folder(parent, name, path)?;
            if is_new {
                fs::fchmod(&folder, usual).map_err(at(path))?;
                // A folder that has no entry of its own belongs to the containers' root.
                if let Some(UserRange { uid, gid, .. }) = self.owners.remapped_to() {
                    std::os::unix::fs::fchown(&folder, Some(uid), Some(gid)).map_err(at(path))?;
                }
            }
            self.below.push(Level::new(name, folder).map_err(at(path))?);
        }
        Ok(())
    }

    fn add(&mut self, Entry { path, kind, mut meta }: Entry) -> Result {
        let names = inside(&path)?;
        if matches!(kind, Kind::Folder) {
            self.enter(&names, &path)?;
            let (level, default) = (self.level(), meta.xattrs.remove_entry(DEFAULT_ACL));
            set_owner(&level.folder, b".", &meta).map_err(at(&path))?;
            level.last = Meta { xattrs: default.into_iter().collect(), ..meta };
            return Ok(());
        }
        let Some((&name, above)) = names.split_last() else { return Err(Outside(quoted(&path))) };
        self.enter(above, &path)?;
        let parent = &self.below.last().unwrap_or(&self.top).folder;
        let private = Mode::from_raw_mode(0o600);
        let node = |kind, device| {
            replace(parent, name, || fs::mknodat(parent, name, kind, private, device))
        };
        match &kind {
            Kind::Folder => {}
            Kind::HardLink(first) => return self.link(&inside(first)?, &names, &path),
            Kind::Symlink(target) => {
                self.check_link(target, above.len(), &path)?;
                replace(parent, name, || fs::symlinkat(&target[..], parent, name))
                    .map_err(at(&path))?;
            }
            Kind::Fifo => node(FileType::Fifo, 0).map_err(at(&path))?,
            Kind::Device { .. } if !self.is_trusted => return Err(Device(quoted(&path))),
            Kind::Device { is_block, major, minor } => {
                let kind =
                    if *is_block { FileType::BlockDevice } else { FileType::CharacterDevice };
                node(kind, fs::makedev(*major, *minor)).map_err(at(&path))?;
            }
            Kind::File { size, extents } => {
                let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
                let file = replace(parent, name, || fs::openat(parent, name, flags, private));
                self.content(&file.map_err(at(&path))?.into(), *size, extents, &path)?;
            }
        }
        // A new owner takes the bit setuid and the capabilities away, so it comes first.
        let parent = &self.level().folder;
        set_owner(parent, name, &meta).map_err(at(&path))?;
        if !matches!(kind, Kind::Symlink(_)) {
            let mode = Mode::from_raw_mode(meta.mode);
            fs::chmodat(parent, name, mode, AtFlags::empty()).map_err(at(&path))?;
        }
        fs::utimensat(parent, name, &times(&meta), AtFlags::SYMLINK_NOFOLLOW).map_err(at(&path))
    }

    fn check_link(&self, target: &[u8], depth: usize, path: &[u8]) -> Result {
        let is_refused = !self.is_trusted && leads_outside(target, depth);
        if is_refused { Err(OutsideLink(quoted(path))) } else { Ok(()) }
    }

    /// Gives the earlier entry `first` another name in the present folder.
    fn link(&self, first: &[&[u8]], new: &[&[u8]], path: &[u8]) -> Result {
        let (Some((&old, above)), Some(&name)) = (first.split_last(), new.last()) else {
            return Err(Outside(quoted(path)));
        };
        if first == new {
            return Ok(());
        }
        let mut from = self.top.folder.try_clone().map_err(at(path))?;
        for name in above {
            from = open_folder(&from, name, path)?;
        }
        // A symbolic link means something else in another folder.
        if let Ok(target) = fs::readlinkat(&from, old, Vec::new()) {
            self.check_link(target.as_bytes(), new.len() - 1, path)?;
        }
        let parent = &self.below.last().unwrap_or(&self.top).folder;
        replace(parent, name, || fs::linkat(&from, old, parent, name, AtFlags::empty()))
            .map_err(at(path))
    }

    fn content(&mut self, file: &File, size: u64, extents: &[Range<u64>], path: &[u8]) -> Result {
        let mut started = 0;
        for extent in extents {
            for offset in extent.clone().step_by(CHUNK) {
                let chunk = &mut self.buffer[..next_chunk(extent.end - offset)];
                self.reader.fill(chunk)?;
                file.write_all_at(chunk, offset).map_err(at(path))?;
                let end = offset + chunk.len() as u64;
                if end - started >= WRITE_BACK_BYTES {
                    let length = NonZeroU64::new(end - started);
                    fs::fadvise(file, started, length, Advice::DontNeed).map_err(at(path))?;
                    started = end;
                }
            }
        }
        if extents.last().is_none_or(|last| last.end < size || last.is_empty()) {
            file.set_len(size).map_err(at(path))?;
        }
        Ok(())
    }
}

fn open_folder(parent: &File, name: &[u8], path: &[u8]) -> Result<File> {
    let flags = OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    match fs::openat(parent, name, flags, Mode::empty()) {
        Err(Errno::LOOP | Errno::NOTDIR) => Err(BelowLink(quoted(path))),
        opened => opened.map(File::from).map_err(at(path)),
    }
}

/// Creates a name. As in tar, a later entry takes the place of an earlier one.
fn replace<T>(
    parent: impl AsFd,
    name: &[u8],
    create: impl Fn() -> rustix::io::Result<T>,
) -> rustix::io::Result<T> {
    match create() {
        Err(Errno::EXIST) => fs::unlinkat(parent, name, AtFlags::empty()).and_then(|()| create()),
        created => created,
    }
}

/// Sets the owner, and then the extended attributes.
fn set_owner(parent: &File, name: &[u8], meta: &Meta) -> io::Result<()> {
    let (uid, gid) = (Uid::from_raw(meta.uid), Gid::from_raw(meta.gid));
    fs::chownat(parent, name, Some(uid), Some(gid), AtFlags::SYMLINK_NOFOLLOW)?;
    set_xattrs(parent, name, meta)
}

fn set_xattrs(parent: &File, name: &[u8], meta: &Meta) -> io::Result<()> {
    for (key, value) in meta.xattrs.iter().filter(|(key, _)| is_portable(key)) {
        let path = [format!("/proc/self/fd/{}/", parent.as_raw_fd()).as_bytes(), name].concat();
        fs::lsetxattr(&path[..], &key[..], value, XattrFlags::empty()).map_err(|error| {
            io::Error::new(error.kind(), format!("the attribute {}: {error}", quoted(key)))
        })?;
    }
    Ok(())
}

fn times(meta: &Meta) -> Timestamps {
    let time = Timespec { tv_sec: meta.mtime.0, tv_nsec: meta.mtime.1.into() };
    Timestamps { last_access: time, last_modification: time }
}

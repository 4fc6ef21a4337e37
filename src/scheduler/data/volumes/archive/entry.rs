//! What an archive says of one file, the limits of that, and the errors.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;

/// The size of a header, and the unit of all else in an archive, in bytes.
pub(super) const BLOCK: usize = 512;
/// How much of a file is read or written at once, in bytes.
pub(super) const CHUNK: usize = 256 << 10;
/// Maximum length of the names and attributes of one entry, in bytes.
pub(super) const RECORD_BYTES_MAX: usize = 1 << 20;
/// Maximum number of folders above an entry. Each is held open.
pub(super) const DEPTH_MAX: usize = 512;
/// Maximum number of the parts of a sparse file.
pub(super) const EXTENTS_MAX: usize = 500_000;

pub(super) const ACCESS_ACL: &[u8] = b"system.posix_acl_access";
pub(super) const DEFAULT_ACL: &[u8] = b"system.posix_acl_default";

/// Why a folder can't be packed, or an archive can't be unpacked. Paths are quoted.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ArchiveError {
    #[error("the archive is cut off")]
    CutOff,
    #[error("this is no tar archive, or it is damaged: {0}")]
    Damaged(&'static str),
    #[error("{0} leads outside the volume")]
    Outside(String),
    #[error("{0} is below a link or a file, so it may lead outside the volume")]
    BelowLink(String),
    #[error("the link {0} leads outside the volume; --trust accepts such links, and follows none")]
    OutsideLink(String),
    #[error("{0} is a device; --trust accepts devices")]
    Device(String),
    #[error("{0} is not in the folder {1}, which must have all entries of the archive")]
    OutsideFolder(String, String),
    #[error("the archive has no folder {0}")]
    NoFolder(String),
    #[error(transparent)]
    Ranges(engines::volumes::VolumeError),
    #[error("{0} has {1}")]
    Unsupported(String, &'static str),
    #[error("{0}: {1}")]
    File(String, io::Error),
    #[error(transparent)]
    Stream(io::Error),
}

pub(super) type Result<T = ()> = std::result::Result<T, ArchiveError>;

/// A path for a message: in quotes, without control characters, and not too long.
pub(super) fn quoted(path: &[u8]) -> String {
    let path = if path.is_empty() { b"." } else { &path[..path.len().min(200)] };
    format!("{:?}", String::from_utf8_lossy(path))
}

/// Adds the path to an error of the disk.
pub(super) fn at<E: Into<io::Error>>(path: &[u8]) -> impl Fn(E) -> ArchiveError {
    move |error| ArchiveError::File(quoted(path), error.into())
}

#[derive(Debug)]
pub(super) struct Entry {
    pub path: Vec<u8>,
    pub kind: Kind,
    pub meta: Meta,
}

#[derive(Debug)]
pub(super) enum Kind {
    Folder,
    /// The archive has the bytes of the extents. All others are zero.
    File {
        size: u64,
        extents: Vec<Range<u64>>,
    },
    Symlink(Vec<u8>),
    /// Another name of an earlier entry.
    HardLink(Vec<u8>),
    Fifo,
    Device {
        is_block: bool,
        major: u32,
        minor: u32,
    },
}

#[derive(Clone, Debug, Default)]
pub(super) struct Meta {
    pub mode: u32,
    pub uid: u32,
    pub gid: u32,
    /// The time of the last change, in seconds since 1970 and nanoseconds.
    pub mtime: (i64, u32),
    pub xattrs: BTreeMap<Vec<u8>, Vec<u8>>,
}

/// Whether an extended attribute means the same on another host. The labels and signatures of a host's
/// security modules don't, and neither do the settings of one file system, such as XFS's second form of ACLs.
pub(crate) fn is_portable(name: &[u8]) -> bool {
    let of_host: [&[u8]; 3] = [b"security.selinux", b"security.ima", b"security.evm"];
    let spaces: [&[u8]; 4] = [b"user.", b"trusted.", b"security.", b"system.posix_acl_"];
    spaces.iter().any(|space| name.starts_with(space))
        && !of_host.contains(&name)
        && !name.starts_with(b"trusted.SGI_")
}

/// The names in a path, without `.`.
pub(super) fn names(path: &[u8]) -> impl Iterator<Item = &[u8]> {
    path.split(|byte| *byte == b'/').filter(|name| !matches!(*name, b"" | b"."))
}

/// The names of a path that stays in the volume.
pub(super) fn inside(path: &[u8]) -> Result<Vec<&[u8]>> {
    let names: Vec<_> = names(path).take(DEPTH_MAX + 1).collect();
    if path.starts_with(b"/") || names.contains(&&b".."[..]) {
        Err(ArchiveError::Outside(quoted(path)))
    } else if names.len() > DEPTH_MAX {
        Err(ArchiveError::Unsupported(quoted(path), "too many folders above it"))
    } else {
        Ok(names)
    }
}

/// Whether a symbolic link with so many folders above it may lead outside. A `..` after a name counts too,
/// because that name may be another link.
pub(super) fn leads_outside(target: &[u8], depth: usize) -> bool {
    let up = names(target).take_while(|name| *name == b"..").count();
    target.starts_with(b"/") || up > depth || names(target).skip(up).any(|name| name == b"..")
}

/// The bytes that fill up the last block.
pub(super) fn padding(length: u64) -> usize {
    usize::try_from(length.wrapping_neg() % BLOCK as u64).unwrap_or_default()
}

/// How many of the remaining bytes are handled next.
pub(super) fn next_chunk(rest: u64) -> usize {
    usize::try_from(rest).map_or(CHUNK, |rest| rest.min(CHUNK))
}

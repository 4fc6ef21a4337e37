//! A folder as a tar archive, and back.
//!
//! `write` and `read` know the format: POSIX tar with the records that GNU tar uses for extended attributes
//! and sparse files. The crate `tar` gives them only the headers, because it splits records at each line
//! feed, which binary attributes contain, and reads long names without a limit.
//!
//! `pack` and `unpack` know the disk. They run as root, and neither the volume nor the archive is trusted. So
//! they open one name at a time below a folder that they hold open, and never follow a link.

mod acl;
mod digest;
mod entry;
mod folder;
mod mirror;
mod owners;
mod pack;
mod read;
mod survey;
#[cfg(test)]
mod tests;
mod unpack;
mod write;

pub(super) use entry::{ArchiveError, is_portable};
pub(super) use mirror::{Pass, Stamps, check_room};
pub(super) use owners::{Owners, has_whole_range};
pub(super) use pack::{ONLY_FILE, Reading, XATTR_BYTES_MAX, measure, pack, pack_for};
pub(super) use survey::{Survey, mark_changed};
pub(super) use unpack::{remove_acls, unpack, unpack_upload};

//! Lets containers read a file under SELinux.
//!
//! Synced files and secrets get this label automatically. A path that is mounted directly on the home host needs `:z`, as with Docker.

use std::io;
use std::path::Path;

use rustix::fs::{XattrFlags, lsetxattr};
use rustix::io::Errno;

/// The label that Docker's option `z` gives.
const SHARED: &[u8] = b"system_u:object_r:container_file_t:s0";

/// Gives a file or a folder the label that all containers may read. Later files in a folder inherit it. Without SELinux,
/// the label is only stored.
///
/// # Errors
///
/// If the file system fails.
pub fn share_with_containers(path: &Path) -> io::Result<()> {
    match lsetxattr(path, "security.selinux", SHARED, XattrFlags::empty()) {
        Err(Errno::OPNOTSUPP) => Ok(()),
        result => Ok(result?),
    }
}

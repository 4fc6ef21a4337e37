//! Lets the command line find out that the agent has ended for lack of room.
//!
//! A server stops when it can't write its log, and then nobody is left to answer `status`. So an agent that fails
//! leaves a link to its data folder beside the admin socket, which is in memory. The command line measures that
//! disk itself, so an old link does no harm.

use std::fs;
use std::path::{Path, PathBuf};

const LINK: &str = "/run/portolan/full-disk";
/// A disk with less room than this may have refused a write of the agent, in bytes.
const ROOM_MIN: u64 = 64 << 20;

fn is_full(folder: &Path) -> bool {
    rustix::fs::statvfs(folder).is_ok_and(|disk| {
        disk.f_bavail.saturating_mul(disk.f_frsize) < ROOM_MIN
            || disk.f_files > 0 && disk.f_favail == 0
    })
}

/// Leaves the link if the disk is full. An agent that may not write there leaves none.
pub fn note(data_dir: &Path) {
    if let Some(folder) = std::path::absolute(data_dir).ok().filter(|folder| is_full(folder)) {
        drop(fs::remove_file(LINK));
        drop(std::os::unix::fs::symlink(folder, LINK));
    }
}

/// The data folder of this host's agent, if that has failed with a full disk, and the disk is still full.
pub fn full_data_folder() -> Option<PathBuf> {
    fs::read_link(LINK).ok().filter(|folder| is_full(folder))
}

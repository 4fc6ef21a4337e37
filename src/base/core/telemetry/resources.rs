//! What this process uses and may use. This needs no `procfs`, which compiles only for Linux.

use rustix::process::{Resource, getrlimit};

/// The resident memory of this process, in bytes. `None` if `/proc` can't be read.
pub fn resident_bytes() -> Option<u64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let row = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    Some(row.strip_suffix("kB")?.trim().parse::<u64>().ok()? * 1024)
}

/// The number of open files at which this process can open only `left` more files before it reaches
/// its limit. The result is at least half of the limit, and `usize::MAX` if there is no limit.
pub fn open_files_threshold(left: usize) -> usize {
    let limit = getrlimit(Resource::Nofile).current.and_then(|limit| usize::try_from(limit).ok());
    limit.map_or(usize::MAX, |limit| limit - left.min(limit / 2))
}

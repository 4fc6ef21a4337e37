//! Finds out whether the Docker Engine takes requests, without sending one.
//!
//! systemd starts a stopped Engine as soon as somebody connects to its socket. An Engine that is
//! stopping has closed the socket seconds before it removes its pid file, and a connection in between
//! would start it again.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::time::SystemTime;

/// The file that exists while an Engine with default options runs.
const PID_FILE: &str = "/run/docker.pid";
/// The end of the path of its socket, which may begin with `/var`.
const SOCKET: &str = "/run/docker.sock";
/// The flags of a listening socket in `/proc/net/unix`. Source: proc_net(5).
const LISTENS: &str = "00010000";

/// Whether an Engine with default options runs, and has not begun to stop.
pub fn engine_runs() -> bool {
    fs::read_to_string(PID_FILE).is_ok_and(|process| has_socket(process.trim()).unwrap_or(true))
}

/// When such an Engine has started.
pub(super) fn engine_start() -> Option<SystemTime> {
    fs::metadata(PID_FILE).and_then(|file| file.modified()).ok()
}

/// Whether this process has the Engine's socket open. `None` if that can't be seen.
fn has_socket(process: &str) -> Option<bool> {
    let listeners = listeners(&String::from_utf8_lossy(&fs::read("/proc/net/unix").ok()?));
    let files = fs::read_dir(format!("/proc/{process}/fd")).ok()?.flatten();
    let mut targets = files.filter_map(|file| fs::read_link(file.path()).ok()).peekable();
    targets.peek().filter(|_| !listeners.is_empty())?;
    Some(targets.any(|target| listeners.contains(&target)))
}

/// The sockets that listen at the Engine's path, as the links below `/proc` name them.
fn listeners(table: &str) -> BTreeSet<PathBuf> {
    let lines = table.lines().filter(|line| line.ends_with(SOCKET));
    let listeners = lines.filter_map(|line| {
        let mut fields = line.split_ascii_whitespace();
        let (flags, inode) = (fields.nth(3)?, fields.nth(2)?);
        (flags == LISTENS).then(|| format!("socket:[{inode}]").into())
    });
    listeners.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_listener_of_the_engine_counts() {
        let table = "Num RefCount Protocol Flags Type St Inode Path\n\
                     0: 00000002 00000000 00010000 0001 01 11 /var/run/docker.sock\n\
                     0: 00000003 00000000 00000000 0001 03 12 /var/run/docker.sock\n\
                     0: 00000002 00000000 00010000 0001 01 13 /run/other.sock\n";
        assert_eq!(listeners(table), [PathBuf::from("socket:[11]")].into());
    }
}

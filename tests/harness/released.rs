//! The programs of earlier releases, which `tests/released/get` unpacks or builds.

use std::path::PathBuf;

use super::{is_consul, skip};
use crate::real_clients::peers;

/// The commits that count as released, the oldest first. Scripts read the same file.
pub(crate) fn releases() -> impl DoubleEndedIterator<Item = &'static str> {
    include_str!("../released/commits").lines()
}

pub(crate) fn last_release() -> &'static str {
    releases().next_back().expect("there is a release")
}

/// The program of this commit. Without it, the test is reported as skipped.
pub(crate) fn released(commit: &str) -> Option<PathBuf> {
    let program = peers().join("released").join(commit).join("portolan");
    if program.exists() && !is_consul() {
        return Some(program);
    }

    let why = format!("it needs Portolan and its release {commit} (tests/released/get)");
    skip(std::thread::current().name().unwrap_or("a test"), &why);
    None
}

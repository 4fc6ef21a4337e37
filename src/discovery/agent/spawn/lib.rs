//! Starts programs with a lower limit of open files. This is a crate of its own because code
//! between `fork` and `exec` is `unsafe`, which the other crates forbid.

use std::os::unix::process::CommandExt as _;
use std::process::Command;

use rustix::process::{Resource, Rlimit, setrlimit};

/// Makes a command start its program with this limit of open files.
pub fn limit_open_files(command: &mut Command, limit: Rlimit) {
    let set_limit = move || Ok(setrlimit(Resource::Nofile, limit)?);
    // SAFETY: the function only makes a system call. It allocates no memory and takes no lock,
    // which another thread might have held during the `fork`.
    unsafe {
        command.pre_exec(set_limit);
    }
}

//! Starts programs with other limits and signals. This is a crate of its own because code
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

/// Keeps Ctrl-C and Ctrl-\ from a command's program. On Linux, it gets SIGTERM when the calling thread ends.
///
/// A process group of its own would do that too, but the program could no longer read the terminal. The
/// signals are blocked for a program that installs handlers, and ignored for one that clears its mask.
pub fn shield_from_keyboard(command: &mut Command) {
    let shield = || {
        // SAFETY: all zeros are a valid set of signals, and the pointers outlive the calls.
        unsafe {
            let mut set = std::mem::zeroed();
            libc::sigemptyset(&raw mut set);
            for signal in [libc::SIGINT, libc::SIGQUIT] {
                libc::signal(signal, libc::SIG_IGN);
                libc::sigaddset(&raw mut set, signal);
            }
            libc::sigprocmask(libc::SIG_BLOCK, &raw const set, std::ptr::null_mut());
        }
        #[cfg(target_os = "linux")]
        rustix::process::set_parent_process_death_signal(Some(rustix::process::Signal::TERM))?;
        Ok(())
    };
    // SAFETY: the function calls only what is safe in a signal handler, and so after a `fork`.
    unsafe {
        command.pre_exec(shield);
    }
}

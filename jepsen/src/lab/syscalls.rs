//! Uses strace to make a process's system calls fail or slow down. This works for programs in any
//! language and on any disk.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::LabError;
use super::process::{Daemon, Program};

/// A fault for every `fsync` and `fdatasync` call of a process.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SyncFault {
    /// The call fails with EIO and syncs nothing.
    Fails,
    /// The call is delayed.
    Slow {
        /// The delay in microseconds.
        delay_us: u64,
    },
}

impl SyncFault {
    /// Formats the fault as an strace expression.
    fn to_strace(self) -> String {
        match self {
            Self::Fails => "inject=fsync,fdatasync:error=EIO".to_owned(),
            Self::Slow { delay_us } => format!("inject=fsync,fdatasync:delay_enter={delay_us}"),
        }
    }
}

/// A tracer that injects faults into a process's system calls until it is dropped.
#[derive(Debug)]
pub struct Tracer {
    _strace: Daemon,
}

impl Tracer {
    /// Attaches to all threads of a running process. The fault takes effect shortly afterwards. The
    /// log receives strace's messages and stays empty if there is no problem.
    ///
    /// # Errors
    ///
    /// Fails if strace can't be started.
    pub fn attach(pid: u32, fault: SyncFault, log: impl Into<PathBuf>) -> Result<Self, LabError> {
        let program = Program::new("strace", "strace", log)
            .args(["-f", "-qq", "-o", "/dev/null", "-e", "trace=fsync,fdatasync", "-e"])
            .args([fault.to_strace(), "-p".to_owned(), pid.to_string()]);
        Daemon::start_outside(program).map(|strace| Self { _strace: strace })
    }
}

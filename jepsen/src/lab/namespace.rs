//! Kernel namespaces that are held only by a file descriptor. They don't outlive this process and
//! the programs inside them.

use std::ffi::OsStr;
use std::fs::File;
use std::io::{BufRead as _, BufReader};
use std::os::fd::{AsFd as _, AsRawFd as _};
use std::path::PathBuf;
use std::process::{Command, Stdio};

use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

use super::LabError;
use super::tools::run_with;

/// The resource that a namespace isolates.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum NamespaceKind {
    Network,
    Mounts,
}

/// A namespace. It exists as long as this value or a process inside it does.
#[derive(Debug)]
pub(crate) struct Namespace {
    file: File,
    kind: NamespaceKind,
}

impl Namespace {
    /// Creates a network namespace that contains only a loopback device, which is down.
    pub(crate) fn network() -> Result<Self, LabError> {
        Self::new(NamespaceKind::Network)
    }

    /// Creates a copy of the current mount namespace. Mounts inside it are invisible outside.
    pub(crate) fn mounts() -> Result<Self, LabError> {
        Self::new(NamespaceKind::Mounts)
    }

    /// Creates the namespace in a child process, which exits once this process has opened it.
    fn new(kind: NamespaceKind) -> Result<Self, LabError> {
        let to_error = |error| LabError::new("a namespace", error);
        let (flag, file) = match kind {
            NamespaceKind::Network => ("--net", "net"),
            NamespaceKind::Mounts => ("--mount", "mnt"),
        };
        let child = Command::new("unshare")
            .args([flag, "sh", "-c", "echo made && read held"])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn();
        let mut child = child.map_err(to_error)?;
        let mut ready = String::new();
        if let Some(out) = child.stdout.take() {
            BufReader::new(out).read_line(&mut ready).map_err(to_error)?;
        }
        let handle = File::open(format!("/proc/{}/ns/{file}", child.id()));
        // The wait closes the child's standard input, which makes the child exit.
        let output = child.wait_with_output().map_err(to_error)?;
        if ready.trim() == "made" {
            return handle.map(|file| Self { file, kind }).map_err(to_error);
        }
        let stderr = String::from_utf8_lossy(&output.stderr);
        Err(LabError::new("a namespace", stderr.trim()))
    }

    /// Returns a path through which other programs can open this namespace.
    pub(crate) fn path(&self) -> PathBuf {
        PathBuf::from(format!("/proc/{}/fd/{}", std::process::id(), self.file.as_raw_fd()))
    }

    /// Returns a command that enters the namespace and execs `program`.
    pub(crate) fn command(&self, program: impl AsRef<OsStr>) -> Command {
        let flag = match self.kind {
            NamespaceKind::Network => "net",
            NamespaceKind::Mounts => "mount",
        };
        let mut command = Command::new("nsenter");
        command.arg(format!("--{flag}={}", self.path().display())).arg("--").arg(program);
        command
    }

    /// Moves the calling thread, and everything that it starts afterwards, into this network
    /// namespace.
    pub(crate) fn enter(&self) -> Result<(), LabError> {
        let kind = Some(LinkNameSpaceType::Network);
        move_into_link_name_space(self.file.as_fd(), kind)
            .map_err(|error| LabError::new("entering a namespace", error))
    }

    /// Runs a batch of `ip` commands in this namespace.
    pub(crate) fn ip(&self, lines: &[String]) -> Result<(), LabError> {
        let script = lines.join("\n") + "\n";
        run_with(self.command("ip").args(["-batch", "-"]), &script).map(drop)
    }
}

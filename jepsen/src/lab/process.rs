//! Starts, pauses, kills and restarts programs on hosts, and writes their output to a log file.
//!
//! A daemon and its children form one process group, which is killed when the [`Daemon`] is
//! dropped. If this program dies without dropping it, the kernel kills the daemon.

use std::fs::{File, OpenOptions};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::OnceLock;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::process::{Pid, PidfdFlags, Signal, kill_process_group, pidfd_open};

use super::LabError;
use super::network::Host;

/// A program to run, with its arguments, environment and log file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Program {
    /// The daemon's name in error messages.
    pub name: String,
    /// The file to run.
    pub program: PathBuf,
    /// The command-line arguments.
    pub arguments: Vec<String>,
    /// Environment variables in addition to those of this process.
    pub environment: Vec<(String, String)>,
    /// The mount namespace of a [disk](super::disk::Disk::mounts) to run in. The disk must outlive
    /// the program, and paths must be absolute. `None` means this process's namespace.
    pub mounts: Option<PathBuf>,
    /// The working directory. `None` means this process's directory.
    pub folder: Option<PathBuf>,
    /// The file to which standard output and standard error are appended, across restarts.
    pub log: PathBuf,
}

impl Program {
    /// Creates a program without arguments that logs to `log`.
    pub fn new(name: &str, program: impl Into<PathBuf>, log: impl Into<PathBuf>) -> Self {
        Self {
            name: name.to_owned(),
            program: program.into(),
            arguments: Vec::new(),
            environment: Vec::new(),
            mounts: None,
            folder: None,
            log: log.into(),
        }
    }

    /// Adds arguments.
    #[must_use]
    pub fn args<S: Into<String>>(mut self, arguments: impl IntoIterator<Item = S>) -> Self {
        self.arguments.extend(arguments.into_iter().map(Into::into));
        self
    }

    /// Adds an environment variable.
    #[must_use]
    pub fn env(mut self, name: &str, value: impl Into<String>) -> Self {
        self.environment.push((name.to_owned(), value.into()));
        self
    }
}

/// A program that was started on a host. Dropping it kills the program and its children.
#[derive(Debug)]
pub struct Daemon {
    program: Program,
    /// The path of the network namespace. `None` means this process's namespace.
    namespace: Option<PathBuf>,
    child: Option<Child>,
}

impl Daemon {
    /// Starts a program on a host, without waiting until it is ready.
    ///
    /// # Errors
    ///
    /// Fails if the log can't be opened or the process can't be spawned. A missing program is only
    /// visible in the log and through [`Daemon::is_running`].
    pub fn start(host: &Host, program: Program) -> Result<Self, LabError> {
        Self::start_at(Some(host.path()), program)
    }

    /// Starts a program outside all hosts.
    ///
    /// # Errors
    ///
    /// Fails like [`Daemon::start`].
    pub fn start_outside(program: Program) -> Result<Self, LabError> {
        Self::start_at(None, program)
    }

    fn start_at(namespace: Option<PathBuf>, program: Program) -> Result<Self, LabError> {
        let mut daemon = Self { program, namespace, child: None };
        daemon.restart()?;
        Ok(daemon)
    }

    /// Starts the program again with the same arguments. If it is running, it is killed first.
    ///
    /// # Errors
    ///
    /// Fails like [`Daemon::start`].
    pub fn restart(&mut self) -> Result<(), LabError> {
        self.kill();
        let to_error = |error: std::io::Error| LabError::new(&self.program.name, error);
        let log = self.open_log().map_err(to_error)?;
        let log_clone = log.try_clone().map_err(to_error)?;
        // The kernel kills the child when the thread that spawned it ends. The spawner thread lives
        // as long as this process.
        let mut command = Command::new("setpriv");
        command.args(["--pdeathsig", "KILL", "--"]);
        let network =
            self.namespace.iter().map(|namespace| format!("--net={}", namespace.display()));
        let mounts = self.program.mounts.iter();
        let mounts = mounts.map(|namespace| format!("--mount={}", namespace.display()));
        let namespaces: Vec<String> = network.chain(mounts).collect();
        if !namespaces.is_empty() {
            command.arg("nsenter").args(namespaces).arg("--");
        }
        command.arg(&self.program.program).args(&self.program.arguments);
        command.envs(self.program.environment.iter().map(|(name, value)| (name, value)));
        if let Some(folder) = &self.program.folder {
            command.current_dir(folder);
        }
        command.stdin(Stdio::null()).stdout(log).stderr(log_clone).process_group(0);
        self.child = Some(spawn(command).map_err(to_error)?);
        Ok(())
    }

    /// Returns the program for modification. Changes take effect at the next start.
    pub fn program_mut(&mut self) -> &mut Program {
        &mut self.program
    }

    /// Returns the program.
    pub fn program(&self) -> &Program {
        &self.program
    }

    /// Kills the process and its children (SIGKILL), and waits until it has exited.
    pub fn kill(&mut self) {
        let Some(mut child) = self.child.take() else { return };
        signal_group(&child, Signal::KILL);
        // This process is the parent and has sent SIGKILL, so the wait can't fail.
        drop(child.wait());
    }

    /// Asks the process to shut down (SIGTERM), without waiting for it.
    pub fn terminate(&self) {
        self.signal(Signal::TERM);
    }

    /// Pauses the process (SIGSTOP). Its sockets stay open.
    pub fn pause(&self) {
        self.signal(Signal::STOP);
    }

    /// Resumes a paused process (SIGCONT).
    pub fn resume(&self) {
        self.signal(Signal::CONT);
    }

    /// Sends a signal to the process and its children, if it is running.
    pub fn signal(&self, signal: Signal) {
        if let Some(child) = &self.child {
            signal_group(child, signal);
        }
    }

    /// Waits up to `limit` for the process to exit. Returns `None` if it is still running or was
    /// never started.
    pub fn wait_for_exit(&mut self, limit: Duration) -> Option<ExitStatus> {
        let child = self.child.as_mut()?;
        let pid = pid(child)?;
        if let Ok(file) = pidfd_open(pid, PidfdFlags::empty()) {
            let limit = Timespec::try_from(limit).ok();
            // The result is ignored, because `try_wait` below finds out whether the process exited.
            let _ = poll(&mut [PollFd::new(&file, PollFlags::IN)], limit.as_ref());
        }
        let status = child.try_wait().ok()??;
        // Kill any children that it left behind.
        signal_group(child, Signal::KILL);
        self.child = None;
        Some(status)
    }

    /// Returns the process id, unless the process is known to have exited.
    pub fn pid(&self) -> Option<u32> {
        self.child.as_ref().map(Child::id)
    }

    /// Whether the process is running. A paused process counts as running.
    pub fn is_running(&mut self) -> bool {
        self.child.as_mut().is_some_and(|child| matches!(child.try_wait(), Ok(None)))
    }

    /// Returns the path of the log file.
    pub fn log(&self) -> &Path {
        &self.program.log
    }

    fn open_log(&self) -> std::io::Result<File> {
        OpenOptions::new().create(true).append(true).open(&self.program.log)
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        self.kill();
    }
}

fn pid(child: &Child) -> Option<Pid> {
    i32::try_from(child.id()).ok().and_then(Pid::from_raw)
}

/// Sends a signal to a child's process group. It is not an error if the group no longer exists.
fn signal_group(child: &Child, signal: Signal) {
    if let Some(pid) = pid(child) {
        let _ = kill_process_group(pid, signal);
    }
}

type SpawnRequest = (Command, SyncSender<std::io::Result<Child>>);

/// Spawns a child from a dedicated thread that lives as long as this process.
fn spawn(command: Command) -> std::io::Result<Child> {
    static SPAWNER: OnceLock<SyncSender<SpawnRequest>> = OnceLock::new();
    let spawner = SPAWNER.get_or_init(|| {
        let (requests, receiver) = sync_channel::<SpawnRequest>(0);
        std::thread::spawn(move || {
            while let Ok((mut command, reply)) = receiver.recv() {
                // If the caller is gone, the child is dropped without being waited for.
                drop(reply.send(command.spawn()));
            }
        });
        requests
    });
    let gone = || std::io::Error::other("the thread that starts programs is gone");
    let (reply, started) = sync_channel(1);
    spawner.send((command, reply)).map_err(|_request| gone())?;
    started.recv().map_err(|_closed| gone())?
}

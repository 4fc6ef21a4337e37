//! Runs a third-party program as a child of a test, with a folder and an output file of its own.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Command as Blocking, Stdio};

use tempfile::TempDir;
use tokio::process::{Child, Command};

use crate::real_clients::peers;

/// The folders in which programs are searched. Debian puts some outside the usual `PATH`.
const FOLDERS: [&str; 4] =
    ["/usr/local/bin", "/usr/bin", "/usr/sbin", "/usr/lib/postgresql/15/bin"];
/// How many of the last lines of an output are shown when a test fails.
const LINES_SHOWN: usize = 40;
/// The pid files of processes that outlive their parent. PostgreSQL keeps running without Patroni,
/// in a session of its own; SIGQUIT stops it at once.
const PID_FILES: [&str; 1] = ["data/postmaster.pid"];

/// Returns the path of a program, if it is installed or unpacked.
pub(crate) fn find(name: &str) -> Option<PathBuf> {
    let folders = FOLDERS.iter().map(PathBuf::from).chain([peers().join("tools/bin")]);
    folders.map(|folder| folder.join(name)).find(|path| path.exists())
}

/// A running program. Dropping it kills the program and all its children.
pub(crate) struct Program {
    name: String,
    child: Child,
    folder: TempDir,
}

impl Program {
    /// Starts a program in its own process group. `make` builds the command for the given folder.
    pub(crate) fn start_in(
        name: &str,
        folder: TempDir,
        make: impl FnOnce(&Path) -> Command,
    ) -> Self {
        let log = File::options().create(true).append(true).open(folder.path().join("output"));
        let log = log.expect("the output can be opened");
        let mut command = make(folder.path());
        command
            .stdin(Stdio::null())
            .stdout(log.try_clone().expect("the file handle can be cloned"))
            .stderr(log)
            .process_group(0)
            .kill_on_drop(true);
        let child = command.spawn().unwrap_or_else(|error| panic!("{name} starts: {error}"));
        Self { name: name.into(), child, folder }
    }

    /// Returns the program's output so far.
    pub(crate) fn output(&self) -> String {
        std::fs::read_to_string(self.folder.path().join("output")).unwrap_or_default()
    }

    /// Kills the program's process group with SIGKILL, and returns its folder.
    pub(crate) async fn kill(mut self) -> TempDir {
        self.kill_group();
        self.child.wait().await.expect("the child can be waited for");
        let empty = TempDir::new().expect("a temporary folder");
        std::mem::replace(&mut self.folder, empty)
    }

    fn kill_group(&self) {
        if let Some(id) = self.child.id() {
            signal("KILL", &format!("-{id}"));
        }
    }

    /// Stops the children that run outside the process group, by the first line of their pid files.
    /// Call it after the program has ended.
    fn end_children(&self) {
        for file in PID_FILES {
            let text = std::fs::read_to_string(self.folder.path().join(file)).unwrap_or_default();
            if let Some(id) = text.lines().next().and_then(|line| line.parse::<u32>().ok()) {
                signal("QUIT", &id.to_string());
            }
        }
    }
}

/// Sends a signal to a process, or to a process group if the id is negative. A process that has
/// already exited is not an error.
fn signal(name: &str, to: &str) {
    let sent = Blocking::new("sh").args(["-c", &format!("kill -{name} {to}")]).status();
    sent.expect("sh starts");
}

impl Drop for Program {
    fn drop(&mut self) {
        self.kill_group();
        self.end_children();
        if std::thread::panicking() {
            let output = self.output();
            let lines: Vec<&str> = output.lines().collect();
            let from = lines.len().saturating_sub(LINES_SHOWN);
            eprintln!("--- the last lines of {} ---\n{}", self.name, lines[from..].join("\n"));
        }
    }
}

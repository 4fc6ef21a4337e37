//! A script check runs a program. The exit code determines the status, and the output of the
//! program becomes the output of the check.
//!
//! The program has its own process group. A timeout kills the whole group, so that no child of the
//! program continues to run. If the program ends in time, the processes that it has left in the
//! background continue, and their output is discarded.

use std::io;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use parking_lot::Mutex;
use rustix::process::{Pid, Signal, kill_process_group};
use tokio::io::AsyncReadExt;
use tokio::net::unix::pipe::Receiver;
use tokio::process::{Child, ChildStdin, Command};
use tokio::time::timeout;

use super::super::bounds::DISCARDED_OUTPUTS_MAX;
use super::super::disk::CheckResult;
use super::super::open_files::restore_limit;
use super::tail::Tail;
use super::words::{critical, of_program, plain, program_timed_out};

/// The size of the read buffer in bytes.
const READ_BYTES: usize = 8 * 1024;
/// How long the output is read after the end of the program. The output only continues if another
/// process still has it open: one that handles the last lines, or one that stays in the background.
const REST_MAX: Duration = Duration::from_millis(500);

/// A program and its children in the same process group. Dropping this kills them.
#[derive(Debug)]
pub(in super::super) struct Group(Child);

impl Group {
    /// Takes the standard input of the program, if it has one.
    pub(in super::super) fn input(&mut self) -> Option<ChildStdin> {
        self.0.stdin.take()
    }

    /// Reads the output into `tail` until the program ends. If this future is dropped, the group
    /// can still be killed.
    pub(in super::super) async fn wait(
        &mut self,
        output: &mut Receiver,
        tail: &mut Tail,
    ) -> io::Result<ExitStatus> {
        tokio::select! {
            ended = self.0.wait() => return ended,
            closed = read(output, tail) => closed?,
        }
        self.0.wait().await // the program has closed its output
    }

    fn kill(&self) {
        // The system does not reuse the process id until `wait` has returned. After that, `id()`
        // returns `None`.
        let id = self.0.id().and_then(|id| i32::try_from(id).ok()).and_then(Pid::from_raw);
        if let Some(Err(error)) = id.map(|id| kill_process_group(id, Signal::KILL)) {
            tracing::debug!(%error, "the program of a check had ended before it was killed");
        }
    }

    /// Waits until the program has ended.
    pub(super) async fn gone(mut self) {
        if let Err(error) = self.0.wait().await {
            tracing::warn!(%error, "cannot wait for the end of a check's program");
        }
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Runs `args` within `time_limit` and keeps the last `output_max` bytes of the output.
///
/// Exit code 0 is passing, 1 is a warning, everything else is critical. The program has the
/// environment and the working directory of this process. A killed program may take a while to end.
/// In this case, its process group is returned with the result, so that the caller can wait until
/// the program has ended before starting it again.
///
/// Source: Consul, "Script checks".
pub(super) async fn run(
    args: &[String],
    time_limit: Duration,
    output_max: usize,
) -> (CheckResult, Option<Group>) {
    let (mut group, mut output) = match begin(args) {
        Ok(begun) => begun,
        Err(why) => return (critical(why), None),
    };
    let mut tail = Tail::new(output_max);
    match timeout(time_limit, group.wait(&mut output, &mut tail)).await {
        Ok(Ok(status)) => {
            read_rest(output, &mut tail).await;
            (of_program(status.code().map(i64::from), tail.captured()), None)
        }
        Ok(Err(error)) => (critical(plain(&error)), Some(group)),
        Err(_elapsed) => {
            group.kill();
            (program_timed_out(time_limit, &tail.captured()), Some(group))
        }
    }
}

/// Starts the program without an input.
fn begin(args: &[String]) -> Result<(Group, Receiver), String> {
    let (program, rest) = args.split_first().ok_or("need an executable to run")?;
    let mut command = Command::new(program);
    command.args(rest).stdin(Stdio::null());
    start(command, program)
}

/// Starts a command. Its standard output and error share a pipe, so that their lines stay in order.
/// The program may open as many files as this process could before it raised its limit.
///
/// # Errors
///
/// A text that says why `program` does not start, as in Consul.
pub(in super::super) fn start(
    mut command: Command,
    program: &str,
) -> Result<(Group, Receiver), String> {
    let piped = || -> io::Result<_> {
        let (reader, writer) = io::pipe()?;
        Ok((Receiver::from_owned_fd(reader.into())?, writer.try_clone()?, writer))
    };
    let (output, one, other) = piped().map_err(|error| plain(&error))?;
    command.stdout(one).stderr(other);
    restore_limit(&mut command);
    let child = command.process_group(0).kill_on_drop(true).spawn();
    // The command still holds the write end of the pipe. If it were not dropped, the output would
    // never end.
    drop(command);
    Ok((Group(child.map_err(|error| failed(program, &error))?), output))
}

/// The text that says why a program does not start, as in Consul.
fn failed(program: &str, error: &io::Error) -> String {
    let sought = !program.is_empty() && !program.contains('/');
    if sought && error.kind() == io::ErrorKind::NotFound {
        return format!("exec: \"{program}\": executable file not found in $PATH");
    }
    format!("fork/exec {program}: {}", plain(error))
}

/// Reads what is left of the output when the program has ended.
pub(in super::super) async fn read_rest(mut output: Receiver, tail: &mut Tail) {
    let rest = timeout(REST_MAX, read(&mut output, tail)).await;
    if let Err(error) = rest.unwrap_or_else(|_elapsed| discard(output)) {
        tracing::debug!(%error, "cannot read the output of a program");
    }
}

/// Discards what processes in the background still write. If the pipe were closed, their next write
/// would end them with SIGPIPE. The reader is a process, because they may outlive this agent.
fn discard(output: Receiver) -> io::Result<()> {
    static READERS: Mutex<Vec<Child>> = Mutex::new(Vec::new());
    let mut readers = READERS.lock();
    readers.retain_mut(|reader| matches!(reader.try_wait(), Ok(None)));
    if readers.len() >= DISCARDED_OUTPUTS_MAX {
        return Err(io::Error::other("too many programs have left processes in the background"));
    }
    let mut reader = Command::new("cat");
    reader.stdin(output.into_blocking_fd()?).stdout(Stdio::null()).stderr(Stdio::null());
    readers.push(reader.process_group(0).spawn()?);
    Ok(())
}

/// Reads the whole output into `tail`.
async fn read(output: &mut Receiver, tail: &mut Tail) -> io::Result<()> {
    let mut buffer = vec![0; READ_BYTES];
    loop {
        match output.read(&mut buffer).await? {
            0 => return Ok(()),
            count => tail.push(buffer.split_at(count).0),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::path::{Path, PathBuf};

    use base::model::CheckStatus;

    use super::*;

    const LONG: Duration = Duration::from_secs(20);

    async fn sh(script: &str, time_limit: Duration, max: usize) -> CheckResult {
        let args = ["/bin/sh", "-c", script].map(str::to_owned);
        run(&args, time_limit, max).await.0
    }

    #[tokio::test]
    async fn the_exit_code_decides_and_the_output_is_kept() {
        for (script, status, output) in [
            ("echo out; echo err >&2", CheckStatus::Passing, "out\nerr\n"),
            ("exit 1", CheckStatus::Warning, ""),
            ("echo no; exit 2", CheckStatus::Critical, "no\n"),
            ("kill -9 $$", CheckStatus::Critical, ""),
            ("read line || echo nothing to read", CheckStatus::Passing, "nothing to read\n"),
            (
                "seq 1 3000",
                CheckStatus::Passing,
                "Captured 20 of 13893 bytes\n...\n2997\n2998\n2999\n3000\n",
            ),
        ] {
            let result = sh(script, LONG, 20).await;
            assert_eq!((result.status, result.output.as_str()), (status, output), "{script}");
        }
    }

    #[tokio::test]
    async fn a_program_that_does_not_start_is_critical() {
        for (program, why) in [
            ("/nope", "fork/exec /nope: no such file or directory"),
            ("nope-at-all", "exec: \"nope-at-all\": executable file not found in $PATH"),
            ("", "fork/exec : no such file or directory"),
            ("/", "fork/exec /: permission denied"),
        ] {
            let (result, group) = run(&[program.to_owned()], LONG, 99).await;
            assert_eq!((result, group.is_none()), (critical(why), true));
        }
    }

    /// Waits until a script has written its process id to `file`.
    async fn written(file: &PathBuf) -> PathBuf {
        loop {
            let text = tokio::fs::read_to_string(file).await.unwrap_or_default();
            if let Some(id) = text.strip_suffix('\n') {
                return PathBuf::from(format!("/proc/{id}"));
            }
            tokio::task::yield_now().await;
        }
    }

    /// Whether a process is running. A zombie counts as ended.
    fn lives(process: &Path) -> bool {
        let state = std::fs::read_to_string(process.join("stat")).unwrap_or_default();
        state
            .rsplit(')')
            .next()
            .is_some_and(|rest| !rest.trim().is_empty() && !rest.contains(" Z "))
    }

    #[tokio::test]
    async fn a_timeout_kills_the_grandchildren_too() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("id");
        let script =
            format!("sh -c 'echo $$ > {0}; exec sleep 600' & echo hi; wait", file.display());
        let time_limit = Duration::from_millis(1500);
        let args = ["/bin/sh", "-c", &script].map(str::to_owned);
        let (result, group) = run(&args, time_limit, 99).await;
        assert_eq!(result, critical("Timed out (1.5s) running check\n\nhi\n"));
        group.unwrap().gone().await;
        let grandchild = written(&file).await;
        while lives(&grandchild) {
            tokio::task::yield_now().await;
        }
    }

    #[tokio::test]
    async fn a_child_in_the_background_may_write_after_the_check() {
        let dir = tempfile::tempdir().unwrap();
        let child = "until [ -e go ]; do sleep 0.1; done; seq 100000 && echo $$ > id";
        sh(&format!("cd {}; ({child}) &", dir.path().display()), LONG, 99).await;
        std::fs::write(dir.path().join("go"), "").unwrap();
        timeout(LONG, written(&dir.path().join("id"))).await.expect("the child goes on");
    }

    #[tokio::test]
    async fn a_child_in_the_background_may_keep_the_output_open() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("id");
        for (code, status) in [(0, CheckStatus::Passing), (1, CheckStatus::Warning)] {
            let child = format!("sh -c 'echo $$ > {}; exec sleep 600' &", file.display());
            let wait = format!("until [ -s {} ]; do :; done", file.display());
            let result = sh(&format!("{child} {wait}; echo up; exit {code}"), LONG, 99).await;
            assert_eq!((result.status, result.output.as_str()), (status, "up\n"));
            let child = written(&file).await;
            assert!(lives(&child), "the program has left it there on purpose");
            let id = child.file_name().unwrap().to_str().unwrap().parse().unwrap();
            rustix::process::kill_process(Pid::from_raw(id).unwrap(), Signal::KILL).unwrap();
            std::fs::remove_file(&file).unwrap();
        }
    }

    /// For example `exec > >(tee log)` in bash.
    #[tokio::test]
    async fn the_last_lines_may_come_through_another_process() {
        let script = "(while kill -0 $$ 2>&-; do :; done; echo late) & exit 0";
        let result = sh(script, LONG, 99).await;
        assert_eq!((result.status, result.output.as_str()), (CheckStatus::Passing, "late\n"));
    }

    #[tokio::test]
    async fn dropping_the_run_kills_the_program() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("id");
        let script = format!("echo $$ > {}; exec sleep 600", file.display());
        let process = tokio::select! {
            process = written(&file) => process,
            result = sh(&script, LONG, 99) => panic!("it ended: {result:?}"),
        };
        while lives(&process) {
            tokio::task::yield_now().await;
        }
    }
}

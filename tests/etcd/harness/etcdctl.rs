//! Runs the real `etcdctl`.

use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;

use serde_json::Value;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};
use tokio::time::timeout;

/// How long a command, or its next line, may take.
const LIMIT: Duration = Duration::from_mins(1);

/// `etcdctl` with its global flags.
#[derive(Clone)]
pub(crate) struct Etcdctl {
    program: PathBuf,
    flags: Vec<String>,
    is_v2: bool,
}

impl Etcdctl {
    /// `urls` are separated by commas.
    pub(crate) fn new(program: PathBuf, urls: &str) -> Self {
        Self { program, flags: vec![format!("--endpoints={urls}")], is_v2: false }
    }

    /// The same with more global flags, such as `--user=root:secret`.
    pub(crate) fn with(&self, flags: &[&str]) -> Self {
        let mut etcdctl = self.clone();
        etcdctl.flags.extend(flags.iter().map(|flag| (*flag).to_owned()));
        etcdctl
    }

    /// The same with the commands of the v2 API.
    pub(crate) fn v2(&self) -> Self {
        Self { is_v2: true, ..self.clone() }
    }

    /// Runs a command that must succeed, and returns its standard output without the last newline.
    pub(crate) async fn ok(&self, args: &[&str]) -> String {
        self.ok_with_input(args, "").await
    }

    pub(crate) async fn ok_with_input(&self, args: &[&str], input: &str) -> String {
        self.run(args, input).await.unwrap_or_else(|output| panic!("etcdctl {args:?}: {output}"))
    }

    /// Runs a command that must succeed with `--write-out=json`.
    pub(crate) async fn json(&self, args: &[&str]) -> Value {
        let output = self.with(&["--write-out=json"]).ok(args).await;
        serde_json::from_str(&output).unwrap_or_else(|error| panic!("{args:?}: {error}: {output}"))
    }

    /// Runs a command that must fail, and returns all its output.
    pub(crate) async fn fails(&self, args: &[&str]) -> String {
        match self.run(args, "").await {
            Ok(output) => panic!("etcdctl {args:?} succeeded: {output}"),
            Err(output) => output,
        }
    }

    /// Returns the standard output of a command that succeeds, or all output of one that fails.
    pub(crate) async fn run(&self, args: &[&str], input: &str) -> Result<String, String> {
        let mut child = self.command(args).stderr(Stdio::piped()).spawn().expect("etcdctl starts");
        let mut stdin = child.stdin.take().expect("the stream is piped");
        stdin.write_all(input.as_bytes()).await.expect("the input is written");
        drop(stdin);
        let ended = timeout(LIMIT, child.wait_with_output()).await;
        let ended = ended.unwrap_or_else(|_| panic!("etcdctl {args:?} timed out"));
        let ended = ended.expect("its output can be read");
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim_end().to_owned();
        if ended.status.success() {
            Ok(text(&ended.stdout))
        } else {
            Err(text(&[ended.stdout, ended.stderr].concat()))
        }
    }

    /// Starts a command that keeps running, such as `watch`.
    pub(crate) fn spawn(&self, args: &[&str]) -> Running {
        let mut child = self.command(args).spawn().expect("etcdctl starts");
        let lines = BufReader::new(child.stdout.take().expect("the stream is piped")).lines();
        Running { lines, _child: child }
    }

    fn command(&self, args: &[&str]) -> Command {
        let mut command = Command::new(&self.program);
        command.env_clear().env("PATH", "/usr/bin:/bin");
        // The default timeouts are too short for a loaded machine.
        if self.is_v2 {
            command.env("ETCDCTL_API", "2").args(["--timeout=30s", "--total-timeout=30s"]);
        } else {
            command.args(["--dial-timeout=30s", "--command-timeout=30s"]);
        }
        command.args(&self.flags).args(args);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true);
        command
    }
}

/// A command that is running. Dropping it kills it.
pub(crate) struct Running {
    lines: Lines<BufReader<ChildStdout>>,
    _child: Child,
}

impl Running {
    /// Waits for the next line of the standard output.
    pub(crate) async fn line(&mut self) -> String {
        let line = timeout(LIMIT, self.lines.next_line()).await.expect("etcdctl prints in time");
        line.expect("its output can be read").expect("etcdctl is still running")
    }
}

//! The result of a command that has ended.

use std::fmt;
use std::process::{Command, ExitStatus};

use serde::de::DeserializeOwned;

/// The exit status of a command and what it has printed.
pub(crate) struct Output {
    /// Names the command in messages.
    description: String,
    pub(crate) status: ExitStatus,
    /// Standard output, without white space at its end.
    pub(crate) stdout: String,
    /// Standard error, without white space at its end.
    pub(crate) stderr: String,
}

impl Output {
    /// Runs the command to its end.
    pub(super) fn of(command: &mut Command, description: String) -> Self {
        let output = command.output().expect("the command starts");
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim_end().to_owned();
        let (stdout, stderr) = (text(&output.stdout), text(&output.stderr));
        Self { description, status: output.status, stdout, stderr }
    }

    /// Whether the exit code is 0.
    pub(crate) fn succeeded(&self) -> bool {
        self.status.success()
    }

    /// Whether standard output or standard error contains the text.
    pub(crate) fn contains(&self, text: &str) -> bool {
        self.stdout.contains(text) || self.stderr.contains(text)
    }

    /// Panics unless the exit code is 0.
    #[track_caller]
    pub(super) fn expect_success(self) -> Self {
        assert!(self.succeeded(), "{self:?}");
        self
    }

    /// Parses standard output as JSON.
    #[track_caller]
    pub(crate) fn json<T: DeserializeOwned>(&self) -> T {
        match serde_json::from_str(&self.stdout) {
            Ok(value) => value,
            Err(error) => panic!("unexpected JSON, {error}: {self:?}"),
        }
    }
}

impl fmt::Debug for Output {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{} ({})\n{}\n{}", self.description, self.status, self.stdout, self.stderr)
    }
}

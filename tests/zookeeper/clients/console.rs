//! Talks to a program through its standard input and output.

use std::process::Stdio;
use std::time::Duration;

use tempfile::NamedTempFile;
use tokio::io::AsyncWriteExt;
use tokio::process::{Child, Command};

use crate::harness::until;

const ANSWER_LIMIT: Duration = Duration::from_mins(3);

/// A running program. Its output is shown if the test fails.
pub(super) struct Console {
    child: Child,
    output: NamedTempFile,
    /// The length of the output when the last line was sent.
    answer_start: usize,
}

impl Console {
    pub(super) fn start(command: &mut Command) -> Self {
        let output = NamedTempFile::new().expect("a temporary file");
        let file = || output.as_file().try_clone().expect("the file handle can be cloned");
        let child = command.stdin(Stdio::piped()).stdout(file()).stderr(file()).spawn();
        Self { child: child.expect("the program starts"), output, answer_start: 0 }
    }

    pub(super) async fn send(&mut self, line: &str) {
        self.answer_start = self.output().len();
        let input = self.child.stdin.as_mut().expect("the input is open");
        input.write_all(format!("{line}\n").as_bytes()).await.expect("the program reads");
    }

    /// Waits until the answer to the last line contains one of `texts`, and returns that text.
    pub(super) async fn wait_for<'a>(&mut self, texts: &[&'a str]) -> &'a str {
        let probe = || {
            let status = self.child.try_wait().expect("the child's status can be read");
            let output = self.output();
            let answer = String::from_utf8_lossy(&output[self.answer_start..]);
            let found = texts.iter().copied().find(|text| answer.contains(text));
            assert!(found.is_some() || status.is_none(), "the program ended without {texts:?}");
            std::future::ready(found)
        };
        until(&format!("the program prints one of {texts:?}"), ANSWER_LIMIT, probe).await.0
    }

    fn output(&self) -> Vec<u8> {
        std::fs::read(self.output.path()).expect("the output can be read")
    }
}

impl Drop for Console {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("--- the client's output ---\n{}", String::from_utf8_lossy(&self.output()));
        }
    }
}

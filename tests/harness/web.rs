//! A running `portolan ui`.

use std::io::{BufRead as _, BufReader};
use std::process::{Child, Command, Stdio};

/// Dropping it ends the command.
pub(crate) struct Web {
    child: Child,
    /// The link that works once.
    pub(crate) link: String,
}

impl Web {
    /// `address` is that of the agent.
    pub(crate) fn start(address: &str) -> Self {
        let mut command = Command::new(super::program());
        command.args(["ui", "-no-open", "-http-addr", address]).stdout(Stdio::piped());
        let mut child = command.spawn().unwrap();
        let link = BufReader::new(child.stdout.as_mut().unwrap()).lines().next().unwrap().unwrap();
        Self { child, link }
    }

    /// The URL of a page.
    pub(crate) fn url(&self, page: &str) -> String {
        format!("{}{page}", self.link.split_once('?').unwrap().0)
    }
}

impl Drop for Web {
    fn drop(&mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }
}

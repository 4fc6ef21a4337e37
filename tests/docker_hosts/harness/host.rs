//! One host: its commands, its power and its logs.

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;
use std::time::Duration;

use parking_lot::Mutex;
use serde::de::DeserializeOwned;

use super::agent::Agent;
use super::hosts::ENGINES;
use super::{Engine, Output, wait_until};
use crate::harness::setting;

/// How long one command may take, in the notation of `timeout`.
const COMMAND_LIMIT: &str = "300s";
/// The exit code of `timeout` for a command that it has ended.
const TIMED_OUT: i32 = 124;
/// How many lines of each log a failed test prints.
const LOG_LINES: usize = 40;

/// A host with its own network and processes. It has no route to other networks.
pub(crate) struct Host {
    pub(super) name: String,
    /// The folder of the test, which all its hosts share.
    test_folder: PathBuf,
    address: OnceLock<Ipv4Addr>,
    pub(super) agent: Mutex<Agent>,
}

impl Host {
    pub(super) fn new(number: usize, test_folder: &Path) -> Self {
        let (name, test_folder) = (format!("h{number}"), test_folder.to_owned());
        Self { name, test_folder, address: OnceLock::new(), agent: Mutex::default() }
    }

    /// The address at which other hosts reach this one.
    pub(crate) fn address(&self) -> Ipv4Addr {
        *self.address.get_or_init(|| {
            self.control("address", &[]).stdout.parse().expect("`engines` prints an address")
        })
    }

    /// Runs a line of bash on the host, and panics if it fails. `docker` talks to the host's Engine,
    /// and `portolan` is the program under test.
    #[track_caller]
    pub(crate) fn run(&self, line: &str) -> Output {
        self.try_run(line).expect_success()
    }

    /// Like [`Host::run`], for a line that may fail. A line that hangs still causes a panic.
    #[track_caller]
    pub(crate) fn try_run(&self, line: &str) -> Output {
        let mut command = self.engines("run");
        command.args(["--", "timeout", "--kill-after=5s", COMMAND_LIMIT]);
        command.args(["bash", "-e", "-o", "pipefail", "-c", line]);
        let output = Output::of(&mut command, format!("{}: {line}", self.name));
        let hung = matches!(output.status.code(), None | Some(TIMED_OUT));
        assert!(!hung, "killed, or not done within {COMMAND_LIMIT}: {output:?}");
        output
    }

    /// Repeats a line until it succeeds.
    #[track_caller]
    pub(crate) fn wait_for_success(&self, line: &str, limit: Duration) -> Output {
        wait_until("the command succeeds", limit, || self.try_run(line), Output::succeeded)
    }

    /// Repeats a line until it prints the text, with any exit code.
    #[track_caller]
    pub(crate) fn wait_for_text(&self, line: &str, text: &str, limit: Duration) -> Output {
        let what = format!("the command prints {text:?}");
        wait_until(&what, limit, || self.try_run(line), |output| output.contains(text))
    }

    /// Reads a path of the HTTP API of the host's agent, such as `/v1/agent/checks`.
    #[track_caller]
    pub(crate) fn get<T: DeserializeOwned>(&self, path: &str) -> T {
        self.run(&format!("curl -sS --fail-with-body 'http://127.0.0.1:8500{path}'")).json()
    }

    /// Cuts the power: the link goes down, and all processes end without notice.
    pub(crate) fn power_off(&self) {
        self.control("kill", &[]);
        self.agent.lock().wait_for_exit();
    }

    /// Boots the host again with the same disk. This starts the Engine, but not the agent.
    pub(crate) fn power_on(&self) {
        self.control("back", &[]);
    }

    /// Boots the host again with an empty Engine on XFS, which has reflinks.
    pub(crate) fn boot_on_xfs(&self) {
        self.run(&format!("truncate -s 20G {0}; mkfs.xfs -q {0}", self.file("xfs").display()));
        self.control("kill", &[]);
        self.control(
            "back",
            &["--before=mount -o loop $FOLDER/xfs $FOLDER/data", "--", "--dns=192.0.2.53"],
        );
    }

    /// Boots the host again with these options of `dockerd`. A line of bash runs before that starts.
    pub(crate) fn boot_again(&self, engine: Engine, before: &str, options: &[&str]) {
        let (engine, before) =
            (format!("--engine={}", engine.version()), format!("--before={before}"));
        self.control("kill", &[]);
        self.control("back", &[&[engine.as_str(), &before, "--"], options].concat());
    }

    /// A path in the folder that `engines` keeps for this host.
    pub(crate) fn file(&self, name: &str) -> PathBuf {
        self.test_folder.join("hosts").join(&self.name).join(name)
    }

    /// Prepares `engines VERB HOST`.
    pub(super) fn engines(&self, verb: &str) -> Command {
        let inherited = setting("PATH").unwrap_or_default();
        let mut command = Command::new(ENGINES);
        command.args([verb, &self.name]).env("HOSTS", self.test_folder.join("hosts"));
        command.env("PATH", format!("{}/bin:{inherited}", self.test_folder.display()));
        command
    }

    /// Runs `engines VERB HOST OPTION...`, and panics if it fails.
    #[track_caller]
    pub(super) fn control(&self, verb: &str, options: &[&str]) -> Output {
        let description = format!("engines {verb} {}", self.name);
        Output::of(self.engines(verb).args(options), description).expect_success()
    }

    pub(super) fn print_logs(&self) {
        for (source, file) in [("Engine", "log"), ("agent", "agent.log")] {
            let Ok(log) = std::fs::read(self.file(file)) else { continue };
            let log = String::from_utf8_lossy(&log);
            let lines: Vec<&str> = log.lines().collect();
            let last = lines[lines.len().saturating_sub(LOG_LINES)..].join("\n");
            eprintln!("--- the last lines of the {source} on {} ---\n{last}", self.name);
        }
    }
}

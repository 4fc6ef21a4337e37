//! The Docker Engine of a host: its version, its images and its containers.

use std::io::Write as _;
use std::net::Ipv4Addr;
use std::os::unix::net::UnixStream;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use super::{Host, seconds, wait_until};

/// The version of the Docker Engine on a host.
#[derive(Clone, Copy)]
pub(crate) enum Engine {
    V28,
    V26,
    /// The Engine of Debian 12. It also needs `tests/peers/get`.
    V20,
    /// A host without Docker.
    Absent,
}

impl Engine {
    /// The major version.
    pub(super) fn version(self) -> &'static str {
        match self {
            Self::V28 => "28",
            Self::V26 => "26",
            Self::V20 => "20",
            Self::Absent => "none",
        }
    }
}

impl Host {
    /// Reads a path of the Engine's API, which costs far less than a start of `docker`. `None` unless the status is 200.
    pub(crate) fn ask_engine(&self, path: &str) -> Option<Value> {
        let mut socket = UnixStream::connect(self.file("docker.sock")).ok()?;
        socket.set_read_timeout(Some(seconds(60))).expect("the time is valid");
        write!(socket, "GET {path} HTTP/1.0\r\n\r\n").ok()?;
        let answer = std::io::read_to_string(socket).ok()?;
        let (head, body) = answer.split_once("\r\n\r\n")?;
        (head.split(' ').nth(1) == Some("200")).then(|| serde_json::from_str(body).expect(body))
    }

    /// Waits until the Engine has a network.
    #[track_caller]
    pub(crate) fn wait_for_network(&self, name: &str, limit: Duration) {
        let path = format!("/networks/{name}");
        wait_until(
            &format!("the Engine has {path}"),
            limit,
            || self.ask_engine(&path),
            Option::is_some,
        );
    }

    /// The address that the Engine reports for a container in a network.
    #[track_caller]
    pub(crate) fn container_address(&self, container: &str, network: &str) -> Option<Ipv4Addr> {
        let found = self
            .ask_engine(&format!("/containers/{container}/json"))
            .expect("the container exists");
        found["NetworkSettings"]["Networks"][network]["IPAddress"].as_str()?.parse().ok()
    }

    /// Creates an image with the files of `box:1` and one instruction of a Dockerfile.
    #[track_caller]
    pub(crate) fn create_image(&self, name: &str, instruction: &str) {
        let files = self.file("../box.tar");
        self.run(&format!("docker import -c '{instruction}' '{}' {name}", files.display()));
    }

    /// Starts the registry of all hosts, and returns its address. It has `box:1`, and its user and its
    /// password are `portolan`.
    pub(crate) fn start_registry(&self) -> String {
        self.control("registry", &[]);
        let [a, b, c, _] = self.address().octets();
        format!("{a}.{b}.{c}.254:5000")
    }

    /// Sends SIGTERM to the Engine, and keeps it off until [`Host::start_engine`].
    pub(crate) fn stop_engine(&self) {
        // The first process of the host would start the Engine again.
        self.signal_first_process(Signal::STOP);
        self.run("kill $(cat /run/docker.pid)");
    }

    /// Starts a stopped Engine, and waits until it answers.
    pub(crate) fn start_engine(&self) {
        self.signal_first_process(Signal::CONT);
        wait_until(
            "the Engine answers",
            seconds(60),
            || self.ask_engine("/version"),
            Option::is_some,
        );
    }

    fn signal_first_process(&self, signal: Signal) {
        let pid = std::fs::read_to_string(self.file("pid")).expect("the host is on");
        let pid = pid.trim().parse().ok().and_then(Pid::from_raw).expect("a process id");
        kill_process(pid, signal).expect("the host's first process is running");
    }
}

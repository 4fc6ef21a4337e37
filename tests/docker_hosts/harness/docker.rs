//! The Docker Engine of a host: its version, its images and its containers.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use rustix::process::{Pid, Signal, kill_process};
use serde::Deserialize;

use super::{Host, seconds};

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

/// A container's connection to one network, as `docker inspect` prints it.
#[derive(Deserialize)]
struct Endpoint {
    #[serde(rename = "IPAddress")]
    address: String,
}

impl Host {
    /// The address that the Engine reports for a container in a network.
    #[track_caller]
    pub(crate) fn container_address(&self, container: &str, network: &str) -> Option<Ipv4Addr> {
        let template = "{{json .NetworkSettings.Networks}}";
        let output = self.run(&format!("docker inspect --format '{template}' {container}"));
        output.json::<BTreeMap<String, Endpoint>>().get(network)?.address.parse().ok()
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
        self.wait_for_success("docker version", seconds(60));
    }

    fn signal_first_process(&self, signal: Signal) {
        let pid = std::fs::read_to_string(self.file("pid")).expect("the host is on");
        let pid = pid.trim().parse().ok().and_then(Pid::from_raw).expect("a process id");
        kill_process(pid, signal).expect("the host's first process is running");
    }
}

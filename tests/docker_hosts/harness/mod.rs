//! Boots hosts with Docker Engines for a test, and runs agents and commands on them.
//!
//! A host is a set of namespaces that `tests/hosts/engines` creates. It has its own network,
//! processes, Engine and `/srv`, and runs the programs of this machine. A test gives it the command
//! lines that a user would type. Every call blocks; use `std::thread::scope` to do several things at once.
//!
//! ```text
//! let Some(hosts) = Hosts::boot([Engine::V28, Engine::V26]) else { return };
//! let [h1, h2] = hosts.all();
//! h1.start_agent("-server -bootstrap-expect=1");
//! h2.start_agent(&format!("-retry-join={}", h1.address()));
//! h1.wait_for_success("portolan network create shop", seconds(30));
//! h2.wait_for_network("shop", seconds(5));
//! h2.run("docker run -d --name web --network shop box:1 httpd -f");
//! ```
//!
//! Every wait has a condition and a deadline. A test that fails prints the logs of its agents and
//! Engines. The hosts are removed when the test ends, also if the test program is killed.

mod agent;
mod docker;
mod host;
mod hosts;
mod output;
mod tests;
mod wait;

pub(super) use docker::Engine;
pub(super) use host::Host;
pub(super) use hosts::Hosts;
pub(super) use output::Output;
pub(super) use wait::{seconds, wait_until};

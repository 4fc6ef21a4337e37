//! The process tests: real servers as child processes, driven over HTTP, DNS and signals.
//!
//! All tests live in one program, so that they compile and link once. `.config/nextest.toml` says
//! which of them run at the same time. Every server gets a
//! loopback address of its own and keeps Consul's default ports there, so no test names a port.
//! `PORTOLAN_TEST_BINARY=/path/to/consul` runs the same expectations against another program
//! with Consul's command line: the tables were checked that way against the real Consul 1.8.7.

#[cfg(test)]
mod agents;
#[cfg(test)]
mod api;
#[cfg(test)]
mod chart;
#[cfg(test)]
mod clients;
#[cfg(test)]
mod cluster;
#[cfg(test)]
mod command_line;
#[cfg(test)]
mod commands;
#[cfg(test)]
mod compose_files;
#[cfg(test)]
mod compose_flags;
#[cfg(test)]
mod compose_help;
#[cfg(test)]
mod containers;
#[cfg(test)]
mod contexts;
#[cfg(test)]
mod crash;
#[cfg(test)]
mod datacenters;
#[cfg(test)]
mod differential;
#[cfg(test)]
mod docker;
#[cfg(test)]
mod docker_hosts;
#[cfg(test)]
mod docs;
#[cfg(test)]
mod encryption;
#[cfg(test)]
mod endpoints;
#[cfg(test)]
mod etcd;
#[cfg(test)]
mod failpoints;
#[cfg(test)]
mod first_steps;
#[cfg(test)]
mod guards;
#[cfg(test)]
mod harness;
mod healing;
#[cfg(test)]
mod identity;
#[cfg(test)]
mod import;
#[cfg(test)]
mod keys;
#[cfg(test)]
mod large_snapshot;
#[cfg(test)]
mod lifecycle;
#[cfg(test)]
mod listen;
#[cfg(test)]
mod load;
#[cfg(test)]
mod membership;
#[cfg(test)]
mod messages;
#[cfg(test)]
mod names;
#[cfg(test)]
mod other_cluster;
#[cfg(test)]
mod partition;
#[cfg(test)]
mod pool;
#[cfg(test)]
mod pressure;
#[cfg(test)]
mod quorum;
#[cfg(test)]
mod real_clients;
#[cfg(test)]
mod recover;
#[cfg(test)]
mod resize;
#[cfg(test)]
mod rolling;
#[cfg(test)]
mod routines;
#[cfg(test)]
mod scripts;
#[cfg(test)]
mod secure;
#[cfg(test)]
mod slow_machines;
#[cfg(test)]
mod soak;
#[cfg(test)]
mod tidy;
#[cfg(test)]
mod tls;
#[cfg(test)]
mod tokens;
#[cfg(test)]
mod web;
#[cfg(test)]
mod wording;
#[cfg(test)]
mod zookeeper;

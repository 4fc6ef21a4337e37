//! The seeds that test ZooKeeper's protocol, with the same servers and faults as the seeds of Consul's data.
//!
//! Each server runs the real handlers, on pipes in the place of sockets. Clients raise the versions of two nodes
//! together, and each session has an ephemeral node. Every answer is checked when it arrives: `watches` has
//! the rules for one session, and `oracle` those between all of them.

mod clients;
mod oracle;
mod port;
mod scenario;
mod watches;

pub(crate) use oracle::Oracle;
pub(crate) use port::Port;
pub(crate) use scenario::{final_checks, is_zookeeper_seed, spawn_clients};

//! Builds a node from the other modules, runs it, and stops it.
//!
//! This is the only crate that imports all parts of a node. It converts the `Config` into the
//! options of each module (`options.rs`), starts and connects the modules, and waits for a signal.
//! It holds no logic that belongs to another module.
//!
//! Start reading in `run.rs`, which prepares the data folder and identity of the node. `start.rs`
//! then starts the modules in the order in which they depend on each other: the replica (on a
//! client agent, the connections to the servers), gossip, the local agent, the HTTP API and the DNS
//! server. `serve.rs` waits until something ends the node and stops everything in the opposite
//! order, so that the last requests can still be answered.
//!
//! Every port is opened before anything starts, and the data folder is locked before anything in it
//! is read, so that a second agent on the same host fails with one clear line.
//!
//! The public modules are what the standalone servers in `members` share with a node.
#![expect(clippy::missing_errors_doc, reason = "this is no part of the library")]

mod admin_socket;
mod backups;
mod boot;
mod broken_link;
mod certificates;
mod data_dir;
mod datacenters;
mod debug_config;
mod definitions;
mod endpoints;
mod error;
pub mod etcd;
pub mod etcd_cluster;
mod etcd_report;
mod export;
mod exposure;
pub mod failpoint;
mod gauges;
pub mod healing;
pub mod identity;
mod kept_ports;
mod keyring;
pub mod kubernetes;
mod late_endpoints;
mod link_calls;
pub mod listen;
mod local;
pub mod lock;
mod names;
mod new_address;
mod options;
mod own_api;
mod peers;
mod pid_file;
mod reach;
mod recover;
mod relay;
mod reload;
mod remove_networks;
mod restart;
mod role;
mod run;
mod scheduling;
mod secure;
mod serve;
pub mod signals;
mod space_port;
mod start;
mod stopped;
mod stored_secrets;
pub mod systemd;
mod tokens;
mod tunnels;
pub mod unix_socket;
pub mod zookeeper;

pub use base::admin_socket::find_admin_socket;
pub use error::NodeError;
pub use export::{Exported, export};
pub use kept_ports::close_kept_ports;
pub use keyring::primary_gossip_key;
pub use options::{ELECTION, HEARTBEAT};
pub use recover::{RecoveryPreview, preview_recovery, recover};
pub use remove_networks::{RemoveNetworksError, remove_networks};
#[expect(deprecated, reason = "it is a part of a release")]
pub use run::validate;
pub use run::{check_config, run, runtimes};
pub use server::replica::{RaftServer, RecoverMode, RecoverOptions, RecoveryReport};
pub use stopped::Remains;
pub use stored_secrets::{StoredSecrets, stored_secrets};

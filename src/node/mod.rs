//! Builds a node from the other modules, runs it, and stops it.
//!
//! This is the only module that imports all parts of a node. It converts the `Config` into the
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

mod admin_socket;
mod backups;
mod certificates;
mod data_dir;
mod datacenters;
mod debug_config;
mod definitions;
mod endpoints;
mod error;
mod etcd;
mod etcd_cluster;
pub(crate) mod etcd_member;
mod etcd_report;
mod exposure;
mod full_disk;
mod gauges;
mod identity;
mod kept_ports;
mod keyring;
mod late_endpoints;
mod link_calls;
mod listen;
mod local;
mod lock;
mod member;
mod names;
mod new_address;
mod options;
mod own_api;
mod pid_file;
mod recover;
mod relay;
mod reload;
mod remove_networks;
mod role;
mod run;
mod scheduling;
mod secure;
mod serve;
mod signals;
mod space_port;
mod start;
mod systemd;
mod tokens;
mod tunnels;
mod unix_socket;
mod zookeeper;
pub(crate) mod zookeeper_member;

pub use admin_socket::find_admin_socket;
pub use error::NodeError;
pub(crate) use full_disk::full_data_folder;
pub use kept_ports::close_kept_ports;
pub use keyring::primary_gossip_key;
pub use recover::recover;
pub use remove_networks::{RemoveNetworksError, remove_networks};
pub use run::{run, validate};
pub use server::replica::{RaftServer, RecoverMode, RecoverOptions, RecoveryReport};

//! The command line. `agent` starts a node; almost all other commands are clients of the HTTP API.
//!
//! Commands, flags, output and exit codes are those of Consul 1.8, so that scripts keep working
//! when a link named `consul` points to this program. Commands that Consul lacks follow its style.
//! Start reading in `run.rs`, which finds the command, and in `api.rs`, which sends its requests.

mod acl;
mod agent;
mod alert;
mod amounts;
mod answer;
mod api;
mod autopilot;
mod backup;
mod catalog;
mod child;
mod cluster;
mod cni;
mod columns;
mod completions;
mod compose;
mod console;
mod datacenter;
mod debug;
mod docker;
mod etcd;
mod etcd_import;
mod event;
mod exec;
mod failover;
mod flags;
mod hints;
mod hosts;
mod info;
mod ingress;
mod ingress_logs;
mod input;
mod key_lock;
mod keyring;
mod kv;
mod kv_export;
mod lock;
mod maint;
mod members;
mod membership;
mod monitor;
mod network;
mod operator;
mod path;
mod recover;
mod reference;
mod remote;
mod rtt;
mod run;
mod semaphore;
mod services;
mod session;
mod snapshot;
mod status;
mod target;
mod tls;
mod unknown_command;
mod unsupported;
mod validate;
mod version;
mod volume;
mod watch;
mod web;

#[cfg(test)]
mod fake_agent;
#[cfg(test)]
mod wrong_address;
mod zookeeper;
mod zookeeper_import;

pub use etcd::etcd_reference;
pub use reference::reference;
pub use run::run;
pub use zookeeper::zookeeper_reference;

#![doc = include_str!("ARCHITECTURE.md")]

// `failpoint!` marks a point at which tests can inject a failure. Without the feature `failpoints`,
// the macro does nothing.
#[macro_use(failpoint)]
extern crate raft;

// The modules follow in the order of their layers: each imports only modules that stand before it.
// `tests/tidy.rs` has the exact table.

pub mod failpoint;
#[cfg(feature = "fuzz")]
pub mod fuzz;

pub mod limits;
pub mod time;

pub mod codec;
pub mod lifecycle;
pub mod netns;
mod nftables;
pub mod proxy;
pub mod seal;
pub mod telemetry;

pub mod memory;

pub mod model;

pub mod config;
pub mod gossip;
pub mod store;
pub mod watch;

pub mod replica;

pub mod client;

pub mod agent;

pub mod dns;
pub mod http;

pub mod container_dns;
pub mod overlay;

pub mod docker;
pub mod plugin_proxy;

pub mod node;

pub mod cli;

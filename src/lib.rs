#![doc = include_str!("ARCHITECTURE.md")]

// `failpoint!` marks a point at which tests can inject a failure. Without the feature `failpoints`,
// the macro does nothing.
#[macro_use(failpoint)]
extern crate support;

#[cfg(feature = "fuzz")]
pub use base::fuzz;
pub use base::{codec, lifecycle, limits, model, netns, proxy, seal, telemetry, time};
pub use discovery::{agent, container_dns, dns, docker};
pub use server::{replica, store, watch};
pub use {access, acl, compose, overlay};

/// The crate `client`, with the connections to servers that this program uses.
pub mod client {
    pub use client::*;

    /// Sends requests to the servers, for an agent without a replica.
    pub type Remote = client::Remote<server::replica::ServerClient>;
}

pub mod cli;
pub mod config;
pub mod failpoint;
pub mod gossip;
pub mod http;
pub mod memory;
pub mod node;
pub mod plugin_proxy;
mod snapshot;

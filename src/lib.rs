#![doc = include_str!("ARCHITECTURE.md")]

pub use ::node::failpoint;
#[cfg(feature = "fuzz")]
pub use base::fuzz;
pub use base::{codec, lifecycle, limits, model, netns, proxy, seal, telemetry, time};
pub use server::{replica, store, watch};
pub use {
    access, acl, agent, cli, compose, config, container_dns, dns, docker, gossip, memory, overlay,
    plugin_proxy,
};

/// The crate `client`, with the connections to servers that this program uses.
pub mod client {
    pub use client::*;

    /// Sends requests to the servers, for an agent without a replica.
    pub type Remote = client::Remote<server::replica::ServerClient>;
}

/// The HTTP API: the crate `http-api`, with the listeners of `http-server`.
pub mod http {
    pub use http_api::*;
    pub use http_server::{Listener, TlsListener};
}

/// Builds a node from the other modules, runs it, and stops it.
pub mod node {
    #[expect(deprecated, reason = "it is a part of a release")]
    pub use node::validate;
    pub use node::{
        NodeError, RaftServer, RecoverMode, RecoverOptions, RecoveryReport, RemoveNetworksError,
        check_config, close_kept_ports, find_admin_socket, primary_gossip_key, recover,
        remove_networks, run,
    };
}

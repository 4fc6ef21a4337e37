//! Every limit of the program, with its unit and the reason for its value.
//!
//! Nothing in the program is unbounded: queues, bodies, connections and waiting callers all have a
//! limit here. There is one file for each part of the program. If limits depend on each other,
//! `relations.rs` checks their relation at compile time. Where a limit follows Consul, its comment
//! names the source.

mod acl;
mod agent;
mod cluster;
mod dns;
mod gossip;
mod http;
mod relations;
mod store;

pub use acl::*;
pub use agent::*;
pub use cluster::*;
pub use dns::*;
pub use gossip::*;
pub use http::*;
pub use store::*;

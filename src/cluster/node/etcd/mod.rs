//! Serves etcd's API on a server.
//!
//! [`api`] connects it with the replica and with a listener, however the server was started. [`port`]
//! opens `ports.etcd`. Without that option, an agent runs nothing of this.

mod api;
mod port;

pub use api::{serve, start_api};
pub(super) use port::{check_addresses, client_urls, start};

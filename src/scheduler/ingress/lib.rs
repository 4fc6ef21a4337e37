//! HTTPS by host name: Caddy on the entry hosts, with routes and certificates from the store.
//!
//! ```text
//! a service's routes  →  the leader                        →  each entry host
//! (`fleet_types::ingress`)     `choice`: which hosts are entries    (`host::ingress`)
//!                        `entries`: what a host serves
//!                        `acme`: certificates
//!                        `probe`: does DNS point here?
//!                        `dns`, `zones`: make it point here
//! ```
//!
//! **Challenges over HTTP need no state.** The answer to HTTP-01 is the token and the thumbprint of the account's
//! key. An entry host that knows the thumbprint answers each challenge, also while its agent is away.
//!
//! Start reading at [`fleet_types::ingress`], then `leader`.
//!
//! # Invariants
//!
//! - **A host reads only the keys of the names that it serves.** The account's key stays on the servers.
//! - **An attempt is in the store before the authority hears of it**, and so is the key of an order.
//! - **Without the store, an entry host serves what it has.**
//! - **A host that has served a name goes on until DNS has left it.**

mod acme;
mod authority;
mod choice;
mod commands;
mod dns;
mod entries;
mod error;
mod identity;
pub mod internet;
mod keys;
mod leader;
mod probe;
mod records;
mod server;
mod store;
mod tasks;
#[cfg(test)]
mod tests;
mod view;
mod zones;

pub use choice::{label, parse_addresses};
pub use dns::Preview;
pub use error::CommandError;
pub use leader::Lead;
pub use records::{Writes, proxy_images};
pub use server::Server;
pub use view::{endings, names, outages, problems, unserved, view};

//! HTTPS by host name: Caddy on the entry hosts, with routes and certificates from the store.
//!
//! ```text
//! a service's routes  →  the leader                        →  each entry host
//! (`fleet_types::ingress`)     `entries`: what a host serves        (`host::ingress`)
//!                        `acme`: certificates
//!                        `probe`: does DNS point here?
//! ```
//!
//! **Challenges need no state.** The answer to HTTP-01 is the token and the thumbprint of the account's
//! key. An entry host that knows the thumbprint answers each challenge, also while its agent is away.
//!
//! Start reading at [`fleet_types::ingress`], then `leader`.
//!
//! # Invariants
//!
//! - **A host reads only the keys of the names that it serves.** The account's key stays on the servers.
//! - **An attempt is in the store before the authority hears of it**, and so is the key of an order.
//! - **Without the store, an entry host serves what it has.**

mod acme;
mod admin;
mod authority;
mod entries;
mod keys;
mod leader;
mod probe;
#[cfg(test)]
mod tests;
mod view;

pub use admin::IngressChange;
pub(crate) use leader::Lead;
pub(crate) use view::{endings, problems, unserved, view};

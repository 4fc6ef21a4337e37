//! HTTPS by host name: Caddy on the entry hosts, with routes and certificates from the store.
//!
//! ```text
//! a service's routes  →  the leader                     →  each entry host
//! (`route`)              `entries`: what a host serves     `folder`: one file for each route and key
//!                        `acme`, `schedule`: certificates  `container`, `caddy`: the proxy
//!                        `probe`: does DNS point here?
//! ```
//!
//! **Caddy is never reloaded.** A reload closes idle connections and those that wait to be accepted, and
//! before version 2.7 all WebSockets. So its configuration is the same for all routes, and looks each
//! request and each handshake up in a folder. It needs no admin endpoint then, and no text from a Compose
//! file is ever a part of it. The price is a few system calls for a request, and a request over the
//! loopback for a handshake.
//!
//! **Challenges need no state.** The answer to HTTP-01 is the token and the thumbprint of the account's
//! key. An entry host that knows the thumbprint answers each challenge, also while its agent is away.
//!
//! Start reading at `records`, then `leader` and `host`.
//!
//! # Invariants
//!
//! - **A host reads only the keys of the names that it serves.** The account's key stays on the servers.
//! - **An attempt is in the store before the authority hears of it**, and so is the key of an order.
//! - **Without the store, an entry host serves what it has.**

mod acme;
mod admin;
mod authority;
mod caddy;
mod container;
mod entries;
mod folder;
mod host;
mod leader;
mod probe;
mod records;
mod route;
mod schedule;
#[cfg(test)]
pub(crate) mod tests;
mod view;
mod x509;

pub use admin::IngressChange;
pub use container::remove_proxy;
pub use host::EntryHost;
pub(crate) use leader::Lead;
pub(crate) use records::CLAIMS;
pub use records::{Bundle, Records, Settings};
pub use route::{Route, Tls};
pub(crate) use route::{check_claims, is_host, is_path};
pub use view::{IngressView, RouteView};
pub(crate) use view::{endings, problems, view};
pub(crate) use x509::inspect;

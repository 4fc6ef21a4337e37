//! TLS for ZooKeeper's clients, with Java's key stores.
//!
//! The crate `tls` verifies certificates and reads changed files again. This module converts key stores to PEM for
//! it, in memory, and makes the handshake. Start reading at [`Tls`].

mod accept;
mod formats;
mod java_store;
mod names;
mod options;
mod store;

pub(crate) use accept::TlsClient;
pub use accept::{Tls, follow_files};
pub use names::names_host;
pub use options::{ClientAuth, TlsOptions};
pub use store::{KeyStore, StoreFormat};

//! TLS for ZooKeeper's clients, with Java's key stores.
//!
//! The crate `tls` verifies certificates and reads changed files again. This module converts key stores to PEM for
//! it, in memory, and makes the handshake. Start reading at [`Tls`].
//!
//! The content of a store decides whether it is PEM, PKCS #12 or JKS. A key in PEM may be encrypted as PKCS #8, with AES or
//! `PBE-SHA1-3DES`. Of several keys, the server takes the first by alias whose certificate has not expired. If changed files
//! can't be used, the previous certificates stay, and the log says why.
//!
//! The handshake names the trusted authorities. Java's client then chooses a certificate from one of them, or sends none. With
//! `ssl.clientAuth=want`, a client may have no certificate, but an untrusted one is refused.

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

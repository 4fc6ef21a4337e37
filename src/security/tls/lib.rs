//! Certificates from files, and TLS with them as Consul's options describe it.
//!
//! [`Settings`] name the files. [`Credentials`] has their content, reads them again when they change, and
//! makes the configurations of rustls for each new connection. Start reading there.
//!
//! | module | what it does |
//! |---|---|
//! | `settings`, `files`, `ec_key` | the options of one protocol; reading certificates and keys |
//! | `credentials` | the certificates in use, their reload, and warnings before they expire |
//! | `trust`, `admission`, `client` | whether a peer's certificate counts; the settings of a client |
//! | `ecdsa` | the curve and the hash that ring lacks |
//! | `protocol` | what differs between protocols, such as the formats of their files |
//! | `signature` | proves a certificate outside of a handshake |
//! | `explain` | the cause of a failed handshake in plain words, and its rate-limited log |
//! | `issue` | new authorities and certificates, for `portolan tls` |
//!
//! The certificates that a secure cluster issues to its hosts are in the crate `access`.

mod admission;
mod client;
mod credentials;
mod ec_key;
mod ecdsa;
mod explain;
mod files;
pub mod issue;
mod protocol;
mod settings;
mod signature;
mod trust;

pub use admission::common_name;
pub use client::{Expect, client_config};
pub use credentials::{Credentials, Prepared};
pub use explain::{Peer, explain};
pub use files::{TlsError, labelled_pem, pem};
pub use protocol::{FileRole, Protocol};
pub use settings::{CipherSuites, Settings, Version};
pub use signature::Signature;
pub use trust::{has_expired, is_valid_for};

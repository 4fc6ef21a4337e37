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
//!
//! # Compatibility
//!
//! - If several options set the same thing, `tls.https` and `tls.internal_rpc` win. Then come `verify_incoming_https` and
//!   `verify_incoming_rpc`, then `tls.defaults`, and last Consul's other older keys.
//! - An unsupported `tls_min_version`, an unsupported cipher suite, and an expired certificate in `ca_file` cause only a warning.
//! - A certificate with a short lifetime causes its warning in the last fifth of that time, instead of 30 days before it expires.
//! - A client without a certificate gets the alert `certificate required`, as from later versions of Consul. Consul 1.8 sends `bad
//!   certificate`.
//! - In a cluster that is not secure, an agent with an HTTPS port but no `cert_file` starts, logs an error, and refuses each handshake.
//! - The HTTPS port can't be a Unix socket. Over HTTP/2, quotes and angle brackets in a URL must be percent-encoded.
//! - If the command line is given a CA, it trusts only that one. Otherwise it trusts the public CAs.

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
pub use settings::{CipherSuites, Settings, UnknownSuite, Version};
pub use signature::Signature;
pub use trust::{has_expired, is_valid_for};

//! Encryption of gossip packets and TCP connections with the keys that a cluster shares.
//!
//! Consul's option `encrypt` gives each agent a key. The same key protects gossip and the peer
//! protocol. Start reading at [`Keyring`], which holds the keys, encrypts packets, and changes keys
//! in a running cluster. [`Streams`] encrypts connections. In names, "seal" means encrypt and
//! "unseal" means decrypt.
//!
//! - A packet is encrypted with AES-256-GCM and a random nonce.
//! - A connection begins with a Noise handshake (`NNpsk0`), followed by encrypted records of at
//!   most 64 KiB. Any peer that has a key of the keyring can connect. Each connection has its own
//!   secrets, so recorded traffic can't be decrypted with a key that is stolen later.
//! - Packets and connections begin with a short id of the key. The receiver uses the id to choose
//!   the right key, and to distinguish a wrong key from damaged data.
//!
//! The keys have Consul's format, so that a cluster can keep them when it migrates. The encrypted
//! data have a different format, because Portolan agents never exchange them with Consul agents.
//!
//! This module doesn't interpret the data that it encrypts, and never writes a key to a log or an
//! error.
//!
//! A shared key doesn't prove *which* agent connects. So the hosts of a secure cluster reach the servers
//! with TLS (the crate `access`), and use this module for gossip and until they have a certificate.

mod error;
mod file;
#[cfg(feature = "fuzz")]
pub mod fuzz;
mod key;
mod keyring;
mod packet;
mod primitives;
mod records;
mod refusal_log;
mod streams;

pub use error::{KeyringError, UnsealError};
pub use keyring::{Keyring, Verify};
pub use refusal_log::RefusalLog;
pub use streams::Streams;
pub use support::transport::{Halves, ReadHalf, WriteHalf};

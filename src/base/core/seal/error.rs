//! The errors of this module. If Serf has the same error about a key, this module uses Serf's text.

use std::path::PathBuf;

use crate::limits::SEAL_KEYS_MAX;

/// Why a keyring can't be loaded or changed. No error text contains a key.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum KeyringError {
    /// Encryption is off, so there is no keyring.
    #[error("No keyring to modify (encryption not enabled)")]
    Off,
    /// The key is not valid base64. The number is the position of the invalid byte.
    #[error("illegal base64 data at input byte {0}")]
    Base64(usize),
    /// The key has the wrong length.
    #[error("key size must be 16, 24 or 32 bytes")]
    Size,
    /// The key that should become the primary one is not in the keyring.
    #[error("requested key is not in the keyring")]
    Absent,
    /// The primary key can't be removed.
    #[error("removing the primary key is not allowed")]
    Primary,
    /// The keyring already has the maximum number of keys.
    #[error("the keyring already has {SEAL_KEYS_MAX} keys, which is the limit; remove one first")]
    Full,
    /// The keyring file has no keys.
    #[error("no keys present in keyring: {}", .0.display())]
    Empty(PathBuf),
    /// The keyring file can't be read or written, or is not a list of keys.
    #[error("keyring {path}: {1}", path = .0.display())]
    File(PathBuf, String),
}

/// Why a received packet or a connection is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub enum UnsealError {
    /// The data are encrypted with a key that is not in the keyring.
    #[error("it is encrypted with a key that is not in this keyring")]
    WrongKey,
    /// The data are not encrypted, but this agent requires encryption.
    #[error("it is plain text, and this agent has an encryption key")]
    Plain,
    /// The data are encrypted, but this agent has no encryption key.
    #[error("it is encrypted, and this agent has no encryption key")]
    NoKey,
    /// The data are encrypted in the format of another version of Portolan.
    #[error("it is encrypted in format {0}, but this version supports only format 1")]
    Version(u8),
    /// The data are incomplete, or were changed after they were encrypted.
    #[error("it was damaged or changed in transit")]
    Damaged,
    /// The peer closed the connection during the handshake. It probably has another key or none.
    #[error(
        "the peer closed the connection during the handshake: it shuts down or has another \
         encryption key or none (option encrypt)"
    )]
    Ended,
}

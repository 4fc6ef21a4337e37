//! An entry of the key-value store.

use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::ids::{Index, SessionId};

/// Keys with this prefix belong to the program itself, such as those of its networks. Clients can
/// neither read nor write them, and an empty prefix leaves them out.
pub const RESERVED_PREFIX: &str = "\0";

/// One key with its value. Source: Consul HTTP API, "KV Store".
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KvEntry {
    /// The key as the client wrote it, of at most [`crate::limits::KEY_BYTES_MAX`] bytes. The
    /// store's tables share this text.
    pub key: Arc<str>,
    /// The value, which may be empty.
    pub value: Bytes,
    /// A number that the client stores with the key.
    pub flags: u64,
    /// The session that holds the lock. `None` if the key is not locked.
    pub session: Option<SessionId>,
    /// How many times the lock was acquired. Locking the key again with the same session does not
    /// count.
    pub lock_index: u64,
    /// The index of the command that created the key.
    pub create: Index,
    /// The index of the command that last changed it.
    pub modify: Index,
}

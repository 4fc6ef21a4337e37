//! An entry of the key-value store.

use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::ids::{Index, SessionId};

/// Keys with this prefix belong to the program itself, such as those of its networks. Clients can
/// neither read nor write them, and an empty prefix leaves them out.
pub const RESERVED_PREFIX: &str = "\0";
/// The reserved keys with the authority of a secure cluster and the identities of its hosts. They never
/// leave the servers, except in the backup of an administrator.
pub const ACCESS_PREFIX: &str = "\0access/";
/// The reserved keys of the scheduler. They have secrets and start containers, so in every cluster only
/// an administrator's backup has them.
pub const SCHEDULER_PREFIX: &str = "\0sched/";
/// The reserved keys with tokens, policies and roles. They leave the servers only in the backup of an
/// administrator, or of a token that may manage them.
pub const ACL_PREFIX: &str = "\0acl/";
/// The reserved keys with the links to other datacenters, and the key for them. They never leave the servers,
/// except in the backup of an administrator.
pub const DATACENTERS_PREFIX: &str = "\0datacenters/";

/// The key that says how far the traffic of containers is encrypted.
pub const TRAFFIC_KEY: &str = "\0traffic/stage";
/// The key that makes a cluster secure.
pub const AUTHORITY_KEY: &str = "\0access/cluster";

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

impl KvEntry {
    /// This entry's part of the checksum in [`Answer::KvChanges`](super::Answer::KvChanges): FNV-1a of
    /// its key, its version and the length of its value. Agents and servers must compute the same.
    pub fn checksum(&self) -> u64 {
        let parts = self.key.bytes().map(u64::from).chain([self.modify.0, self.value.len() as u64]);
        parts.fold(0xcbf2_9ce4_8422_2325, |sum, part| (sum ^ part).wrapping_mul(0x0100_0000_01b3))
    }
}

//! The commands: every write that the store supports.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::autopilot::Autopilot;
use super::backup::Backup;
use super::catalog::{Check, CheckStatus, Node, Service};
use super::coordinate::NodeCoordinate;
use super::ids::{ClusterTime, Index, SessionId};
use super::prepared::{PreparedId, PreparedQuery};
use super::session::SessionSpec;
use super::space::{Space, SpaceOperation};
use super::txn::TxnOp;

/// The number of commands that this program can read. Each server announces it in the tag
/// [`COMMANDS_TAG`](super::COMMANDS_TAG), which servers of version 1 compare with their own number.
pub const COMMANDS: usize = 21;

/// A write, as the protocol modules build it.
///
/// The order of the variants is part of the format of the log: a new command is added at the end,
/// [`COMMANDS`] counts it, and [`Command::needs`] names its feature.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// Changes nothing itself. Only the cluster time and the renewals in its [`Envelope`] are
    /// applied.
    Tick,
    /// One operation on a key. `Reply::Flag` says whether the operation took effect.
    Kv(KvOp),
    /// Operations that take effect together or not at all. Returns `Reply::Txn`.
    Txn(Vec<TxnOp>),
    /// Creates a session. Returns `Reply::Session` or a refusal.
    SessionCreate(SessionSpec),
    /// Ends a session. Returns `Reply::Done`, even if the session does not exist.
    SessionDestroy(SessionId),
    /// Ends a session if its deadline is past and it was not renewed since the command was
    /// proposed. Always returns `Reply::Done`.
    SessionExpire {
        /// The session.
        id: SessionId,
        /// The session's [`sequence`](super::Session::sequence) when the command was proposed.
        sequence: u64,
    },
    /// Registers a node, optionally with a service and checks. Idempotent. Returns `Reply::Done` or
    /// a refusal.
    Register(Box<Registration>),
    /// Removes a node, a service or a check. Always returns `Reply::Done`.
    Deregister(Deregistration),
    /// Sets the status of registered checks. Unknown checks are ignored.
    CheckUpdate(Vec<CheckUpdate>),
    /// Removes the tombstones of all keys that were deleted at this index or a lower one.
    TombstoneReap(Index),
    /// Replaces everything with the content of a backup. The restored records keep their indexes.
    /// The store's index rises above the highest of these indexes and above its own previous value.
    Restore(Box<Backup>),
    /// Stores a part of a backup that is too large for one command. `Reply::Flag` is false, and
    /// nothing is stored, if this is not the next part. Part 0 discards all parts that were stored
    /// before.
    RestorePart {
        /// Identifies the backup: all its parts share this random number.
        id: u64,
        /// The number of this part, from 0.
        part: u32,
        /// The records of this part. All parts together are the backup.
        records: Box<Backup>,
    },
    /// Restores the stored parts, like [`Command::Restore`]. `Reply::Flag` is false, and nothing
    /// happens, if a part is missing.
    RestoreParts {
        /// The number that the parts share.
        id: u64,
        /// The number of parts.
        parts: u32,
    },
    /// Creates a prepared query. The `create` and `modify` in it are ignored. Returns `Reply::Done`
    /// or a refusal.
    PreparedCreate(Box<PreparedQuery>),
    /// Replaces the prepared query that has this id. Returns `Reply::Done` or a refusal.
    PreparedUpdate(Box<PreparedQuery>),
    /// Removes a prepared query. Returns `Reply::Done`, or a refusal if the query does not exist.
    PreparedDelete(PreparedId),
    /// Stores the current coordinates of nodes. Coordinates of unregistered nodes are ignored.
    CoordinateUpdate(Vec<NodeCoordinate>),
    /// Replaces autopilot's settings. The `create` and `modify` in them are ignored. `Reply::Flag`
    /// is false, and nothing changes, if `index` is given and differs from the `modify` index of
    /// the stored settings.
    Autopilot {
        /// The settings.
        settings: Box<Autopilot>,
        /// The index that the caller expects, or 0 if it expects that no settings are stored.
        index: Option<Index>,
    },
    /// Stores the id of the cluster. If the cluster has an id, it keeps it. No index changes.
    /// Always returns `Reply::Done`.
    ClusterId(Uuid),
    /// Like [`Command::RestoreParts`], but also replaces the reserved keys of a secure cluster, which
    /// the other restores keep. Its identities stay unless the backup has an authority.
    RestoreAll {
        /// The number that the parts share.
        id: u64,
        /// The number of parts.
        parts: u32,
    },
    /// Changes the keyspace of another protocol, and no index. Returns `Reply::Space`. Only a server
    /// itself may write this.
    Space {
        /// The keyspace.
        space: Space,
        /// The version that its machine needs to apply the operation.
        version: u8,
        /// What to do.
        operation: SpaceOperation,
    },
}

impl Command {
    /// The keyspace and the version of an encoded [`Command::Space`], also if its operation is of a later
    /// release. `None` for other commands.
    pub fn space_of(encoded: &[u8]) -> Option<(Space, u8)> {
        const VARIANT: u8 = 20;
        match *encoded {
            [_, VARIANT, space, version, ..] => Some((Space(space), version)),
            _ => None,
        }
    }
}

/// One operation on a key: a write, a read or a condition.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct KvOp {
    /// The key. For an operation on many keys, their common prefix.
    pub key: String,
    /// What to do.
    pub verb: KvVerb,
}

/// What to do with a key. Source: Consul HTTP API, "KV Store" and "Transactions".
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum KvVerb {
    /// Writes the value.
    Set {
        /// The value.
        value: Bytes,
        /// A number that the client stores with the key.
        flags: u64,
    },
    /// Writes the value if the key's `modify` index equals `index`. Index 0 means that the key must
    /// not exist.
    Cas {
        /// The value.
        value: Bytes,
        /// A number that the client stores with the key.
        flags: u64,
        /// The index that the client expects.
        index: Index,
    },
    /// If the lock is free or this session holds it already, acquires the lock and writes the
    /// value. Otherwise nothing changes.
    Lock {
        /// The value.
        value: Bytes,
        /// A number that the client stores with the key.
        flags: u64,
        /// The session that acquires the lock.
        session: SessionId,
    },
    /// If this session holds the lock, releases the lock and writes the value. Otherwise nothing
    /// changes.
    Unlock {
        /// The value.
        value: Bytes,
        /// A number that the client stores with the key.
        flags: u64,
        /// The session that releases the lock.
        session: SessionId,
    },
    /// Deletes the key. Succeeds even if the key does not exist.
    Delete,
    /// Deletes the key if its `modify` index equals `index`. Succeeds even if the key does not
    /// exist.
    DeleteCas {
        /// The index that the client expects.
        index: Index,
    },
    /// Deletes every key with this prefix.
    DeleteTree,
    /// In transactions only: reads the key. Refused if the key does not exist.
    Get,
    /// In transactions only: reads the key. If the key does not exist, returns an empty entry with
    /// index 0.
    GetOrEmpty,
    /// In transactions only: reads every key with this prefix.
    GetTree,
    /// In transactions only: refused unless the key's `modify` index equals `index`.
    CheckIndex {
        /// The expected index.
        index: Index,
    },
    /// In transactions only: refused unless this session holds the key's lock.
    CheckSession {
        /// The session as the client spelled it. Empty if the key must exist and be unlocked.
        session: String,
    },
    /// In transactions only: refused if the key exists.
    CheckNotExists,
}

/// A node, optionally with a service instance and checks. Source: Consul HTTP API, "Register
/// Entity".
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Registration {
    /// The node. Its `create` and `modify` are ignored.
    pub node: Node,
    /// Whether to leave the node unchanged if it exists already.
    pub skip_node_update: bool,
    /// The instance. Its `node` is ignored.
    pub service: Option<Service>,
    /// The checks. If the `node` of a check is empty, the check belongs to the node of this
    /// registration.
    pub checks: Vec<Check>,
}

/// Removes the service instance if `service` is set, else the check if `check` is set, else the
/// node. Source: behaviour of Consul 1.8.7.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Deregistration {
    /// The node.
    pub node: String,
    /// The instance's id.
    pub service: Option<String>,
    /// The check's id.
    pub check: Option<String>,
}

/// A new status of a check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckUpdate {
    /// The node.
    pub node: String,
    /// The check's id.
    pub check: String,
    /// Its new status.
    pub status: CheckStatus,
    /// Its output. If only the output changes, no index changes.
    pub output: String,
}

/// A renewal of a session. The session then expires at `at` plus `SESSION_TTL_FACTOR` times its
/// TTL.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Renewal {
    /// The session.
    pub id: SessionId,
    /// When the leader received the renewal.
    pub at: ClusterTime,
}

/// A command with the data that the leader adds when it proposes the command. With `&[u8]` as `C`,
/// decoding borrows the command's bytes instead of copying them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Envelope<C = Bytes> {
    /// Cluster time. The store ignores a time that is earlier than its own cluster time.
    pub at: ClusterTime,
    /// Renewals of sessions that no earlier command contained.
    pub renewals: Vec<Renewal>,
    /// The command, encoded by [`crate::codec::encode`]. The leader does not decode the command.
    pub command: C,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec;

    #[test]
    fn the_last_command_is_counted() {
        let (space, operation) = (Space::ETCD_V2, SpaceOperation::Discard { id: 0 });
        let bytes = codec::encode(&Command::Space { space, version: 255, operation });
        assert_eq!(Command::space_of(&bytes), Some((space, 255)));
        assert_eq!(
            usize::from(bytes[1]) + 1,
            COMMANDS,
            "the number of the variant follows the version"
        );
    }
}

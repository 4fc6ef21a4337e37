//! The commands for the keyspaces of other protocols. [`crate::space`] explains them.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// The number of a keyspace. It is also the first byte of its rows in the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Space(pub u8);

impl Space {
    /// The keys, leases and users of etcd's v3 API.
    pub const ETCD: Self = Self(1);
    /// The tree of etcd's v2 API.
    pub const ETCD_V2: Self = Self(2);
    /// The nodes and sessions of ZooKeeper.
    pub const ZOOKEEPER: Self = Self(3);
}

/// The name of a row and its value.
pub type SpaceRow = (Bytes, Bytes);

/// What to do with a keyspace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SpaceOperation {
    /// An operation that the keyspace's machine defines.
    Apply(Bytes),
    /// Loads the next rows of a backup beside the present state. Part 0 discards earlier parts.
    Stage {
        /// A random number that all parts of the backup share.
        id: u64,
        /// The number of this part, from 0.
        part: u32,
        /// Rows in the order of their names.
        rows: Vec<SpaceRow>,
    },
    /// Puts the loaded backup in the place of the present state.
    Restore {
        /// The number that the parts share.
        id: u64,
        /// The number of parts.
        parts: u32,
        /// Whether the present state may have data.
        overwrite: bool,
    },
    /// Drops the parts of a backup that was never completed.
    Discard {
        /// The number that the parts share.
        id: u64,
    },
}

/// Why a backup doesn't replace a keyspace. The keyspace is unchanged.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
#[non_exhaustive]
pub enum SpaceRefusal {
    /// Parts are missing.
    #[error("another restore has begun, or this one took too long")]
    Interrupted,
    /// The machine can't load a row.
    #[error("the backup is damaged: {0}")]
    Damaged(String),
    /// The restore would drop data.
    #[error("the keyspace has data already")]
    HasData,
}

/// The reply to a [`SpaceOperation`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SpaceReply {
    /// The number of commands that have changed the keyspace, including this one.
    pub changes: u64,
    /// The machine's reply. It is empty for the steps of a restore, and only those can be refused.
    pub outcome: Result<Bytes, SpaceRefusal>,
}

//! What a node has besides its data.

use serde::{Deserialize, Serialize};

/// The versions and times of a node. A zxid is the number of a write.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stat {
    /// The write that created the node.
    pub czxid: i64,
    /// The last write of its data.
    pub mzxid: i64,
    /// When it was created, in milliseconds since 1970.
    pub ctime: i64,
    /// When its data was last written.
    pub mtime: i64,
    /// How often its data was replaced.
    pub version: i32,
    /// How often a child was created or deleted.
    pub cversion: i32,
    /// How often its ACL was replaced.
    pub aversion: i32,
    /// The session of an ephemeral node, or 0.
    pub ephemeral_owner: i64,
    /// The size of its data.
    pub data_length: i32,
    /// The number of its children.
    pub num_children: i32,
    /// The last write that created or deleted a child.
    pub pzxid: i64,
}

/// An identity of a client, or a pattern for identities in an ACL.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Id {
    /// The kind of identity, such as `digest` or `ip`.
    pub scheme: String,
    /// The identity in the scheme's notation.
    pub id: String,
}

impl Id {
    /// The identity `scheme:id`.
    pub fn new(scheme: impl Into<String>, id: impl Into<String>) -> Self {
        Self { scheme: scheme.into(), id: id.into() }
    }

    /// `world:anyone`, which matches every client.
    pub fn anyone() -> Self {
        Self::new("world", "anyone")
    }
}

/// One entry of a node's access control list.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Acl {
    /// The sum of the permissions.
    pub perms: i32,
    /// The clients that have them.
    pub id: Id,
}

impl Acl {
    /// The permission to read the data and to list the children.
    pub const READ: i32 = 1;
    /// The permission to replace the data.
    pub const WRITE: i32 = 2;
    /// The permission to create children.
    pub const CREATE: i32 = 4;
    /// The permission to delete children.
    pub const DELETE: i32 = 8;
    /// The permission to replace the ACL.
    pub const ADMIN: i32 = 16;
    /// All permissions.
    pub const ALL: i32 = 31;

    /// The list that permits everything to every client.
    pub fn open() -> Vec<Self> {
        vec![Self { perms: Self::ALL, id: Id::anyone() }]
    }
}

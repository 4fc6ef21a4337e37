//! The requests of clients. Paths, flags and ACLs are as the client has sent them, and not yet validated.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::{Acl, OpCode};

/// The meaning of a creation's flags.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CreateMode {
    /// The node stays until it is deleted.
    Persistent = 0,
    /// The node ends with its session.
    Ephemeral = 1,
    /// A persistent node whose name gets a number.
    PersistentSequential = 2,
    /// An ephemeral node whose name gets a number.
    EphemeralSequential = 3,
    /// The node ends after its last child.
    Container = 4,
    /// The node ends when it has no children and wasn't written for some time.
    Ttl = 5,
    /// A TTL node whose name gets a number.
    TtlSequential = 6,
}

impl CreateMode {
    /// The mode with these flags, if they are valid.
    pub fn from_flags(flags: i32) -> Option<Self> {
        use CreateMode::{
            Container, Ephemeral, EphemeralSequential, Persistent, PersistentSequential, Ttl,
            TtlSequential,
        };
        let modes = [
            Persistent,
            Ephemeral,
            PersistentSequential,
            EphemeralSequential,
            Container,
            Ttl,
            TtlSequential,
        ];
        modes.into_iter().find(|mode| *mode as i32 == flags)
    }

    /// Whether the node's name gets a number.
    pub fn is_sequential(self) -> bool {
        matches!(self, Self::PersistentSequential | Self::EphemeralSequential | Self::TtlSequential)
    }

    /// Whether the node ends with its session.
    pub fn is_ephemeral(self) -> bool {
        matches!(self, Self::Ephemeral | Self::EphemeralSequential)
    }

    /// Whether the node has a time to live.
    pub fn is_ttl(self) -> bool {
        matches!(self, Self::Ttl | Self::TtlSequential)
    }
}

/// Which of the four operations creates a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CreateKind {
    /// `create`, the only one whose reply has no `Stat`.
    Plain,
    /// `create2`.
    WithStat,
    /// `createContainer`.
    Container,
    /// `createTTL`, with the time to live in milliseconds.
    Ttl(i64),
}

/// The creation of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Create {
    /// The path, without the number of a sequential node.
    pub path: String,
    /// The data, or null.
    pub data: Option<Bytes>,
    /// The access control list.
    pub acl: Vec<Acl>,
    /// The number of a [`CreateMode`].
    pub flags: i32,
    /// The operation that the client has used.
    pub kind: CreateKind,
}

impl Create {
    /// A `create` of a node that is open to every client.
    pub fn new(path: &str, data: &[u8], mode: CreateMode) -> Self {
        let kind =
            if mode == CreateMode::Container { CreateKind::Container } else { CreateKind::Plain };
        Self {
            path: path.to_owned(),
            data: Some(Bytes::copy_from_slice(data)),
            acl: Acl::open(),
            flags: mode as i32,
            kind,
        }
    }
}

/// A write. The version -1 matches every version. The log stores variants and fields by position.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the fields are those of ZooKeeper's protocol")]
pub enum Op {
    /// Creates a node.
    Create(Create),
    /// Deletes a node without children.
    Delete { path: String, version: i32 },
    /// Replaces a node's data.
    SetData { path: String, data: Option<Bytes>, version: i32 },
    /// Fails if the node has another version.
    Check { path: String, version: i32 },
    /// Replaces a node's ACL. It is never part of a `multi`.
    SetAcl { path: String, acl: Vec<Acl>, version: i32 },
}

impl Op {
    /// The path of the node.
    pub fn path(&self) -> &str {
        match self {
            Self::Create(Create { path, .. })
            | Self::Delete { path, .. }
            | Self::SetData { path, .. }
            | Self::Check { path, .. }
            | Self::SetAcl { path, .. } => path,
        }
    }

    /// The type in the protocol.
    pub fn opcode(&self) -> OpCode {
        match self {
            Self::Create(create) => match create.kind {
                CreateKind::Plain => OpCode::Create,
                CreateKind::WithStat => OpCode::Create2,
                CreateKind::Container => OpCode::CreateContainer,
                CreateKind::Ttl(_) => OpCode::CreateTtl,
            },
            Self::Delete { .. } => OpCode::Delete,
            Self::SetData { .. } => OpCode::SetData,
            Self::Check { .. } => OpCode::Check,
            Self::SetAcl { .. } => OpCode::SetAcl,
        }
    }
}

/// The watches that a client sets again on a new connection, by their paths.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SetWatches {
    /// The newest write that the client has seen.
    pub relative_zxid: i64,
    /// The watches of nodes that existed.
    pub data: Vec<String>,
    /// The watches of nodes that didn't exist.
    pub exist: Vec<String>,
    /// The watches of children.
    pub child: Vec<String>,
    /// The persistent watches of one node.
    pub persistent: Vec<String>,
    /// The persistent watches of a node and its descendants.
    pub recursive: Vec<String>,
}

/// A client's request. It may hold a password, so it doesn't belong in a log.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the fields are those of ZooKeeper's protocol")]
pub enum Request {
    /// One write.
    Write(Op),
    /// Several writes, of which all or none happen.
    Multi(Vec<Op>),
    /// Several of `GetData` and `GetChildren`. They set no watches.
    MultiRead(Vec<Request>),
    /// Reads a node's `Stat`. The watch is also set if the node doesn't exist.
    Exists { path: String, watch: bool },
    /// Reads a node's data.
    GetData { path: String, watch: bool },
    /// Lists a node's children.
    GetChildren { path: String, watch: bool },
    /// Lists a node's children, with its `Stat`.
    GetChildren2 { path: String, watch: bool },
    /// Reads a node's ACL.
    GetAcl { path: String },
    /// Counts a node's descendants.
    GetAllChildrenNumber { path: String },
    /// Lists the session's ephemeral nodes.
    GetEphemerals { prefix: String },
    /// Catches up with the leader.
    Sync { path: String },
    /// Sets a persistent watch. The mode is 0 for one node, and 1 for its descendants too.
    AddWatch { path: String, mode: i32 },
    /// Asks whether a watch is set. The kind is 1 for children, 2 for data, and 3 for any.
    CheckWatches { path: String, kind: i32 },
    /// Removes the watches of such a kind.
    RemoveWatches { path: String, kind: i32 },
    /// `setWatches` or `setWatches2`.
    SetWatches(Box<SetWatches>),
    /// Adds credentials to the connection.
    Auth { scheme: String, auth: Bytes },
    /// One step of SASL.
    Sasl { token: Bytes },
    /// Lists the connection's identities.
    WhoAmI,
    /// Changes the servers of the ensemble.
    Reconfig { joining: String, leaving: String, members: String, config_id: i64 },
    /// Keeps the session alive.
    Ping,
    /// Ends the session.
    CloseSession,
    /// A type that no client of ZooKeeper 3.8 sends.
    Unknown(i32),
}

impl Request {
    /// The type in the protocol, unless it is unknown.
    pub fn opcode(&self) -> Option<OpCode> {
        OpCode::from_code(self.code())
    }

    pub(crate) fn code(&self) -> i32 {
        let opcode = match self {
            Self::Write(op) => op.opcode(),
            Self::Multi(_) => OpCode::Multi,
            Self::MultiRead(_) => OpCode::MultiRead,
            Self::Exists { .. } => OpCode::Exists,
            Self::GetData { .. } => OpCode::GetData,
            Self::GetChildren { .. } => OpCode::GetChildren,
            Self::GetChildren2 { .. } => OpCode::GetChildren2,
            Self::GetAcl { .. } => OpCode::GetAcl,
            Self::GetAllChildrenNumber { .. } => OpCode::GetAllChildrenNumber,
            Self::GetEphemerals { .. } => OpCode::GetEphemerals,
            Self::Sync { .. } => OpCode::Sync,
            Self::AddWatch { .. } => OpCode::AddWatch,
            Self::CheckWatches { .. } => OpCode::CheckWatches,
            Self::RemoveWatches { .. } => OpCode::RemoveWatches,
            Self::SetWatches(watches)
                if watches.persistent.is_empty() && watches.recursive.is_empty() =>
            {
                OpCode::SetWatches
            }
            Self::SetWatches(_) => OpCode::SetWatches2,
            Self::Auth { .. } => OpCode::Auth,
            Self::Sasl { .. } => OpCode::Sasl,
            Self::WhoAmI => OpCode::WhoAmI,
            Self::Reconfig { .. } => OpCode::Reconfig,
            Self::Ping => OpCode::Ping,
            Self::CloseSession => OpCode::CloseSession,
            Self::Unknown(code) => return *code,
        };
        opcode.code()
    }
}

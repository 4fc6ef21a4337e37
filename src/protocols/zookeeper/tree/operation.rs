//! The operations and their replies. They are encoded by position, so new variants go to the end.

use base::codec;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use zookeeper_proto::{ErrorCode, Id, Op, Stat};

use crate::acl;
use crate::limits::QUOTA_BYTES_DEFAULT;

/// The most that the numbers of a request or of a [`Written`] take when they are encoded, in bytes.
const HEADER_BYTES: usize = 24;
/// The same for a [`Stat`] with the counter of a sequential node.
const STAT_BYTES: usize = 96;

/// What the log carries.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Operation {
    /// Opens sessions, or gives them to new connections.
    Connect(Vec<Connect>),
    /// Starts the timeouts of these sessions again. A write doesn't.
    Touch(Vec<i64>),
    /// Applies the writes of several sessions. Each write has a zxid of its own.
    Write {
        /// The time for `ctime` and `mtime`, in milliseconds since 1970.
        time: i64,
        /// The settings of the server that sends the writes.
        policy: Policy,
        /// The writes of each session.
        batches: Vec<Batch>,
    },
    /// Ends these sessions, except those that were touched since the leader chose them.
    Expire(Vec<i64>),
    /// Deletes some of the containers and TTL nodes whose time has come, and frees old events.
    Sweep,
    /// Gives all sessions time to reconnect after an election or a pause.
    Resume,
}

impl Operation {
    /// The bytes for the log.
    pub fn encode(&self) -> Bytes {
        codec::to_bytes(self)
    }
}

/// The settings that affect writes. They travel in the log, because the options of the servers may differ.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Policy {
    /// The size of all nodes, beyond which the tree doesn't grow.
    pub quota_bytes: u64,
    /// Whether the hard limits below `/zookeeper/quota` refuse writes.
    pub enforce_quotas: bool,
    /// How long a container outlives its last child.
    pub container_delay_ms: u32,
}

impl Default for Policy {
    fn default() -> Self {
        // ZooKeeper looks for empty containers once a minute.
        Self { quota_bytes: QUOTA_BYTES_DEFAULT, enforce_quotas: false, container_delay_ms: 60_000 }
    }
}

/// The handshake of a connection.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub enum Connect {
    /// Opens a session.
    Open {
        /// Random bytes with which the client can attach later.
        password: [u8; 16],
        /// The negotiated timeout.
        timeout_ms: u32,
    },
    /// Takes a session from its earlier connection.
    Attach {
        /// The session.
        id: i64,
        /// The password with which it was opened.
        password: [u8; 16],
        /// The negotiated timeout, which replaces the earlier one.
        timeout_ms: u32,
    },
}

/// A session, and which of its connections is meant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionKey {
    /// The session.
    pub id: i64,
    /// Rises with each connection. Only the last one may write.
    pub epoch: u64,
}

/// Why a connection gets no session.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ConnectRefusal {
    /// The session doesn't exist, or the password is wrong.
    Expired,
    /// The tree has [`crate::limits::SESSIONS_MAX`] sessions.
    TooManySessions,
}

/// Consecutive writes of one connection.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Batch {
    /// The connection's session.
    pub session: SessionKey,
    /// The identities that the client has proven.
    pub ids: Vec<Id>,
    /// The writes, as the client has sent them.
    pub writes: Vec<Write>,
}

/// A request that changes the tree.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Write {
    /// One change.
    One(Op),
    /// All of these changes, or none.
    Multi(Vec<Op>),
    /// Ends the session and deletes its ephemeral nodes.
    Close,
}

impl Write {
    /// An upper bound for the encoded size of this write, and for that of its reply.
    pub fn weight(&self) -> usize {
        let length = |data: &Option<Bytes>| data.as_ref().map_or(0, Bytes::len);
        let sizes = self.changes().iter().map(|change| match change {
            Op::Create(create) => length(&create.data) + acl::size(&create.acl),
            Op::SetData { path, data, .. } => path.len() + length(data),
            Op::SetAcl { path, acl, .. } => path.len() + acl::size(acl),
            Op::Delete { path, .. } | Op::Check { path, .. } => path.len() + HEADER_BYTES,
        });
        self.reply_bytes() + sizes.sum::<usize>()
    }

    pub(crate) fn reply_bytes(&self) -> usize {
        let sizes = self.changes().iter().map(|change| match change {
            Op::Create(create) => create.path.len() + STAT_BYTES,
            Op::SetData { .. } | Op::SetAcl { .. } => STAT_BYTES,
            Op::Delete { .. } | Op::Check { .. } => 1,
        });
        HEADER_BYTES + sizes.sum::<usize>()
    }

    fn changes(&self) -> &[Op] {
        match self {
            Self::One(change) => std::slice::from_ref(change),
            Self::Multi(changes) => changes,
            Self::Close => &[],
        }
    }
}

/// The reply to an [`Operation`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reply {
    /// The operation has no result.
    Done,
    /// One result for each handshake.
    Connected(Vec<Result<SessionKey, ConnectRefusal>>),
    /// One list for each batch.
    Written(Vec<Vec<Written>>),
    /// The operation is malformed or too large. Nothing has changed.
    Invalid,
}

impl Reply {
    /// Returns `None` if the bytes are no reply.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        codec::decode(bytes).ok()
    }
}

/// The result of a [`Write`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Written {
    /// The tree's zxid after the write.
    pub zxid: i64,
    /// What the client gets.
    pub result: Result<Outcome, ErrorCode>,
}

/// What a write has done.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// It has deleted or checked a node, or closed the session.
    Done,
    /// It has created the node with this path.
    Created(String, Stat),
    /// It has set the data or the ACL.
    Stat(Stat),
    /// It has made all changes of a `multi`.
    Multi(Vec<Outcome>),
    /// It has made none of them.
    MultiFailed {
        /// The position of the first change that has failed.
        index: usize,
        /// Why that one has failed.
        error: ErrorCode,
    },
}

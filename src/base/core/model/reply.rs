//! The results of a write: a reply from the store, or the reason why the cluster could not process
//! the command.

use serde::{Deserialize, Serialize};

use super::ids::{Index, SessionId};
use super::prepared::PreparedId;
use super::space::SpaceReply;
use super::txn::{RecordKey, TxnError, TxnResult};

/// The store's reply to a command. It is the same on every replica.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reply {
    /// The command is done.
    Done,
    /// Whether the command took effect. False if a condition of the command was not met, for
    /// example if a compare-and-set expected another index, or if a lock was not free.
    Flag(bool),
    /// The id of the created session.
    Session(SessionId),
    /// The results of the operations in order, or the reasons why the transaction was rolled back.
    /// Deletions and some conditions have no result, and a read of a prefix has one result for each
    /// key.
    Txn(Result<Vec<TxnResult>, Vec<TxnError>>),
    /// The state does not allow the command.
    Refused(Refusal),
    /// The reply of a keyspace.
    Space(SpaceReply),
}

/// A reply with the store's index.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Written {
    /// The store's reply.
    pub reply: Reply,
    /// The store's index after the command.
    pub index: Index,
}

/// Why the state does not allow a command. A refusal is not an error but a regular reply, which is
/// the same on every replica. The protocol modules turn it into text.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Refusal {
    /// The session does not exist.
    NoSuchSession(SessionId),
    /// The session's node is not registered.
    SessionNodeMissing(String),
    /// The session names a check that is not registered.
    SessionCheckMissing(String),
    /// The session names a check that is critical.
    SessionCheckCritical(String),
    /// The registration has no node name.
    NodeNameMissing,
    /// The registration has no node address, and `skip_node_update` is not set.
    NodeAddressMissing,
    /// Another node has this name already, and its agent is alive.
    NodeNameReserved {
        /// The requested name.
        name: String,
        /// The id of the node that requests it.
        id: String,
        /// The id of the node that has the name.
        holder: String,
        /// That node's name and address, for the error message.
        holder_shown: String,
    },
    /// The check names a service instance that its node does not have.
    CheckServiceMissing {
        /// The service's id.
        service: String,
        /// The node.
        node: String,
    },
    /// The check names another node than its registration.
    NodeMissing(String),
    /// In transactions: the key does not exist.
    KeyMissing(String),
    /// In transactions: the operation checks the index of a key that does not exist.
    IndexGuardMissing(String),
    /// In transactions: the operation checks the lock holder of a key that does not exist.
    SessionGuardMissing(String),
    /// In transactions: the key exists.
    KeyExists(String),
    /// In transactions: the key to be written has another index than expected.
    SetStale(String),
    /// In transactions: the key to be deleted has another index than expected.
    DeleteStale(String),
    /// In transactions: another session holds the lock.
    LockHeld(String),
    /// In transactions: the lock cannot be acquired yet, because the lock delay of its last holder
    /// is not over.
    LockDelay(String),
    /// In transactions: the session that releases the lock does not hold it.
    LockNotHeld(String),
    /// In transactions: the key has another index than expected.
    IndexDiffers {
        /// The key.
        key: String,
        /// Its index.
        current: Index,
        /// The expected index.
        wanted: Index,
    },
    /// In transactions: another session than expected holds the key.
    SessionDiffers {
        /// The key.
        key: String,
        /// The session that holds it.
        current: Option<SessionId>,
        /// The expected session, as the client spelled it.
        wanted: String,
    },
    /// In transactions: the record to be read does not exist.
    RecordMissing(RecordKey),
    /// In transactions: the record to be written has another index than expected.
    RecordSetStale(RecordKey),
    /// In transactions: the record to be deleted does not exist or has another index than expected.
    RecordDeleteStale(RecordKey),
    /// In transactions: the instance or check names a node that is not registered.
    NodeUnregistered(String),
    /// In transactions: the check names an instance that its node does not have.
    ServiceUnregistered {
        /// The instance's id.
        service: String,
        /// The node.
        node: String,
    },
    /// In transactions: the operation is invalid in any state, for this reason.
    InvalidOperation(String),
    /// This version of the program cannot decode the command, because a newer version wrote it.
    UnknownCommand,
    /// There is no prepared query with this id.
    PreparedMissing(PreparedId),
    /// Another prepared query has the name.
    PreparedNameTaken(String),
    /// The name is the id of another prepared query.
    PreparedNameIsId(String),
    /// There is already a template that matches every name.
    PreparedCatchAllTaken,
}

/// Why the cluster could not process a request. It tells the caller whether a retry is safe.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum Unavailable {
    /// The command was surely not applied. A retry is safe.
    #[error("not applied: {0}")]
    NotApplied(String),
    /// There is no leader, and the command was surely not applied. A retry is safe.
    #[error("not applied: no cluster leader")]
    NoLeader,
    /// The command may have been applied. A retry is safe only if an index or a session guards it.
    #[error("outcome unknown: {0}")]
    Unknown(String),
    /// The server has reached its limit for requests of this kind, and the command was not applied.
    /// A retry is safe.
    #[error("not applied: too many {0}")]
    TooMany(String),
    /// This agent knows no server, and the command was surely not applied. A retry is safe, but
    /// fails until the agent finds a server.
    #[error("not applied: no server is known")]
    NoServers,
    /// The caller's token is unknown or lacks a right, and the command was not applied. Only a request with a
    /// credential gets this.
    #[error("{0}")]
    Denied(String),
    /// The request is for a datacenter that is not known here, and was not applied. The text is Consul's.
    #[error("No path to datacenter")]
    NoPath,
}

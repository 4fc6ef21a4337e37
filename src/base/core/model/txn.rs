//! Transactions: operations on keys and on the catalog that take effect together or not at all.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::catalog::{Check, Node, Service};
use super::command::KvOp;
use super::ids::Index;
use super::kv::KvEntry;
use super::reply::Refusal;

/// One operation of a transaction. Source: Consul HTTP API, "Transactions".
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum TxnOp {
    /// An operation on a key, or on all keys with a prefix.
    Kv(KvOp),
    /// An operation on a node. [`RecordVerb::Get`] finds the node by its id if one is given. All
    /// other verbs find the node by its name.
    Node {
        /// What to do.
        verb: RecordVerb,
        /// The node to write. Verbs that read or delete use only `name` and `id`.
        node: Box<Node>,
    },
    /// An operation on a service instance.
    Service {
        /// What to do.
        verb: RecordVerb,
        /// The instance to write. Verbs that read or delete use only `node` and `id`.
        service: Box<Service>,
    },
    /// An operation on a check.
    Check {
        /// What to do.
        verb: RecordVerb,
        /// The check to write. Verbs that read or delete use only `node` and `id`. The store fills
        /// in the name and the tags of its service.
        check: Box<Check>,
    },
    /// An invalid operation, which fails with this text in any state. It is part of the transaction
    /// so that the reply lists it together with all other operations that fail.
    InvalidOperation(String),
}

/// What to do with a node, a service instance or a check.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum RecordVerb {
    /// Registers the record. Nothing changes if an identical record is stored already.
    Set,
    /// Like [`RecordVerb::Set`], but only if the record's `modify` index equals this index. Index 0
    /// means that the record must not exist.
    Cas(Index),
    /// Reads the record. Refused if it does not exist.
    Get,
    /// Removes the record and all that belongs to it. Succeeds even if the record does not exist.
    Delete,
    /// Removes the record if its `modify` index equals this index. Refused if the index differs or
    /// the record does not exist.
    DeleteCas(Index),
}

/// Identifies a node, an instance or a check in a refusal, as the client spelled it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RecordKey {
    /// A node.
    Node(String),
    /// An instance.
    Service {
        /// Its node.
        node: String,
        /// Its id.
        id: String,
    },
    /// A check.
    Check {
        /// Its node.
        node: String,
        /// Its id.
        id: String,
    },
}

/// The result of one operation of a transaction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TxnResult {
    /// A key.
    Kv {
        /// The entry. Clients see its value only if `with_value` is true.
        entry: Arc<KvEntry>,
        /// Whether the operation was a read. Only the result of a read includes the value.
        with_value: bool,
    },
    /// The node after the operation.
    Node(Arc<Node>),
    /// The instance after the operation.
    Service(Arc<Service>),
    /// The check after the operation.
    Check(Arc<Check>),
}

/// Why an operation of a transaction failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TxnError {
    /// The operation's position in the transaction, from 0.
    pub op: usize,
    /// The reason.
    pub what: Refusal,
}

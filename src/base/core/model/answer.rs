//! The answers: what a query returns.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::autopilot::Autopilot;
use super::backup::Backup;
use super::catalog::{Check, Instance, Node, NodeServices};
use super::coordinate::NodeCoordinate;
use super::ids::Index;
use super::kv::KvEntry;
use super::prepared::{Execution, PreparedQuery, Unresolved};
use super::session::Session;
use super::txn::{TxnError, TxnResult};

/// The data that a query returns. Each variant of [`super::Query`] names the kind of its answer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Answer {
    /// Keys.
    Kv(Vec<Arc<KvEntry>>),
    /// Names of keys.
    Names(Vec<String>),
    /// Sessions.
    Sessions(Vec<Arc<Session>>),
    /// Nodes.
    Nodes(Vec<Arc<Node>>),
    /// The names of services, each with its tags in order.
    ServiceTags(BTreeMap<String, Vec<String>>),
    /// Instances.
    Instances(Vec<Instance>),
    /// A node with its instances, if it exists.
    NodeServices(Option<NodeServices>),
    /// Checks.
    Checks(Vec<Arc<Check>>),
    /// The results of a transaction that only read, or the reasons why it failed.
    Txn(Result<Vec<TxnResult>, Vec<TxnError>>),
    /// The whole store.
    Backup(Box<Backup>),
    /// Prepared queries.
    Prepared(Vec<Arc<PreparedQuery>>),
    /// A prepared query with its template filled in.
    Resolved(Result<Arc<PreparedQuery>, Unresolved>),
    /// The instances that a prepared query found.
    Executed(Result<Box<Execution>, Unresolved>),
    /// Coordinates of nodes.
    Coordinates(Vec<Arc<NodeCoordinate>>),
    /// Autopilot's settings, if a leader has stored any.
    Autopilot(Option<Arc<Autopilot>>),
    /// Changes of keys.
    KvChanges {
        /// The keys that were written.
        written: Vec<Arc<KvEntry>>,
        /// The keys that were deleted. `None` if the store can't tell, as after a restore: `written`
        /// has all keys then.
        deleted: Option<Vec<Arc<str>>>,
        /// The wrapping sum of [`KvEntry::checksum`] over all keys with the prefix. A caller whose copy has
        /// another sum has followed another history, as before the data folder was replaced by an older one.
        checksum: u64,
    },
}

/// An answer with the metadata that every protocol returns.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Read {
    /// The data.
    pub answer: Arc<Answer>,
    /// The index to pass as `after` in the next blocking read.
    pub index: Index,
    /// Whether this server knows a leader.
    pub known_leader: bool,
    /// How old the answer may be, which clients see as the time since the last contact with the
    /// leader. Zero for a linearizable read.
    pub last_contact: Duration,
}

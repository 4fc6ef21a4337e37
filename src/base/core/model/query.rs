//! The queries: every read that the store supports, and how fresh its answer must be.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::ids::{Index, SessionId};
use super::prepared::PreparedId;
use super::txn::TxnOp;

/// A read. Each variant names the kind of its answer. "Does not block" means that the query returns
/// at once, even with [`ReadOptions::after`].
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Query {
    /// One key. Returns `Answer::Kv` with at most one entry.
    Kv(String),
    /// Every key with this prefix, in order. Returns `Answer::Kv`.
    KvTree(String),
    /// The names of the keys with this prefix, each cut off after the first separator that follows
    /// the prefix. Returns `Answer::Names`.
    KvKeys {
        /// The prefix.
        prefix: String,
        /// The separator, or empty for whole names.
        separator: String,
    },
    /// One session. Returns `Answer::Sessions` with at most one session.
    Session(SessionId),
    /// The sessions of a node. Returns `Answer::Sessions`.
    NodeSessions(String),
    /// All sessions. Returns `Answer::Sessions`.
    Sessions,
    /// All nodes, ordered by name. Returns `Answer::Nodes`.
    Nodes,
    /// Every service with the tags of all its instances. Returns `Answer::ServiceTags`.
    Services,
    /// The instances of a service, **without** checks. Returns `Answer::Instances`.
    CatalogService(String),
    /// The instances of a service with their checks. Returns `Answer::Instances`.
    HealthService(String),
    /// A node, by name or id, with its instances. Returns `Answer::NodeServices`.
    NodeServices(String),
    /// The checks of a node. Returns `Answer::Checks`.
    NodeChecks(String),
    /// The checks of a service. Returns `Answer::Checks`.
    ServiceChecks(String),
    /// The checks with this status, or all checks for `any`. Returns `Answer::Checks`.
    ChecksInState(String),
    /// The nodes that have this address. Returns `Answer::Nodes`. Does not block.
    NodesByAddress(String),
    /// The instances that were registered with this address. Those that only use their node's
    /// address are not included. Returns `Answer::Instances`. Does not block.
    InstancesByAddress(String),
    /// The instances through which clients in the mesh reach a service, with their checks. These
    /// are the service's proxies, and its own instances that speak the mesh's protocol. Returns
    /// `Answer::Instances`. This query is slow: it scans all instances of the catalog.
    ConnectService(String),
    /// A transaction that only reads. Returns `Answer::Txn`. Does not block.
    Txn(Vec<TxnOp>),
    /// The whole store, for a backup; in a secure cluster only Consul's data. Returns `Answer::Backup`.
    /// Does not block.
    Backup,
    /// One prepared query. Returns `Answer::Prepared` with at most one query.
    Prepared(PreparedId),
    /// All prepared queries. Returns `Answer::Prepared`.
    AllPrepared,
    /// The prepared query that a name or an id resolves to, with its template filled in. Returns
    /// `Answer::Resolved`. Does not block.
    Resolve(String),
    /// Runs the prepared query that a name or an id resolves to. Returns `Answer::Executed`. Does
    /// not block.
    Execute {
        /// The name or id.
        name: String,
        /// Whether to return only mesh instances, even if the stored query allows other instances.
        connect: bool,
    },
    /// The coordinates of all nodes, ordered by node and segment. Returns `Answer::Coordinates`.
    Coordinates,
    /// The coordinates of a node. Returns `Answer::Coordinates`.
    NodeCoordinates(String),
    /// The coordinates of these nodes, to sort by distance. Returns `Answer::Coordinates`. Does not
    /// block.
    CoordinatesOf(Vec<String>),
    /// Autopilot's settings. Returns `Answer::Autopilot`. Does not block.
    Autopilot,
    /// What has changed among the keys with this prefix. Returns `Answer::KvChanges`, whose index is
    /// the `since` of the next query. Needs [`Feature::KvChanges`](super::Feature::KvChanges).
    KvChanges {
        /// The prefix.
        prefix: String,
        /// The index up to which the caller has all changes; 0 if it has nothing.
        since: Index,
    },
}

/// How fresh a read must be.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Consistency {
    /// Linearizable: the read sees every write that was acknowledged before the read began.
    #[default]
    Linearizable,
    /// The state of this server, however old it is.
    Stale,
    /// The state of this server if it is at most this old. Otherwise the read is linearizable.
    StaleWithin(Duration),
}

/// The parameters of a read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReadOptions {
    /// How fresh the answer must be.
    pub consistency: Consistency,
    /// Blocks until the answer's index is higher than this index. `None` or 0 does not block.
    pub after: Option<Index>,
    /// How long to block. The server limits this time and adds some jitter. `None` means the
    /// default time.
    pub wait: Option<Duration>,
}

impl ReadOptions {
    /// The same options for a read that returns at once.
    #[must_use]
    pub fn without_wait(self) -> Self {
        Self { after: None, wait: None, ..self }
    }
}

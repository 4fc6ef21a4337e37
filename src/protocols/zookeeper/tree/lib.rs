//! The state machine of ZooKeeper's tree: nodes, their ACLs and quotas, and sessions. It does no I/O.
//!
//! The store applies each [`Operation`] to the [`Tree`] of every server. Paths, rights and versions are checked
//! there, in ZooKeeper's order, so a request with two mistakes gets the same error. Watches belong to a connection
//! and are not replicated: a server derives them from the tree's recent [`Event`]s.
//!
//! Start with `operation`, then `writes`. Every change of a node goes through an `edit::Edit`, which can undo a
//! failed `multi`, and which writes each changed row once for the whole operation.
//!
//! Sessions, containers and TTL nodes end by cluster time, which stands still without a leader. After an
//! interruption the leader also proposes [`Operation::Resume`], because clients need time to connect again.

mod acl;
mod edit;
mod events;
mod import;
pub mod limits;
mod machine;
mod node;
mod nodes;
mod operation;
#[cfg(test)]
mod pins;
mod quota;
mod reads;
mod rows;
mod sessions;
#[cfg(test)]
mod tests;
mod tree;
mod writes;

pub use acl::may_read;
pub use events::{Event, EventKind, NodeChange};
pub use import::Builder;
pub use operation::{
    Batch, Connect, ConnectRefusal, Operation, Outcome, Policy, Reply, SessionKey, Write, Written,
};
pub use sessions::Session;
pub use tree::Tree;

//! The standalone servers: `portolan etcd` and `portolan zookeeper`.
//!
//! Each runs a replica and one protocol, without gossip, an agent or Consul's API. `member` has what they share.
#![expect(missing_docs, clippy::missing_errors_doc, reason = "this is no part of the library")]

pub mod etcd;
mod member;
pub mod zookeeper;

pub use member::{SnapshotError, save_etcd_snapshot, save_zookeeper_snapshot};

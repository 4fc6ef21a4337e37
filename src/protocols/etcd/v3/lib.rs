//! The state machine behind etcd's v3 API: keys with their history, leases, alarms, users and roles.
//!
//! A write never changes a value. It appends a [`Version`], which is one allocation and one row. So a reader
//! can stay at one [`Position`] of the history, and release the lock as often as it likes. A compaction only
//! raises the lowest revision that clients may ask for, and the leader then removes old versions in batches.
//!
//! Start with [`Keyspace`] and [`Operation`]. [`Row`] is the format on disk.

mod alarms;
pub mod auth;
mod compaction;
mod feed;
#[cfg(feature = "fuzz")]
pub mod fuzz;
mod hash;
mod history;
mod keyspace;
mod leases;
mod machine;
mod operation;
#[cfg(test)]
mod pins;
mod row;
#[cfg(test)]
mod tests;
mod txn;

pub use alarms::DEFAULT_QUOTA_BYTES;
pub use feed::{Change, Unread};
pub use hash::HistoryHash;
pub use history::{KeyRange, Position, Version, Versions};
pub use keyspace::Keyspace;
pub use leases::{LEASE_BYTES, Lease, TTL_MAX};
pub use operation::{Applied, Operation, Origin, Reply};
pub use row::{Row, State};
pub use txn::{Outcome, Query, Scan, Step, validate};

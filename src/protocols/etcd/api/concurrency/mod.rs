//! The Lock and Election services.
//!
//! Both are a `queue` of ordinary keys, `NAME/LEASE`, in which the oldest key holds the lock or leads. etcd's
//! client library builds the same queue by itself, so its users and those of these services exclude each
//! other. The server keeps no state of its own, and acts with the caller's rights.
//!
//! Differences from etcd:
//!
//! - If a server stops while `Lock` waits there, the key keeps its place until its lease ends. etcd does the same after a
//!   crash, but can remove the key when it shuts down cleanly.
//! - `Campaign` fails with `election: not leader` if the candidate's key was deleted while it waited. etcd reports that it
//!   leads.
//! - `Observe` reports an error, such as a missing permission. etcd ends the stream without a reason.

mod election;
mod lock;
mod queue;

pub(crate) use election::{campaign, leader, observe, proclaim, resign};
pub(crate) use lock::{lock, unlock};

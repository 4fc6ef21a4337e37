//! The Lock and Election services.
//!
//! Both are a `queue` of ordinary keys, `NAME/LEASE`, in which the oldest key holds the lock or leads. etcd's
//! client library builds the same queue by itself, so its users and those of these services exclude each
//! other. The server keeps no state of its own, and acts with the caller's rights.

mod election;
mod lock;
mod queue;

pub(crate) use election::{campaign, leader, observe, proclaim, resign};
pub(crate) use lock::{lock, unlock};

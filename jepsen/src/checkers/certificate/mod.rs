//! The main checker for key-value histories. The revisions in the responses are a certificate of
//! the order of operations, and this checker verifies that certificate.
//!
//! The writes, sorted by revision, form the log. Each response must match a replay of the log up to
//! some point, and real time bounds that point:
//!
//! - It is at or after the highest revision seen by any operation that completed before this one
//!   was invoked.
//! - It is before every write that was invoked after this one completed.
//!
//! This is linearizability (Herlihy & Wing, 1990), or strict serializability if there are
//! transactions and scans. The order is given, so no search is needed, and a million operations
//! take about a second.
//!
//! Values are unique, so a read reveals the revision of a write with an unknown outcome. If no read
//! returns its value, such a write may have taken effect at any time after its invocation, or
//! never.
//!
//! A stale read must return a state that existed before the read completed. That state may be
//! arbitrarily old.
//!
//! If a successful write reports no revision and no read returns it, the checker uses only the
//! write's real-time bounds. A finding still proves a violation, but a violation may be missed. The
//! `wgl` checker fills that gap.
//!
//! Sources: the response revisions of etcd's robustness tests; Jepsen's etcd 3.4.3 analysis; Adya's
//! and Elle's use of known version orders (2020).

mod bounds;
mod checker;
mod log;
mod span;
mod unplaced;

pub use checker::{Options, check};

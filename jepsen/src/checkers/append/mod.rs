//! Checks list-append transactions. Their dependencies form a graph, and a cycle is an anomaly.
//!
//! Every read of a key must be a prefix of the longest read, which gives the key's version order.
//! If appends report revisions, the revisions must have the same order. The graph has these edges:
//!
//! - `ww` leads from the writer of a version to the writer of the next one.
//! - `wr` leads from the writer of a version to its readers.
//! - `rw` leads from the readers of a version to the writer of the next one.
//! - A real-time edge leads from a completed transaction to those invoked later.
//!
//! The checker reports these anomalies:
//!
//! - G1a: a read contains an element whose append definitely failed.
//! - G1b: a read contains only some of the elements that one transaction appended to the key.
//! - G0 is a cycle of `ww` edges, G1c a cycle of `ww` and `wr` edges, and G2 a cycle of all three.
//!
//! A cycle that needs real-time edges gets a suffix: `G2-realtime` is a stale read or a lost
//! update. The version orders are known, so no search is needed, and time and memory are linear.
//!
//! Sources: Adya's thesis (1999); Kingsbury & Alvaro, Elle (2020).

mod cycles;
mod edges;
mod versions;

pub use edges::{Options, check};

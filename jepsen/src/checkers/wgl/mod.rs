//! An independent linearizability checker for key-value histories. It searches for a valid order
//! for each key and doesn't rely on revisions.
//!
//! The operations on a key must have an order that respects real time and in which each read
//! returns the last write. Keys are checked separately. For single-key operations this is exact
//! (locality: Herlihy & Wing, 1990). Transactions are split into their writes, so for them it is
//! only a necessary condition. Scans and stale reads are ignored.
//!
//! The search is Wing & Gong's (1993), with Lowe's (2017) cache of configurations that failed. Its
//! time is exponential in the number of concurrent operations. It therefore has a budget, and is
//! meant for short histories with few clients.

mod model;
mod search;

pub use model::{Options, check};

//! Ranges, puts, deletions and transactions.
//!
//! Every request yields an [`Outcome`]: the steps that it took, and a [`Scan`] for each list of keys that
//! it returns. A scan reads at a fixed position, so it can run later and on another server. A write
//! finishes small scans at once. It leaves large ones to the server that has the client, so that they
//! neither delay the log nor travel between servers. A read is a [`Query`], which never enters the log.

mod compare;
mod outcome;
mod query;
mod rights;
mod scan;
mod validation;
mod walk;
mod write;

pub use outcome::{Outcome, Step};
pub use query::Query;
pub use scan::Scan;
pub use validation::validate;

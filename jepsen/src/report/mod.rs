//! Reports on runs: a summary of each run, and a ledger of many runs.

mod date;
mod ledger;
mod summary;

pub use ledger::{Entry, Ledger, Row, Totals};
pub use summary::{RunObservations, Stats, Summary, Validity, validity};

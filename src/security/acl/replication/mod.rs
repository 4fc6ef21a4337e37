//! Copies global tokens, policies and roles from the primary datacenter (pure).
//!
//! Both sides spread their records over buckets, and keep a sum of the records' hashes for each bucket. The secondary
//! sends its sums, and the primary answers when one differs. The secondary then lists its hashes in these buckets, and
//! gets the records that differ. No index is compared and no deletion is remembered, so the first copy, a new leader
//! and a restored primary are all the same case.
//!
//! A secondary can also ask for single tokens by their secrets, which needs no right. So a new token works before it
//! is copied, and tokens work without a token for replication.
//!
//! - `messages` has what the two sides send, and `ledger` the buckets.
//! - `primary` answers.
//! - `copies` keeps the copies apart from the secondary's own records, and `update` plans their writes.
//! - `routing` decides which changes a secondary passes on, and `status` reports.
//! - `adoption` makes a secondary the primary, and `superseded` removes the own tokens that a primary replaces.

mod adoption;
mod copies;
mod ledger;
mod messages;
mod primary;
mod routing;
mod status;
mod superseded;
#[cfg(test)]
mod tests;
mod update;

pub(crate) use copies::Copies;
pub(crate) use ledger::Ledger;
pub use messages::{Batch, Comparison, CopyRequest, Lookup};
pub use routing::Destination;
pub use status::Replication;
pub use update::{CopyError, Update};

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
//!
//! Without `enable_token_replication`, a token is copied when it is first used, and the replication token needs only
//! `acl = "read"`. While the primary is unreachable, only those tokens work and are listed. A change or a deletion
//! arrives after about three round trips. While the link is down, the copies keep their rights, regardless of
//! `acl.down_policy`. The token for DNS is never copied.
//!
//! # When the primary changes
//!
//! After a restore of the primary, the copies become equal to the backup, and the log names each removed policy that
//! local tokens use.
//!
//! If a joined primary comes back empty, a secondary with `enable_token_replication` keeps its copies until the primary
//! accepts the replication token. Then the primary's tokens replace them. Policies and roles that local tokens use
//! stay, and `status` names them.
//!
//! After an `unlink` of the primary, copied policies grant nothing to local tokens, but their `deny` rules still apply.
//! They count again after a new link to a primary, even an empty one. If `primary_datacenter` is removed, the copies
//! keep working without updates, and `status` warns. The option has no effect until that datacenter is linked.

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

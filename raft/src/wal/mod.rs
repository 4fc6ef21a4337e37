//! The write-ahead log on disk: entries, votes, truncations and purges, in files called segments.
//!
//! One writer thread takes requests from a queue, writes all waiting requests as one group, calls
//! `fdatasync` once for the group, and then reports success for each request. So the cost of a sync
//! is shared, and the order on disk is the order of the requests: a vote and an entry can't
//! overtake each other. `handle.rs` has the API, `writer.rs` the thread.
//!
//! # Invariants
//!
//! - A write is reported as durable only after `fdatasync`. After a failed write or sync, no write
//!   succeeds any more.
//! - The log does not know what an entry means, and does not use openraft.
//! - Opening the log cuts off a torn tail, but reports any other damage. To tell the two
//!   apart, each record contains its own checksum, which covers its segment and offset too; the
//!   checksum of the previous record; and the offset up to which the segment was synced when the
//!   record was written. The `superblock` adds how far the log had come.
//! - Only `salvage` uses records that follow damage.
//!
//! # Decisions
//!
//! - **The commit index is written with the next group**, not by itself: waiting for a separate
//!   write would cost two thread switches for every proposal. So after a kill, the commit index in
//!   the log may be too low. The node then gets the current one from the leader.

mod checksums;
mod file;
#[cfg(feature = "fuzz")]
pub(crate) mod fuzz;
mod handle;
mod index;
mod read_back;
mod record;
mod recover;
mod salvage;
mod segment;
mod superblock;
mod sync_times;
mod writer;

#[cfg(test)]
mod tests;

pub(crate) use handle::{Wal, WalOptions};
pub(crate) use index::{LogPosition, VoteRecord};
pub(crate) use record::{Kind, Record};
pub(crate) use salvage::{Salvage, Tail};
pub(crate) use segment::{create_dir, sync_dir};
pub(crate) use superblock::{Loss, Superblock, SuperblockFile};

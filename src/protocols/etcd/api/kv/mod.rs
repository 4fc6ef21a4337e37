//! The service KV, and the maintenance of its data: compaction, alarms and checksums.
//!
//! `service` has the handlers. A request that writes goes through the log, and any other reads the local
//! replica. `reading` collects pointers to the wanted versions, and `answer` encodes them as fast as the
//! client receives them. So no compaction can interrupt an answer that has begun.
//!
//! Differences from etcd, besides those in `tests/etcd/differential/intended.txt`:
//!
//! - The quota counts keys, their history and leases. A version of a key counts its encoded size plus 112 bytes. At 70 %, the
//!   server logs the prefixes that use the most. A server without `ports.etcd` reports the quota of the last write.
//! - After the quota was raised, the alarm `NOSPACE` ends when the server that raised it has restarted.
//! - Kubernetes can compact during that alarm, because small puts of its key `compact_rev_key` need no room.
//! - A compaction frees the space, so `Defragment` only waits up to a second for a running compaction.
//! - Keys that sort as equal stay in the order of their names.
//! - `HashKV` equals etcd's for the same history. It may differ at the revision of a compaction, for which etcd keeps an older
//!   checksum, and at a revision without any key.
//! - A write fails with `too many operations in txn request` if its conditions and deletions visit more than twice the stored
//!   keys plus 1,048,576.
//! - While a server's large answers hold 16,777,216 keys, another large range waits, and times out after 8 seconds.

mod answer;
mod compaction;
mod maintenance;
mod quota;
mod reading;
mod service;

pub use compaction::AutoCompaction;
pub(crate) use compaction::{compact, compact_automatically};
pub(crate) use maintenance::{alarm, defragment, hash, hash_kv, refresh};
pub(crate) use quota::{origin, watch_quota};
pub(crate) use reading::ReadBudget;
pub(crate) use service::{delete_range, get, propose, put, range, transact, txn};

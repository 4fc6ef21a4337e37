//! The service KV, and the maintenance of its data: compaction, alarms and checksums.
//!
//! `service` has the handlers. A request that writes goes through the log, and any other reads the local
//! replica. `reading` collects pointers to the wanted versions, and `answer` encodes them as fast as the
//! client receives them. So no compaction can interrupt an answer that has begun.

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

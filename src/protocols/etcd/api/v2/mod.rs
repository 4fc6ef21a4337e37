//! The v2 API: keys, members, statistics and users over plain HTTP. Start reading in `router.rs`.
//!
//! Clients authenticate with HTTP's basic authentication. Differences from etcd:
//!
//! - If only v3 has authentication, v2 admits only the v3 users with the role `root`. etcd leaves v2 open, so that anybody can
//!   change its members there.
//! - A recursive request of a guest needs a permission that ends with a star, like that of any user.
//! - A waiting request ends at its next event if it has lost its permission.
//! - A waiting request ends with an empty answer if its server skips events, as it does when it installs a snapshot. The client
//!   has to ask again with `waitIndex`.
//! - Only changes of keys raise the index. In etcd, changes of members and users raise it too.
//! - A TTL doesn't run while the cluster has no leader. After a restore, each TTL starts again, and the history is empty.
//! - Listings are always sorted. An empty list of permissions is `[]`, never `null`.
//! - Removing a directory wakes all requests that wait below it, even for keys that don't exist.
//! - A stream with `waitIndex` continues after its first event. In etcd it stays silent if that event was in the history.
//! - `/v2/stats/store` counts the requests that this server has answered. The other statistics have no figures on Raft's
//!   traffic or on the leader's uptime.
//! - Removing a member a second time gives 404, not 410.

mod accounts;
mod client;
mod form;
#[cfg(feature = "fuzz")]
pub(crate) mod fuzz;
mod json;
mod keys;
mod members;
mod refusal;
mod router;
mod stats;
mod waits;

pub(crate) use client::report_protection;
pub(crate) use router::answer;
pub(crate) use stats::Stats;
pub(crate) use waits::{Waits, notify_waits};

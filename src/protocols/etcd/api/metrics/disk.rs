//! How long the disk takes. These metrics belong to the process, because Raft and the store start before the API.

use std::sync::LazyLock;
use std::time::Duration;

use prometheus::{Histogram, HistogramOpts};

pub(super) static LOG_SYNCS: LazyLock<Histogram> =
    LazyLock::new(|| histogram("etcd_disk_wal_fsync_duration_seconds", "Syncs of Raft's log."));
pub(super) static STATE_WRITES: LazyLock<Histogram> = LazyLock::new(|| {
    histogram("etcd_disk_backend_commit_duration_seconds", "Writes to the database.")
});

/// The buckets are etcd's.
fn histogram(name: &str, help: &str) -> Histogram {
    let buckets = (0..14).map(|power| f64::from(1 << power) / 1000.0).collect();
    Histogram::with_opts(HistogramOpts::new(name, help).buckets(buckets))
        .expect("the names are valid")
}

/// Counts a sync of Raft's log.
pub fn record_log_sync(took: Duration) {
    LOG_SYNCS.observe(took.as_secs_f64());
}

/// Counts a write of the store to its database.
pub fn record_state_write(took: Duration) {
    STATE_WRITES.observe(took.as_secs_f64());
}

//! The traffic between members. These metrics belong to the process, because Raft starts before the API.

use std::sync::LazyLock;
use std::time::Duration;

use prometheus::{Histogram, HistogramOpts, HistogramVec, IntCounter, IntCounterVec};

use super::registry::Registry;

static FAMILIES: LazyLock<Families> = LazyLock::new(Families::new);

struct Families {
    registry: Registry,
    sent: IntCounterVec,
    received: IntCounterVec,
    failures: IntCounterVec,
    round_trips: HistogramVec,
}

impl Families {
    /// The labels and the buckets are etcd's.
    fn new() -> Self {
        let registry = Registry::default();
        let buckets = (0..16).map(|power| f64::from(1 << power) / 10_000.0).collect();
        let round_trips = HistogramOpts::new(
            "etcd_network_peer_round_trip_time_seconds",
            "Round trips to a member.",
        );
        Self {
            sent: registry.counters(
                "etcd_network_peer_sent_bytes_total",
                "Bytes sent to a member.",
                &["To"],
            ),
            received: registry.counters(
                "etcd_network_peer_received_bytes_total",
                "Bytes received from a member.",
                &["From"],
            ),
            failures: registry.counters(
                "etcd_network_peer_sent_failures_total",
                "Failed writes and probes.",
                &["To"],
            ),
            round_trips: registry.add(HistogramVec::new(round_trips.buckets(buckets), &["To"])),
            registry,
        }
    }
}

pub(super) fn text() -> String {
    FAMILIES.registry.text()
}

/// The metrics about one other member.
pub struct PeerMetrics {
    sent: IntCounter,
    received: IntCounter,
    failures: IntCounter,
    round_trips: Histogram,
}

impl PeerMetrics {
    /// Finds or creates the metrics about a member. They stay until [`PeerMetrics::remove`].
    pub fn of(member: u64) -> Self {
        let id = format!("{member:x}");
        let labels = [id.as_str()];
        Self {
            sent: FAMILIES.sent.with_label_values(&labels),
            received: FAMILIES.received.with_label_values(&labels),
            failures: FAMILIES.failures.with_label_values(&labels),
            round_trips: FAMILIES.round_trips.with_label_values(&labels),
        }
    }

    /// Removes the metrics about a member, if there are any.
    pub fn remove(member: u64) {
        let id = format!("{member:x}");
        for family in [&FAMILIES.sent, &FAMILIES.received, &FAMILIES.failures] {
            drop(family.remove_label_values(&[id.as_str()]));
        }
        drop(FAMILIES.round_trips.remove_label_values(&[id.as_str()]));
    }

    /// Counts bytes that were sent to the member.
    pub fn record_sent(&self, bytes: usize) {
        self.sent.inc_by(bytes as u64);
    }

    /// Counts bytes that were received from the member.
    pub fn record_received(&self, bytes: usize) {
        self.received.inc_by(bytes as u64);
    }

    /// Counts a write or a probe that has failed.
    pub fn record_failure(&self) {
        self.failures.inc();
    }

    /// Counts a probe that the member has answered.
    pub fn record_round_trip(&self, took: Duration) {
        self.round_trips.observe(took.as_secs_f64());
    }
}

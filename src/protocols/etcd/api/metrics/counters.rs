//! What the handlers count.

use prometheus::{IntCounter, IntCounterVec, IntGauge, IntGaugeVec};

use super::calls::CallMetrics;
use super::proposals::Proposals;
use super::registry::Registry;
use crate::Settings;

pub(crate) struct Metrics {
    pub(crate) puts: IntCounter,
    pub(crate) ranges: IntCounter,
    pub(crate) deletes: IntCounter,
    pub(crate) txns: IntCounter,
    pub(crate) events: IntCounter,
    pub(crate) leases_granted: IntCounter,
    pub(crate) leases_renewed: IntCounter,
    pub(crate) leases_revoked: IntCounter,
    pub(crate) watchers: IntGauge,
    pub(crate) watch_streams: IntGauge,
    pub(crate) slow_watchers: IntGauge,
    pub(crate) health_successes: IntCounter,
    pub(crate) health_failures: IntCounter,
    pub(crate) calls: CallMetrics,
    pub(crate) proposals: Proposals,
    checks: IntCounterVec,
    last_checks: IntGaugeVec,
    pub(super) registry: Registry,
    pub(super) process: Box<dyn Fn() -> String + Send + Sync>,
}

impl Metrics {
    pub(crate) fn new(settings: &Settings, process: Box<dyn Fn() -> String + Send + Sync>) -> Self {
        let registry = Registry::default();
        let counter = |name, help| registry.counter(name, help);
        let gauge = |name, help| registry.gauge(name, help);
        Self {
            puts: counter("etcd_mvcc_put_total", "Puts."),
            ranges: counter("etcd_mvcc_range_total", "Ranges."),
            deletes: counter("etcd_mvcc_delete_total", "Deletions."),
            txns: counter("etcd_mvcc_txn_total", "Transactions."),
            events: counter("etcd_debugging_mvcc_events_total", "Events sent to watchers."),
            leases_granted: counter("etcd_debugging_lease_granted_total", "Granted leases."),
            leases_renewed: counter("etcd_debugging_lease_renewed_total", "Renewals of leases."),
            leases_revoked: counter("etcd_debugging_lease_revoked_total", "Revoked leases."),
            watchers: gauge("etcd_debugging_mvcc_watcher_total", "Watchers."),
            watch_streams: gauge("etcd_debugging_mvcc_watch_stream_total", "Streams of watchers."),
            slow_watchers: gauge("etcd_debugging_mvcc_slow_watcher_total", "Watchers that lag."),
            health_successes: counter("etcd_server_health_success", "Good answers of /health."),
            health_failures: counter("etcd_server_health_failures", "Bad answers of /health."),
            calls: CallMetrics::new(&registry, settings.extensive_metrics),
            proposals: Proposals::new(&registry),
            checks: registry.counters(
                "etcd_server_healthchecks_total",
                "Checks of /livez and /readyz.",
                &["type", "name", "status"],
            ),
            last_checks: registry.gauges(
                "etcd_server_healthcheck",
                "Whether the last check has passed.",
                &["type", "name"],
            ),
            registry,
            process,
        }
    }

    pub(crate) fn checked(&self, probe: &str, name: &str, has_passed: bool) {
        let status = if has_passed { "success" } else { "error" };
        self.checks.with_label_values(&[probe, name, status]).inc();
        self.last_checks.with_label_values(&[probe, name]).set(has_passed.into());
    }
}

//! The metrics of other datacenters. They are made anew for each read, so a series ends with its link.

use std::time::Duration;

use prometheus::Registry;
use prometheus::proto::MetricFamily;

use super::metrics::{counter, labelled_gauge};
use super::table::{MetricDescription, text};

const UP: MetricDescription = text(
    "portolan_datacenter_up",
    "consul.datacenter.up",
    &["remote"],
    "",
    "1 while the other datacenter is reachable",
);
const ROUND_TRIP: MetricDescription = text(
    "portolan_datacenter_round_trip_seconds",
    "consul.datacenter.round_trip_seconds",
    &["remote"],
    "seconds",
    "round-trip time to the other datacenter, while it is reachable",
);
const REQUESTS: MetricDescription = text(
    "portolan_datacenter_requests_total",
    "consul.datacenter.requests",
    &["remote"],
    "requests",
    "requests from this server to the other datacenter",
);
const FAILURES: MetricDescription = text(
    "portolan_datacenter_failures_total",
    "consul.datacenter.failures",
    &["remote"],
    "requests",
    "requests from this server that the other datacenter did not answer",
);
const WAITING: MetricDescription = text(
    "portolan_datacenter_waiting",
    "consul.datacenter.waiting",
    &["remote"],
    "requests",
    "blocking queries from this server that are waiting in the other datacenter",
);

/// The label is not called `datacenter`, which Prometheus is often set up to add for the scraped server.
pub(super) const DATACENTER_METRICS: [MetricDescription; 5] =
    [UP, ROUND_TRIP, REQUESTS, FAILURES, WAITING];

/// What one server has measured of another datacenter.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DatacenterFigures {
    /// The name of the other datacenter.
    pub name: String,
    /// Whether requests reach it.
    pub is_up: bool,
    /// The last round trip.
    pub round_trip: Option<Duration>,
    /// All requests for it so far.
    pub requests: u64,
    /// Those that it did not answer.
    pub failures: u64,
    /// The blocking reads that still wait.
    pub waiting: u64,
}

/// The series of these datacenters.
pub(super) fn gather(datacenters: &[DatacenterFigures]) -> Vec<MetricFamily> {
    if datacenters.is_empty() {
        return Vec::new();
    }
    let registry = Registry::new();
    let [up, round_trip, waiting] =
        [UP, ROUND_TRIP, WAITING].map(|text| labelled_gauge(&registry, &text));
    let [requests, failures] = [REQUESTS, FAILURES].map(|text| counter(&registry, &text));
    for figures in datacenters {
        let labels = [figures.name.as_str()];
        up.with_label_values(&labels).set(f64::from(u8::from(figures.is_up)));
        if let Some(took) = figures.round_trip.filter(|_| figures.is_up) {
            round_trip.with_label_values(&labels).set(took.as_secs_f64());
        }
        requests.with_label_values(&labels).inc_by(figures.requests);
        failures.with_label_values(&labels).inc_by(figures.failures);
        let open = u32::try_from(figures.waiting).unwrap_or(u32::MAX);
        waiting.with_label_values(&labels).set(f64::from(open));
    }
    registry.gather()
}

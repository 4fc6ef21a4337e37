//! Counts what the program does, and reports the numbers in the formats of Prometheus and Consul.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use prometheus::core::Collector;
use prometheus::proto::{MetricFamily, MetricType};
use prometheus::{
    Encoder as _, Gauge as PlainGauge, GaugeVec, Histogram, HistogramOpts, HistogramVec,
    IntCounterVec, Opts, Registry, TextEncoder,
};

use super::consul;
use super::datacenters::{self, DatacenterFigures};
use super::table::{
    APPLY_SECONDS, COMMIT_SECONDS, DNS_CACHE, DNS_QUERIES, DNS_SECONDS, ENCODINGS, EVALUATIONS,
    GAUGES, Gauge, HTTP_REFUSED, HTTP_REQUESTS, HTTP_SECONDS, MetricDescription, READS, WAKES,
    WRITE_SECONDS, WRITES, metric_descriptions,
};
use super::usage::UseSeries;

/// Upper bounds of the buckets of all histograms, in seconds. The last buckets are for blocking
/// reads.
const BUCKETS: [f64; 12] =
    [0.000_25, 0.000_5, 0.001, 0.002_5, 0.005, 0.01, 0.025, 0.1, 0.5, 2.5, 10.0, 60.0];

/// The value of a metric for one set of labels.
#[derive(Clone, Debug, PartialEq)]
pub struct Sample {
    /// The metric's name in the JSON of `/v1/agent/metrics`.
    pub name: String,
    /// The names and values of its labels.
    pub labels: Vec<(String, String)>,
    /// The value.
    pub amount: Amount,
}

/// The value of a metric, by the type of the metric.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Amount {
    /// The current value.
    Gauge(f64),
    /// The number of events since the start of the process.
    Counter(u64),
    /// The number of events since the start of the process, and the sum of their values.
    Histogram {
        /// The number of events.
        count: u64,
        /// The sum of their values, in the unit of the metric.
        sum: f64,
    },
}

/// A callback that updates gauges.
type Source = Box<dyn Fn(&Metrics) + Send + Sync>;
/// A callback that adds what services and hosts use.
type UseSource = Box<dyn Fn(&mut UseSeries) + Send + Sync>;
/// A callback that lists the other datacenters.
type DatacenterSource = Box<dyn Fn() -> Vec<DatacenterFigures> + Send + Sync>;

/// The metrics of the process. Cheap to clone; all clones share the numbers.
#[derive(Clone)]
pub struct Metrics(Arc<Inner>);

struct Inner {
    registry: Registry,
    http_requests: IntCounterVec,
    http_seconds: HistogramVec,
    dns_queries: IntCounterVec,
    dns_seconds: Histogram,
    dns_cache: IntCounterVec,
    reads: IntCounterVec,
    writes: IntCounterVec,
    write_seconds: HistogramVec,
    commit_seconds: Histogram,
    apply_seconds: Histogram,
    wakes: IntCounterVec,
    evaluations: IntCounterVec,
    encodings: IntCounterVec,
    http_refused: IntCounterVec,
    gauges: Vec<PlainGauge>,
    sources: Mutex<Vec<Arc<Source>>>,
    use_sources: Mutex<Vec<UseSource>>,
    datacenter_source: Mutex<Option<DatacenterSource>>,
}

/// Counts a connection as open until this value is dropped.
#[derive(Debug)]
pub struct HttpConnection(Metrics);

impl Drop for HttpConnection {
    fn drop(&mut self) {
        self.0.change(Gauge::HttpConnections, -1.0);
    }
}

impl fmt::Debug for Metrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Metrics").finish_non_exhaustive()
    }
}

impl Default for Metrics {
    fn default() -> Self {
        Self::new()
    }
}

impl Metrics {
    /// Creates all metrics of the table with the value zero.
    ///
    /// # Panics
    ///
    /// If two metrics in the table have the same name, which is a bug.
    pub fn new() -> Self {
        let registry = Registry::new();
        let inner = Inner {
            http_requests: counter(&registry, &HTTP_REQUESTS),
            http_seconds: histogram(&registry, &HTTP_SECONDS),
            dns_queries: counter(&registry, &DNS_QUERIES),
            dns_seconds: without_labels(&histogram(&registry, &DNS_SECONDS)),
            dns_cache: counter(&registry, &DNS_CACHE),
            reads: counter(&registry, &READS),
            writes: counter(&registry, &WRITES),
            write_seconds: histogram(&registry, &WRITE_SECONDS),
            commit_seconds: without_labels(&histogram(&registry, &COMMIT_SECONDS)),
            apply_seconds: without_labels(&histogram(&registry, &APPLY_SECONDS)),
            wakes: counter(&registry, &WAKES),
            evaluations: counter(&registry, &EVALUATIONS),
            encodings: counter(&registry, &ENCODINGS),
            http_refused: counter(&registry, &HTTP_REFUSED),
            gauges: GAUGES.iter().map(|(_, text)| gauge(&registry, text)).collect(),
            sources: Mutex::new(Vec::new()),
            use_sources: Mutex::default(),
            datacenter_source: Mutex::new(None),
            registry,
        };
        Self(Arc::new(inner))
    }

    /// Counts a request of the HTTP API. `method` and `route` must come from the API's table of
    /// routes, not from the client, so that the number of different labels is limited.
    pub fn http(&self, method: &'static str, route: &'static str, status: u16, took: Duration) {
        let status = status_label(status);
        self.0.http_requests.with_label_values(&[route, status]).inc();
        self.0.http_seconds.with_label_values(&[method, route]).observe(took.as_secs_f64());
    }

    /// Counts a question that the DNS server answered. `kind` is the transport and `code` the
    /// response code.
    pub fn dns(&self, kind: &'static str, code: &'static str, took: Duration) {
        self.0.dns_queries.with_label_values(&[kind, code]).inc();
        self.0.dns_seconds.observe(took.as_secs_f64());
    }

    /// Counts a look-up in the answer cache of the DNS server. `outcome` is `hit` or `miss`.
    pub fn dns_cache(&self, outcome: &'static str) {
        self.0.dns_cache.with_label_values(&[outcome]).inc();
    }

    /// Counts a read by its kind and outcome.
    pub fn read(&self, query: &'static str, outcome: &'static str) {
        self.0.reads.with_label_values(&[query, outcome]).inc();
    }

    /// Counts a write by the kind of its command and by its outcome.
    pub fn write(&self, command: &'static str, outcome: &'static str, took: Duration) {
        self.0.writes.with_label_values(&[outcome]).inc();
        self.0.write_seconds.with_label_values(&[command]).observe(took.as_secs_f64());
    }

    /// Counts a command that this server proposed as the leader and has applied. `took` is the time
    /// from the proposal until the command was applied.
    pub fn committed(&self, took: Duration) {
        self.0.commit_seconds.observe(took.as_secs_f64());
    }

    /// Counts a batch of committed commands that this server has applied. `took` is the time that
    /// was needed to apply the batch.
    pub fn applied(&self, took: Duration) {
        self.0.apply_seconds.observe(took.as_secs_f64());
    }

    /// Counts the blocking reads that were notified of a change, by the kind of topic that they
    /// wait for.
    pub fn woken(&self, topic: &'static str, waiters: usize) {
        let waiters = u64::try_from(waiters).unwrap_or(u64::MAX);
        self.0.wakes.with_label_values(&[topic]).inc_by(waiters);
    }

    /// Counts an evaluation for a blocking read. `way` is `made` if the query was evaluated for
    /// this read, and `shared` if this read uses the result of another read.
    pub fn evaluation(&self, way: &'static str) {
        self.0.evaluations.with_label_values(&[way]).inc();
    }

    /// Counts the encoding of the result of a blocking read. `way` has the same meaning as in
    /// [`Metrics::evaluation`].
    pub fn encoding(&self, way: &'static str) {
        self.0.encodings.with_label_values(&[way]).inc();
    }

    /// Counts a connection or request that the HTTP API refused. `bound` is the name of the limit
    /// that was exceeded.
    pub fn http_refused(&self, bound: &'static str) {
        self.0.http_refused.with_label_values(&[bound]).inc();
    }

    /// Counts an open connection to the HTTP API, until the returned value is dropped.
    pub fn http_connection(&self) -> HttpConnection {
        self.change(Gauge::HttpConnections, 1.0);
        HttpConnection(self.clone())
    }

    /// Sets a gauge. `value` has the unit in the table of metrics.
    pub fn set(&self, gauge: Gauge, value: f64) {
        if let Some(found) = self.0.gauges.get(gauge as usize) {
            found.set(value);
        }
    }

    fn change(&self, gauge: Gauge, by: f64) {
        if let Some(found) = self.0.gauges.get(gauge as usize) {
            found.add(by);
        }
    }

    /// Registers a callback that updates gauges each time before the metrics are read.
    ///
    /// `update` must not block. It must not own a clone of these metrics: the metrics own `update`,
    /// so neither of the two would ever be freed.
    pub fn before_reading(&self, update: impl Fn(&Self) + Send + Sync + 'static) {
        self.0.sources.lock().push(Arc::new(Box::new(update)));
    }

    /// Adds a callback that reports what services and hosts use, each time the metrics are read. The rules
    /// of [`Self::before_reading`] apply.
    pub fn report_use(&self, add: impl Fn(&mut UseSeries) + Send + Sync + 'static) {
        self.0.use_sources.lock().push(Box::new(add));
    }

    /// Sets the callback that lists the other datacenters, each time the metrics are read. The rules of
    /// [`Self::before_reading`] apply.
    pub fn report_datacenters(
        &self,
        list: impl Fn() -> Vec<DatacenterFigures> + Send + Sync + 'static,
    ) {
        *self.0.datacenter_source.lock() = Some(Box::new(list));
    }

    fn gather(&self) -> Vec<MetricFamily> {
        self.update_gauges();
        let mut families = self.0.registry.gather();
        let mut series = UseSeries::new();
        for add in &*self.0.use_sources.lock() {
            add(&mut series);
        }
        families.extend(series.gather());
        if let Some(list) = &*self.0.datacenter_source.lock() {
            families.extend(datacenters::gather(&list()));
        }
        families
    }

    /// All metrics in the text format of Prometheus.
    ///
    /// # Panics
    ///
    /// Never, because the text is written to memory.
    pub fn text(&self) -> String {
        let mut out = Vec::new();
        let families = self.gather();
        TextEncoder::new().encode(&families, &mut out).expect("writing to memory does not fail");
        String::from_utf8(out).expect("metrics are valid UTF-8")
    }

    /// All metrics, for the JSON of `/v1/agent/metrics`. The metrics that dashboards for Consul use
    /// are repeated at the end, with Consul's names and units. Gauges without a value are left out.
    pub fn samples(&self) -> Vec<Sample> {
        let mut samples = Vec::new();
        for family in self.gather() {
            let found = metric_descriptions().find(|text| text.name == family.name());
            let name = found.map_or(family.name(), |text| text.json);
            for metric in family.get_metric() {
                let pairs = metric.get_label().iter();
                let amount = match family.get_field_type() {
                    MetricType::COUNTER => Amount::Counter(whole(metric.get_counter().get_value())),
                    MetricType::HISTOGRAM => Amount::Histogram {
                        count: metric.get_histogram().get_sample_count(),
                        sum: metric.get_histogram().get_sample_sum(),
                    },
                    _ => Amount::Gauge(metric.get_gauge().get_value()),
                };
                if matches!(amount, Amount::Gauge(value) if value.is_nan()) {
                    continue;
                }
                samples.push(Sample {
                    name: name.to_owned(),
                    labels: pairs
                        .map(|pair| (pair.name().to_owned(), pair.value().to_owned()))
                        .collect(),
                    amount,
                });
            }
        }
        let named = consul::consul_samples(&samples);
        samples.extend(named);
        samples
    }

    #[cfg(target_os = "linux")]
    fn update_process_gauges(&self) {
        let process = super::process::read();
        for (gauge, value) in [
            (Gauge::ResidentBytes, process.resident_bytes),
            (Gauge::CpuSeconds, process.cpu_seconds),
            (Gauge::OpenFiles, process.open_files),
            (Gauge::Threads, process.threads),
        ] {
            if let Some(value) = value {
                self.set(gauge, value);
            }
        }
    }

    fn update_gauges(&self) {
        #[cfg(target_os = "linux")]
        self.update_process_gauges();
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            let tasks = u32::try_from(runtime.metrics().num_alive_tasks()).unwrap_or(u32::MAX);
            self.set(Gauge::Tasks, tasks.into());
        }
        let sources = self.0.sources.lock().clone();
        for source in sources {
            source(self);
        }
    }
}

/// Returns the only histogram of a metric without labels. Storing it avoids a look-up for each
/// event, which would take longer than the counting itself.
fn without_labels(metric: &HistogramVec) -> Histogram {
    metric.with_label_values(&[] as &[&str])
}

#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "the number of events is a whole positive number"
)]
fn whole(value: f64) -> u64 {
    value as u64
}

/// The label for an HTTP status. Rare statuses are `other`, which limits the number of different
/// labels.
fn status_label(status: u16) -> &'static str {
    match status {
        200 => "200",
        301 => "301",
        400 => "400",
        404 => "404",
        405 => "405",
        409 => "409",
        413 => "413",
        429 => "429",
        500 => "500",
        503 => "503",
        _ => "other",
    }
}

/// The help text of a metric in the format of Prometheus.
fn help(text: &MetricDescription) -> String {
    if text.unit.is_empty() {
        return text.meaning.to_owned();
    }
    format!("{}, in {}", text.meaning, text.unit)
}

fn register(registry: &Registry, collector: impl Collector + 'static) {
    registry.register(Box::new(collector)).expect("the names in the table are unique");
}

pub(super) fn labelled_gauge(registry: &Registry, text: &MetricDescription) -> GaugeVec {
    let made = GaugeVec::new(Opts::new(text.name, help(text)), text.labels);
    let made = made.expect("the names in the table are valid");
    register(registry, made.clone());
    made
}

pub(super) fn counter(registry: &Registry, text: &MetricDescription) -> IntCounterVec {
    let made = IntCounterVec::new(Opts::new(text.name, help(text)), text.labels);
    let made = made.expect("the names in the table are valid");
    register(registry, made.clone());
    made
}

fn histogram(registry: &Registry, text: &MetricDescription) -> HistogramVec {
    let options = HistogramOpts::new(text.name, help(text)).buckets(BUCKETS.to_vec());
    let made = HistogramVec::new(options, text.labels).expect("the names in the table are valid");
    register(registry, made.clone());
    made
}

fn gauge(registry: &Registry, text: &MetricDescription) -> PlainGauge {
    let made = PlainGauge::new(text.name, help(text)).expect("the names in the table are valid");
    register(registry, made.clone());
    made
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metrics_are_reported_in_both_formats() {
        let metrics = Metrics::new();
        metrics.http("GET", "/v1/kv/", 200, Duration::from_millis(1));
        metrics.http("GET", "/v1/kv/", 200, Duration::from_millis(3));
        metrics.write("kv", "ok", Duration::from_millis(1));
        metrics.set(Gauge::AutopilotHealthy, f64::NAN);
        metrics.before_reading(|metrics| metrics.set(Gauge::RaftTerm, 7.0));
        let text = metrics.text();
        for line in [
            "portolan_http_requests_total{route=\"/v1/kv/\",status=\"200\"} 2",
            "portolan_http_request_seconds_count{method=\"GET\",route=\"/v1/kv/\"} 2",
            "portolan_writes_total{outcome=\"ok\"} 1",
            "portolan_raft_term 7",
        ] {
            assert!(text.contains(line), "{line} is not in\n{text}");
        }
        let samples = metrics.samples();
        let find = |name: &str| samples.iter().find(|sample| sample.name == name).unwrap();
        assert_eq!(find("consul.http.requests").amount, Amount::Counter(2));
        assert_eq!(find("consul.raft.term").amount, Amount::Gauge(7.0));
        assert!(matches!(
            find("consul.http.GET.v1.kv._").amount,
            Amount::Histogram { count: 2, .. }
        ));
        assert!(samples.iter().all(|sample| sample.name != "consul.autopilot.healthy"));
        assert!(matches!(find("consul.runtime.alloc_bytes").amount, Amount::Gauge(n) if n > 0.0));
    }
}

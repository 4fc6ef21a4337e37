//! Measures one row: starts its workers, and collects their counters and the resources used.
//!
//! In the closed loop, each connection sends a request, waits for the response, and sends the next.
//! The open loop is in `open_loop.rs`.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

use crate::cluster::{Cluster, Kind};
use crate::dns::Answer;
use crate::figures::{float, per};
use crate::generator::Generator;
use crate::grpc;
use crate::histogram::Histogram;
use crate::machine::{self, Disk, Usage};
use crate::open_loop::{Schedule, Timer, open_loop};
use crate::processors::Processors;
use crate::rows::{Row, SHARED_CONNECTIONS};
use crate::steps::Size;
use crate::worker::{Worker, servers_of};

/// A sample is invalid if more than one in this many requests failed.
const ERRORS_ONE_IN: u64 = 1_000;
/// Most kinds of errors that are counted separately. Further kinds count as "other".
const ERROR_KINDS_MAX: usize = 16;
/// Pause after an error, so that a dead server doesn't get a million requests a second.
const ERROR_PAUSE: Duration = Duration::from_millis(10);

/// The period in which a row is measured.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Window {
    from: Instant,
    to: Instant,
}

impl Window {
    /// A window that starts at `from` and lasts for `measured`.
    pub(crate) fn new(from: Instant, measured: Duration) -> Self {
        Self { from, to: from + measured }
    }

    /// Whether the moment lies in the window.
    pub(crate) fn contains(&self, moment: Instant) -> bool {
        moment >= self.from && moment < self.to
    }
}

/// The result of one row in one run.
#[derive(Clone, Debug, Default)]
pub(crate) struct Sample {
    /// Successful responses a second, within the window.
    pub(crate) rate: f64,
    /// Requests a second that the open loop scheduled. Zero in the closed loop.
    pub(crate) due: f64,
    /// Median latency in milliseconds.
    pub(crate) p50: f64,
    /// 99th percentile in milliseconds.
    pub(crate) p99: f64,
    /// The resources that all servers together used for one successful response.
    pub(crate) servers: Usage,
    /// The resources that the load generator used for one successful response.
    pub(crate) client: Usage,
    /// The disk's activity for one successful response, by all processes. `None` if the kernel
    /// doesn't count it.
    pub(crate) disk: Option<Disk>,
    /// The processors that were busy.
    pub(crate) busy: Processors,
    /// Whether the load generator has limited the rate.
    pub(crate) is_client_limited: bool,
    /// Bytes of an answer's body (HTTP) or message (gRPC, DNS), on average.
    pub(crate) bytes: f64,
    /// Records in a DNS answer, on average; zero for others.
    pub(crate) records: f64,
    /// The number of successful responses whose latency was recorded.
    pub(crate) good: u64,
    /// In the open loop, requests that found every connection busy when they were due.
    pub(crate) late: u64,
    /// The number of failed requests, by kind of error.
    pub(crate) errors: BTreeMap<String, u64>,
}

impl Sample {
    /// Whether at most one request in a thousand failed, and any succeeded.
    pub(crate) fn is_valid(&self) -> bool {
        self.good > 0 && self.failed() * ERRORS_ONE_IN <= self.good + self.failed()
    }

    /// Removes the rate and the p99 of an invalid sample, with a warning that names the row.
    pub(crate) fn checked(self, name: &str) -> Self {
        if self.is_valid() {
            return self;
        }
        crate::log(&format!("*** {name} IS INVALID: {:?} ***", self.errors));
        Self { rate: f64::NAN, p99: f64::NAN, ..self }
    }

    /// How many requests failed.
    pub(crate) fn failed(&self) -> u64 {
        self.errors.values().sum()
    }
}

/// The resources used so far, or between two moments.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Cost {
    servers: Usage,
    client: Usage,
    /// Processor seconds of all programs.
    all_processes: f64,
    disk: Option<Disk>,
}

/// Which requests count for the latencies.
#[derive(Clone, Copy, Debug)]
pub(crate) enum CountBy {
    /// Those that complete within the window. The closed loop uses this.
    Completion,
    /// Those that were due within the window, however late they complete. The open loop uses this.
    DueTime,
}

/// The counters of one worker, or the sum of several.
#[derive(Debug, Default)]
pub(crate) struct Counters {
    /// Latencies of successful responses.
    pub(crate) latencies: Histogram,
    /// Successful responses that arrived within the window.
    pub(crate) answered: u64,
    /// Requests due within the window that found all connections busy.
    pub(crate) late: u64,
    bytes: u64,
    records: u64,
    /// The number of failed requests, by kind of error.
    pub(crate) errors: BTreeMap<String, u64>,
}

/// Measures one row against the servers at `apis`.
pub(crate) async fn drive(
    row: Row,
    apis: &[SocketAddr],
    cluster: &Cluster,
    plan: Plan,
) -> anyhow::Result<Sample> {
    drive_as(cluster.kind(), row, apis, cluster, plan).await
}

/// Measures one row in the protocol of `kind`, for servers that have several.
pub(crate) async fn drive_as(
    kind: Kind,
    row: Row,
    apis: &[SocketAddr],
    cluster: &Cluster,
    plan: Plan,
) -> anyhow::Result<Sample> {
    let connected = connect(row, apis, kind, plan.size).await?;
    let start = Instant::now();
    let window = Window::new(start + plan.warmup, plan.measured);
    let schedule = plan.rate.map(|rate| Arc::new(Schedule::new(start, window.to, rate)));
    let mut workers = JoinSet::new();
    for worker in connected {
        match &schedule {
            None => workers.spawn(closed_loop(worker, window)),
            Some(schedule) => {
                let timer = Timer::new().context("cannot create a worker's timer")?;
                workers.spawn(open_loop(worker, Arc::clone(schedule), timer, window))
            }
        };
    }
    sleep_until(window.from).await;
    let before = Cost::read(cluster)?;
    sleep_until(window.to).await;
    let cost = Cost::read(cluster)?.since(before);
    let mut sum = Counters::default();
    while let Some(counters) = workers.join_next().await {
        sum.merge(counters.context("a worker of the load generator failed")?);
    }
    let sample = sum.sample(plan.measured, cost);
    Ok(Sample { due: plan.rate.unwrap_or(0.0), ..sample })
}

/// Creates the workers of a row and connects them. At a low rate, the warm-up would not use every
/// connection.
async fn connect(
    row: Row,
    apis: &[SocketAddr],
    kind: Kind,
    size: Size,
) -> anyhow::Result<Vec<Worker>> {
    if row.is_shared {
        return connect_shared(row, apis, size).await;
    }
    let mut connecting = JoinSet::new();
    for number in 0..row.clients {
        let generator = Generator::new(row.workload, size, number);
        let worker = Worker::new(kind, generator, servers_of(apis, number, row.clients));
        connecting.spawn(worker.connect());
    }
    let mut workers = Vec::with_capacity(row.clients);
    while let Some(worker) = connecting.join_next().await {
        workers.push(worker.context("a worker of the load generator failed")?);
    }
    Ok(workers)
}

/// Spreads the shared connections evenly over the servers, and the workers over the connections.
async fn connect_shared(row: Row, apis: &[SocketAddr], size: Size) -> anyhow::Result<Vec<Worker>> {
    let mut workers = Vec::with_capacity(row.clients);
    for (first, api) in apis.iter().cycle().take(SHARED_CONNECTIONS).enumerate() {
        let handles = grpc::Connection::open_shared(*api).await.context(*api)?;
        for (number, handle) in (first..row.clients).step_by(SHARED_CONNECTIONS).zip(handles) {
            workers.push(Worker::sharing(Generator::new(row.workload, size, number), *api, handle));
        }
    }
    Ok(workers)
}

/// The duration, the data size and the rate of a measurement.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Plan {
    /// Duration of the load before the measurement.
    pub(crate) warmup: Duration,
    /// Duration of the measurement.
    pub(crate) measured: Duration,
    /// The size of the data set.
    pub(crate) size: Size,
    /// Requests a second in the open loop. `None` chooses the closed loop.
    pub(crate) rate: Option<f64>,
}

/// Sends one request after another until the window ends.
async fn closed_loop(mut worker: Worker, window: Window) -> Counters {
    let mut counters = Counters::default();
    let mut begin = Instant::now();
    while begin < window.to {
        let outcome = worker.send().await;
        counters.count(outcome, begin, window, CountBy::Completion).await;
        begin = Instant::now();
    }
    counters
}

impl Cost {
    /// The resources used so far.
    pub(crate) fn read(cluster: &Cluster) -> anyhow::Result<Self> {
        let mut client = machine::usage(std::process::id())?;
        // This thread is left out: it sends no load, but reads a file for each thread of the servers.
        client.cpu = machine::client_seconds()?;
        let (servers, disk) = (cluster.usage()?, cluster.disk());
        Ok(Self { servers, client, all_processes: machine::busy_seconds()?, disk })
    }

    /// The processors that were busy if these resources were used within `seconds`.
    pub(crate) fn busy(self, seconds: f64) -> Processors {
        Processors {
            client: self.client.cpu / seconds,
            servers: self.servers.cpu / seconds,
            others: (self.all_processes - self.servers.cpu - self.client.cpu).max(0.0) / seconds,
        }
    }

    /// The difference to an earlier reading.
    pub(crate) fn since(self, before: Self) -> Self {
        Self {
            servers: self.servers.since(before.servers),
            client: self.client.since(before.client),
            all_processes: self.all_processes - before.all_processes,
            disk: self.disk.zip(before.disk).map(|(now, before)| now.since(before)),
        }
    }
}

impl Counters {
    /// Counts a request that has just completed. Its latency is measured from `begin`.
    pub(crate) async fn count(
        &mut self,
        outcome: Result<Answer, String>,
        begin: Instant,
        window: Window,
        count_by: CountBy,
    ) {
        let end = Instant::now();
        let is_within = match count_by {
            CountBy::Completion => window.contains(end),
            CountBy::DueTime => window.contains(begin),
        };
        match outcome {
            Ok(answer) => {
                self.answered += u64::from(window.contains(end));
                if is_within {
                    self.latencies.record(end - begin);
                    self.bytes += answer.bytes as u64;
                    self.records += u64::from(answer.records);
                }
            }
            Err(kind) => {
                // Errors count during the warm-up too.
                self.error(kind);
                sleep(ERROR_PAUSE).await;
            }
        }
    }

    /// Counts an error.
    pub(crate) fn error(&mut self, kind: String) {
        self.errors_of(kind, 1);
    }

    fn errors_of(&mut self, kind: String, count: u64) {
        let fits = self.errors.len() < ERROR_KINDS_MAX || self.errors.contains_key(&kind);
        *self.errors.entry(if fits { kind } else { "other".to_owned() }).or_default() += count;
    }

    /// Adds the counters of another worker.
    pub(crate) fn merge(&mut self, other: Self) {
        self.answered += other.answered;
        self.late += other.late;
        self.latencies.merge(&other.latencies);
        self.bytes += other.bytes;
        self.records += other.records;
        for (kind, count) in other.errors {
            self.errors_of(kind, count);
        }
    }

    /// Turns the summed counters of all workers into a sample.
    fn sample(self, measured: Duration, cost: Cost) -> Sample {
        let good = self.latencies.total();
        let seconds = measured.as_secs_f64();
        let answered = float(self.answered);
        let busy = cost.busy(seconds);
        let threads = Handle::current().metrics().num_workers();
        let millis = |per_mille| self.latencies.quantile(per_mille).as_secs_f64() * 1e3;
        Sample {
            rate: answered / seconds,
            due: 0.0,
            p50: millis(500),
            p99: millis(990),
            servers: cost.servers.per_request(answered),
            client: cost.client.per_request(answered),
            disk: cost.disk.map(|disk| disk.per_request(answered)),
            busy,
            is_client_limited: busy.client_limits(threads, machine::processors()),
            bytes: per(float(self.bytes), float(good)),
            records: per(float(self.records), float(good)),
            good,
            late: self.late,
            errors: self.errors,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kinds_of_errors_are_bounded() {
        let mut counters = Counters::default();
        for kind in 0..100 {
            counters.error(format!("{kind:03}"));
        }
        assert_eq!(counters.errors.len(), ERROR_KINDS_MAX + 1);
        assert_eq!(counters.errors["other"], 84);
    }
}

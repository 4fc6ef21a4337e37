//! Load tests: a burst of thousands of registrations, and thousands of idle blocking reads.
//!
//! | variable | meaning |
//! |---|---|
//! | `PORTOLAN_BURST_SERVICES` | the number of services (1,000) |
//! | `PORTOLAN_IDLE_READS` | the number of idle blocking reads (5,000) |
//!
//! `make long NAME=burst` runs both at full size against the release program, and compares with the real
//! Consul.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::join_all;
use hickory_proto::rr::RecordType;
use parking_lot::Mutex;
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, interval};

use crate::harness::{
    Agent, Cluster, Http, Transport, dns_query, is_benchmark, is_consul, report_time, setting,
    skip, until, within,
};
use crate::real_clients::peers;

/// The number of registering clients, each with its own connection.
const AGENTS: usize = 50;
/// Every server must resolve a service within this time after its registration was acknowledged.
const SEEN_LIMIT: Duration = Duration::from_millis(200);
/// A query that is sent this late was a retry, or this process was busy.
const RETRY_THRESHOLD: Duration = Duration::from_millis(5);
/// The rate of the background DNS load, summed over all servers.
const QUESTIONS_A_SECOND: u64 = 300;
/// The number of services that exist before the burst and don't change, and of readers for each.
const QUIET: (usize, usize) = (40, 10);
/// The number of new services with many readers, and of readers for each.
const POPULAR: (usize, usize) = (30, 10);
/// The number of new services with one reader each.
const PLAIN: usize = 300;

/// Memory that one idle read may cost, in bytes.
const IDLE_BYTES_MAX: usize = 20_000;
/// How soon the resources of disconnected clients must be released.
const GONE_LIMIT: Duration = Duration::from_secs(1);
/// Services that the idle reads spread over.
const IDLE_SERVICES: usize = 100;
/// Connections that this process's own client may keep.
const OWN_CONNECTIONS: usize = 5;
/// File descriptors that are needed in addition to those of the reads.
const SPARE_FILES: usize = 1_000;
/// Less than the minute after which an idle connection is closed anyway.
const LIMIT: Duration = Duration::from_secs(45);

fn number(name: &str, usual: usize) -> usize {
    setting(name).map_or(usual, |text| text.parse().expect("a number"))
}

/// Raises this process's limit of open files, which its children inherit. Returns false on failure.
fn allow_files(count: usize) -> bool {
    let own = std::process::id().to_string();
    let bounds = [format!("{count}:{count}"), format!("{count}:")];
    bounds.iter().any(|bound| {
        let raised = Command::new("prlimit").args(["--pid", &own, "--nofile", bound]).output();
        raised.is_ok_and(|out| out.status.success())
    }) || own_files() >= count
}

fn own_files() -> usize {
    let limits = std::fs::read_to_string("/proc/self/limits").unwrap_or_default();
    let line = limits.lines().find_map(|line| line.strip_prefix("Max open files"));
    let soft = line.and_then(|line| line.split_whitespace().next());
    soft.and_then(|text| text.parse().ok()).unwrap_or(0)
}

/// Sums a server's metrics of this name whose line contains `label`. An empty label matches all.
async fn metric_sum(http: &Http, name: &str, label: &str) -> usize {
    let text = http.get("/metrics").await.text();
    let lines = text.lines().filter(|line| line.starts_with(name) && line.contains(label));
    lines.filter_map(|line| line.rsplit(' ').next()?.parse::<usize>().ok()).sum()
}

/// How the services of a burst are registered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Api {
    /// Each client registers under its own node in the catalog.
    Catalog,
    /// Each client registers at the local agent of a server.
    Agent,
}

impl Api {
    fn path(self) -> &'static str {
        match self {
            Self::Catalog => "/v1/catalog/register",
            Self::Agent => "/v1/agent/service/register",
        }
    }

    fn body(self, agent: usize, service: &str, port: usize) -> String {
        match self {
            Self::Catalog => format!(
                r#"{{"Node":"a{agent}","Address":"10.1.0.{agent}","Service":{{"ID":"{service}-1","Service":"{service}","Tags":["v1"],"Port":{port}}},
                "Check":{{"CheckID":"{service}-1","Name":"c","ServiceID":"{service}-1","Status":"passing"}}}}"#
            ),
            Self::Agent => format!(
                r#"{{"ID":"{service}-1","Name":"{service}","Tags":["v1"],"Port":{port},"Check":{{"TTL":"1h","Status":"passing"}}}}"#
            ),
        }
    }
}

/// The state of a running burst.
struct Burst {
    api: Api,
    addresses: Vec<Ipv4Addr>,
    clients: Vec<Http>,
    /// How many responses the readers of each service received.
    answers: Mutex<BTreeMap<String, usize>>,
    finished: AtomicBool,
    questions: Mutex<Vec<Duration>>,
}

fn name(api: Api, nth: usize) -> String {
    format!("{}-{nth}", if api == Api::Catalog { "cat" } else { "age" })
}

fn quiet_name(nth: usize) -> String {
    format!("quiet-{nth}")
}

impl Burst {
    /// Watches a service with a loop of blocking reads.
    async fn read(self: Arc<Self>, http: Http, service: String) {
        let path = format!("/v1/health/service/{service}");
        let mut index = http.get(&path).await.index();
        loop {
            let reply = http.get(&format!("{path}?index={index}&wait=50s")).await;
            assert_eq!(reply.status, 200, "{service}: {}", reply.text());
            if self.finished.load(Ordering::Relaxed) {
                return;
            }
            assert!(reply.index() > index, "{service}: answered without a change");
            index = reply.index();
            *self.answers.lock().entry(service.clone()).or_default() += 1;
        }
    }

    /// Registers this client's share of the services, one after the other.
    async fn register(self: Arc<Self>, agent: usize, all: usize, sender: mpsc::Sender<Registered>) {
        let http = self.clients[agent % self.clients.len()].clone();
        for nth in (agent..all).step_by(AGENTS) {
            let service = name(self.api, nth);
            let body = self.api.body(agent, &service, 1024 + nth);
            let reply = http.put(self.api.path(), &body).await;
            assert_eq!(reply.status, 200, "{service}: {}", reply.text());
            let registered = Registered { service, at: Instant::now(), took: reply.took };
            sender.send(registered).await.expect("the receiver is alive");
        }
    }

    /// Sends DNS queries at a steady rate until the burst is over.
    async fn query_steadily(self: Arc<Self>) {
        let mut ticks = interval(Duration::from_millis(1000 / QUESTIONS_A_SECOND));
        ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
        let mut nth = 0;
        while !self.finished.load(Ordering::Relaxed) {
            ticks.tick().await;
            nth += 1;
            let service = quiet_name(nth % QUIET.0);
            let began = Instant::now();
            let address = self.addresses[nth % self.addresses.len()];
            let question = format!("{service}.service.consul.");
            let answer = dns_query(address, &question, RecordType::A, Transport::Udp).await;
            let answer =
                answer.unwrap_or_else(|| panic!("{address} did not respond to {question}"));
            assert_eq!(answer.answers(), ["A 10.2.0.1"], "{question} at {address}");
            self.questions.lock().push(began.elapsed());
        }
    }

    /// Queries every server until it resolves the service, and returns the times of the slowest
    /// one.
    async fn wait_until_resolved(&self, registered: &Registered) -> Resolved {
        let question = format!("{}.service.consul.", registered.service);
        let servers = self.addresses.iter().map(|address| {
            let question = &question;
            async move {
                let probe = || async {
                    let sent = registered.at.elapsed();
                    let answer =
                        dns_query(*address, question, RecordType::SRV, Transport::Udp).await?;
                    (answer.answers().len() == 1)
                        .then(|| Resolved { sent, responded: registered.at.elapsed() })
                };
                within(LIMIT, probe).await
            }
        });
        let times = join_all(servers).await;
        let slowest = times.into_iter().collect::<Option<Vec<_>>>();
        let slowest = slowest.and_then(|all| all.into_iter().max_by_key(|seen| seen.sent));
        slowest.unwrap_or_else(|| panic!("{} is not resolved by all servers", registered.service))
    }
}

/// The times of the first query that resolved a service, measured from the acknowledgement of its
/// registration.
#[derive(Clone, Copy)]
struct Resolved {
    /// When the query was sent.
    sent: Duration,
    /// When the response was processed, which includes the delay of this busy process.
    responded: Duration,
}

/// A registration that was acknowledged.
struct Registered {
    service: String,
    at: Instant,
    took: Duration,
}

/// Returns the watched services, each with its number of readers.
fn waited_for(api: Api) -> BTreeMap<String, usize> {
    let quiet = (0..QUIET.0).map(|nth| (quiet_name(nth), QUIET.1));
    let popular = (0..POPULAR.0).map(|nth| (name(api, nth), POPULAR.1));
    let plain = (0..PLAIN).map(|nth| (name(api, POPULAR.0 + nth), 1));
    quiet.chain(popular).chain(plain).collect()
}

/// Formats the median, the 99th percentile and the maximum.
fn percentiles(mut times: Vec<Duration>) -> String {
    times.sort();
    let at = |part: usize| times[(times.len() - 1) * part / 100];
    format!("median {:?}, p99 {:?}, longest {:?}", at(50), at(99), at(100))
}

async fn burst(cluster: &Cluster, api: Api, services: usize) {
    let clients = cluster.http_clients();
    let burst = Arc::new(Burst {
        api,
        addresses: cluster.servers.iter().map(Agent::address).collect(),
        clients: clients.clone(),
        answers: Mutex::default(),
        finished: AtomicBool::new(false),
        questions: Mutex::default(),
    });
    let mut readers = JoinSet::new();
    let waited = waited_for(api);
    for (service, count) in &waited {
        for _ in 0..*count {
            let http = clients[readers.len() % clients.len()].clone();
            readers.spawn(Arc::clone(&burst).read(http, service.clone()));
        }
    }
    let all = readers.len();
    let all_wait = || async { (all_waiting(&clients).await >= all).then_some(()) };
    until("all readers wait", LIMIT, all_wait).await;
    let woken_before = woken(&clients).await;

    let mut work = JoinSet::new();
    work.spawn(Arc::clone(&burst).query_steadily());
    let (sender, mut receiver) = mpsc::channel::<Registered>(services);
    let began = Instant::now();
    for agent in 0..AGENTS {
        work.spawn(Arc::clone(&burst).register(agent, services, sender.clone()));
    }
    drop(sender);
    let mut probes = JoinSet::new();
    let mut acknowledged = Vec::new();
    while let Some(registered) = receiver.recv().await {
        acknowledged.push(registered.took);
        let burst = Arc::clone(&burst);
        probes.spawn(async move { burst.wait_until_resolved(&registered).await });
    }
    let took = began.elapsed();
    let seen = probes.join_all().await;
    report(&burst, &waited, &clients, woken_before).await;
    burst.finished.store(true, Ordering::Relaxed);
    work.join_all().await;
    readers.shutdown().await;
    let rate = seen.len() as u128 * 1000 / took.as_millis().max(1);
    let questions = burst.questions.lock().clone();
    let (sent, responded): (Vec<_>, Vec<_>) =
        seen.iter().map(|seen| (seen.sent, seen.responded)).unzip();
    let latest = sent.iter().max().copied().unwrap_or_default();
    let retried = sent.iter().filter(|sent| **sent >= RETRY_THRESHOLD).count();
    println!("{api:?}: {} services in {took:?}, {rate} a second", seen.len());
    println!("  acknowledged: {}", percentiles(acknowledged));
    println!(
        "  first successful query on all servers was sent after: {}",
        percentiles(sent.clone())
    );
    println!(
        "    {retried} of them later than {RETRY_THRESHOLD:?}; responses were processed after: {}",
        percentiles(responded)
    );
    println!("  {} other questions: {}", questions.len(), percentiles(questions));
    report_time("  the last service was resolved", latest, SEEN_LIMIT);
    let none_waits = || async { (all_waiting(&clients).await == 0).then_some(()) };
    until("no reader is left", LIMIT, none_waits).await;
}

/// Counts the blocking reads on all servers.
async fn all_waiting(clients: &[Http]) -> usize {
    let mut all = 0;
    for http in clients {
        all += metric_sum(http, "portolan_waiters ", "").await;
    }
    all
}

async fn woken(clients: &[Http]) -> usize {
    let mut all = 0;
    for http in clients {
        all += metric_sum(http, "portolan_wakes_total", "topic=\"service\"").await;
    }
    all
}

/// Prints the wake-ups, and checks that each reader of a new service was woken once and no other
/// reader was.
async fn report(burst: &Burst, waited: &BTreeMap<String, usize>, clients: &[Http], before: usize) {
    let expected: BTreeMap<_, _> =
        waited.iter().filter(|(service, _)| !service.starts_with("quiet")).collect();
    let wakes: usize = expected.values().copied().sum();
    let all_woken =
        || async { (burst.answers.lock().values().sum::<usize>() >= wakes).then_some(()) };
    until("every reader of a changed service was woken", LIMIT, all_woken).await;
    let counted = woken(clients).await - before;
    let answers = burst.answers.lock().clone();
    let row = |which: &str, count: usize, readers: usize, changes: usize, of: &str| {
        let responded: usize = answers
            .iter()
            .filter(|(service, _)| of.contains(&format!(" {service} ")))
            .map(|(_, responded)| responded)
            .sum();
        println!(
            "  {which:<28} {count:>5} services {readers:>5} readers {changes:>5} changes {responded:>5} wakes"
        );
        responded
    };
    let names = |which: &dyn Fn(&String, usize) -> bool| {
        let named = waited.iter().filter(|(service, readers)| which(service, **readers));
        format!(" {} ", named.map(|(service, _)| service.as_str()).collect::<Vec<_>>().join(" "))
    };
    let is_quiet = |service: &String| service.starts_with("quiet");
    let quiet = names(&|service, _| is_quiet(service));
    let popular = names(&|service, readers| !is_quiet(service) && readers > 1);
    let plain = names(&|service, readers| !is_quiet(service) && readers == 1);
    assert_eq!(row("unchanged", QUIET.0, QUIET.0 * QUIET.1, 0, &quiet), 0);
    row("changed, many readers", POPULAR.0, POPULAR.0 * POPULAR.1, POPULAR.0, &popular);
    row("changed, one reader each", PLAIN, PLAIN, PLAIN, &plain);
    println!("  the servers counted {counted} wakes");
    for (service, responded) in &answers {
        assert_eq!(Some(responded), waited.get(service), "{service}: each reader is woken once");
    }
    assert_eq!(counted, wakes, "the servers woke only the readers of changed services");
}

/// Simulates a peak, such as a big sale: all services are registered at once while they are watched
/// and resolved.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_burst_is_resolved_at_once_and_wakes_only_its_readers() {
    if is_consul() {
        return;
    }
    if !allow_files(SPARE_FILES * 5) {
        return skip("burst", "this process may not open enough files");
    }
    let services = number("PORTOLAN_BURST_SERVICES", 1_000);
    let cluster = Cluster::start().await;
    let http = cluster.servers[0].http();
    for nth in 0..QUIET.0 {
        let body = format!(
            r#"{{"Node":"quiet","Address":"10.2.0.1","Service":{{"Service":"{}","Port":80}}}}"#,
            quiet_name(nth)
        );
        http.put_ok("/v1/catalog/register", &body).await;
    }
    for api in [Api::Catalog, Api::Agent] {
        burst(&cluster, api, services).await;
    }
}

/// Counts the open file descriptors of an agent.
fn files(agent: &Agent) -> usize {
    let files = std::fs::read_dir(format!("/proc/{}/fd", agent.pid()));
    files.expect("the process exists").count()
}

/// Counts the blocking reads. For the real Consul it counts goroutines, of which each read has two.
async fn waiting(http: &Http, real: bool) -> usize {
    if !real {
        return metric_sum(http, "portolan_waiters ", "").await;
    }
    let metrics = http.get("/v1/agent/metrics").await.json();
    let gauges = metrics["Gauges"].as_array().cloned().unwrap_or_default();
    let name = "consul.runtime.num_goroutines";
    let gauge = gauges.iter().find(|gauge| gauge["Name"] == name);
    gauge
        .and_then(|gauge| gauge["Value"].as_u64())
        .map_or(0, |count| usize::try_from(count).unwrap_or(usize::MAX))
}

/// Opens a connection and starts a blocking read on it.
async fn start_blocking_read(at: SocketAddr, service: usize, index: u64) -> TcpStream {
    let mut stream = TcpStream::connect(at).await.expect("the server accepts the connection");
    let head = format!(
        "GET /v1/health/service/idle-{service}?index={index}&wait=10m HTTP/1.1\r\n\
         Host: {at}\r\nUser-Agent: Go-http-client/1.1\r\nAccept-Encoding: gzip\r\n\r\n"
    );
    stream.write_all(head.as_bytes()).await.expect("the request is sent");
    stream
}

/// Starts `reads` blocking reads, and returns once all of them are waiting.
async fn start_idle_reads(http: &Http, reads: usize, real: bool) -> Vec<TcpStream> {
    let index = http.get("/v1/health/service/idle-0").await.index() + 1_000_000;
    let before = waiting(http, real).await;
    let mut streams = Vec::with_capacity(reads);
    for first in (0..reads).step_by(100) {
        let parks = (first..reads.min(first + 100))
            .map(|nth| start_blocking_read(http.address(), nth % IDLE_SERVICES, index));
        streams.extend(join_all(parks).await);
    }
    let probe = || async { (waiting(http, real).await >= before + reads).then_some(()) };
    until("all reads wait", Duration::from_mins(2), probe).await;
    streams
}

/// Returns the bytes that one idle read costs: on a fresh agent, and in the fourth round of the
/// same size.
async fn idle_cost(agent: &Agent, reads: usize, real: bool) -> (usize, usize) {
    let http = agent.http();
    for nth in 0..IDLE_SERVICES {
        let body = format!(
            r#"{{"Node":"n","Address":"10.3.0.1","Service":{{"Service":"idle-{nth}","Port":80}}}}"#
        );
        http.put_ok("/v1/catalog/register", &body).await;
    }
    waiting(&http, real).await;
    let before = agent.memory("RssAnon").expect("it runs");
    let streams = start_idle_reads(&http, reads, real).await;
    let first = agent.memory("RssAnon").expect("it runs").saturating_sub(before) / reads;
    if real {
        return (first, 0);
    }
    drop(streams);
    let none = || async {
        // Count the files first, because reading the metrics would slow down a busy server further.
        if files(agent) > SPARE_FILES / 10 {
            return None;
        }
        let waiters = metric_sum(&http, "portolan_waiters ", "").await;
        let connections = metric_sum(&http, "portolan_http_connections ", "").await;
        (waiters == 0 && connections <= OWN_CONNECTIONS).then_some(())
    };
    let ((), took) = until("the disconnected clients are released", LIMIT, none).await;
    report_time(&format!("all {reads} reads were released"), took, GONE_LIMIT);
    println!(
        "{} bytes each stay allocated",
        agent.memory("RssAnon").expect("it runs").saturating_sub(before) / reads
    );
    // A memory leak would grow with each round.
    let mut again = first;
    for _ in 0..3 {
        let streams = start_idle_reads(&http, reads, real).await;
        again = agent.memory("RssAnon").expect("it runs").saturating_sub(before) / reads;
        drop(streams);
        until("the disconnected clients are released", LIMIT, none).await;
    }
    (first, again)
}

/// Blocking reads need little memory, and are released when their clients disconnect.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn idle_reads_are_cheap_and_leave_nothing() {
    if is_consul() {
        return;
    }
    let reads = number("PORTOLAN_IDLE_READS", 5_000);
    if !allow_files(reads + SPARE_FILES) {
        return skip("idle reads", "this process may not open enough files");
    }
    let many = format!("limits {{ http_max_conns_per_client = {} }}", reads + SPARE_FILES);
    let agent = Agent::dev_with(&[&many]).await;
    let (first, again) = idle_cost(&agent, reads, false).await;
    println!("{reads} idle reads cost {first} bytes each, and {again} in the fourth round");
    assert!(first <= IDLE_BYTES_MAX, "{first} bytes for each idle read");
    assert!(again <= 2 * first, "{first} bytes for each, then {again}");
    drop(agent);
    if !is_benchmark() {
        return;
    }

    let consul = peers().join("usr/bin/consul");
    if !consul.exists() {
        return skip("idle reads of the real Consul", "Consul is not fetched: run .ci/peers");
    }
    let consul = Agent::dev_of(consul, &[&many]).await;
    let (theirs, _) = idle_cost(&consul, reads, true).await;
    println!("the real Consul: {theirs} bytes each");
    assert!(first < theirs, "{first} bytes each, the real Consul {theirs}");
}

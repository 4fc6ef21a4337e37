//! A write load. It writes each key once, records each outcome, and finally checks the store
//! against these outcomes.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use base64::Engine;
use futures::future::join_all;
use parking_lot::Mutex;
use serde_json::Value;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::{Http, back_off, until};

/// A request that takes longer has an unknown outcome.
const REQUEST_LIMIT: Duration = Duration::from_secs(5);
const LIMIT: Duration = Duration::from_mins(2);

/// The outcome of a write, as the client sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Acknowledged,
    /// The server refused the write or never received it, so it must not be in the store.
    Refused,
    Unknown,
}

/// Sends one write and returns its outcome.
pub(crate) async fn write(http: &Http, path: &str, body: &str) -> Outcome {
    match http.try_put(path, body).await {
        Ok(reply) if reply.status == 200 => match reply.text().as_str() {
            "true" => Outcome::Acknowledged,
            "false" => Outcome::Refused,
            other => panic!("a write was answered with {other:?}"),
        },
        Ok(reply) if is_definite_refusal(&reply.text()) => Outcome::Refused,
        Ok(reply) if reply.status < 500 => panic!("{}: {}", reply.status, reply.text()),
        Err(error) if error.is_connect() => Outcome::Refused,
        _ => Outcome::Unknown,
    }
}

/// Whether this error text guarantees that the write was not applied.
pub(crate) fn is_definite_refusal(text: &str) -> bool {
    text == "No cluster leader" || text.starts_with("not applied:")
}

/// Decodes the base64 value of an entry of the KV API.
pub(crate) fn decoded(entry: &Value) -> String {
    let value = entry["Value"].as_str().expect("a value");
    let bytes = base64::engine::general_purpose::STANDARD.decode(value).expect("base64");
    String::from_utf8(bytes).expect("text")
}

/// Running writers. Each one moves to the next server when a write fails.
pub(crate) struct Load {
    shared: Arc<Shared>,
    writers: JoinSet<(usize, Vec<Outcome>)>,
    began: Instant,
}

/// The state that the writers share.
struct Shared {
    stop: AtomicBool,
    servers: Mutex<Arc<[Ipv4Addr]>>,
    acknowledged: AtomicU64,
    pauses: Mutex<Pauses>,
}

/// The time of the last acknowledgement, and the longest gap between two.
struct Pauses {
    last: Instant,
    longest: Duration,
    /// When the longest gap ended.
    at: Instant,
}

/// The results of a load.
pub(crate) struct LoadReport {
    /// The outcomes of each writer's writes, in order.
    outcomes: Vec<Vec<Outcome>>,
    /// How long the writers ran.
    pub(crate) took: Duration,
    /// The longest time in which no write was acknowledged, and when it ended.
    pub(crate) longest_pause: (Duration, Instant),
}

impl Load {
    /// Starts `writers` writers and spreads them over the servers.
    pub(crate) fn start(writers: usize, servers: &[Ipv4Addr]) -> Self {
        let began = Instant::now();
        let shared = Arc::new(Shared {
            stop: AtomicBool::new(false),
            servers: Mutex::new(servers.into()),
            acknowledged: AtomicU64::new(0),
            pauses: Mutex::new(Pauses { last: began, longest: Duration::ZERO, at: began }),
        });
        let mut set = JoinSet::new();
        for writer in 0..writers {
            set.spawn(write_until_stopped(Arc::clone(&shared), writer));
        }
        Self { shared, writers: set, began }
    }

    /// Replaces the servers that the writers use. Some of them may be down.
    pub(crate) fn set_servers(&self, servers: &[Ipv4Addr]) {
        *self.shared.servers.lock() = servers.into();
    }

    /// Waits until `more` further writes were acknowledged.
    pub(crate) async fn wait_for_writes(&self, more: u64) {
        let count = || self.shared.acknowledged.load(Ordering::Relaxed);
        let from = count();
        let enough = || async { (count() >= from + more).then_some(()) };
        until(&format!("{more} more writes are acknowledged"), LIMIT, enough).await;
    }

    /// Stops the writers after their current write, and returns the results.
    pub(crate) async fn stop(self) -> LoadReport {
        self.shared.stop.store(true, Ordering::Relaxed);
        let took = self.began.elapsed();
        let mut outcomes = self.writers.join_all().await;
        outcomes.sort_by_key(|(writer, _)| *writer);
        let outcomes = outcomes.into_iter().map(|(_, outcomes)| outcomes).collect();
        let pauses = self.shared.pauses.lock();
        LoadReport { outcomes, took, longest_pause: (pauses.longest, pauses.at) }
    }
}

impl Shared {
    fn acknowledged(&self) {
        self.acknowledged.fetch_add(1, Ordering::Relaxed);
        let now = Instant::now();
        let mut pauses = self.pauses.lock();
        let pause = now.saturating_duration_since(pauses.last);
        if pause > pauses.longest {
            pauses.longest = pause;
            pauses.at = now;
        }
        pauses.last = pauses.last.max(now);
    }
}

/// Writes unique keys, each once, until the load is stopped.
async fn write_until_stopped(shared: Arc<Shared>, writer: usize) -> (usize, Vec<Outcome>) {
    let mut clients: BTreeMap<Ipv4Addr, Http> = BTreeMap::new();
    let mut outcomes = Vec::new();
    let mut at = writer;
    while !shared.stop.load(Ordering::Relaxed) {
        let servers = Arc::clone(&shared.servers.lock());
        let server = servers[at % servers.len()];
        let client = || Http::with_limit(SocketAddr::from((server, 8500)), REQUEST_LIMIT);
        let http = clients.entry(server).or_insert_with(client);
        let (key, value) = unique(writer, outcomes.len());
        let outcome = write(http, &format!("/v1/kv/{key}"), &value).await;
        outcomes.push(outcome);
        if outcome == Outcome::Acknowledged {
            shared.acknowledged();
        } else {
            at += 1;
            back_off().await;
        }
    }
    (writer, outcomes)
}

/// Returns the key and the value of a writer's `nth` write.
fn unique(writer: usize, nth: usize) -> (String, String) {
    (format!("load/{writer}/{nth}"), format!("write {nth} of writer {writer}"))
}

impl LoadReport {
    /// How many writes had this outcome.
    pub(crate) fn count(&self, outcome: Outcome) -> usize {
        self.outcomes.iter().flatten().filter(|found| **found == outcome).count()
    }

    /// Acknowledged writes per second.
    pub(crate) fn rate(&self) -> f64 {
        let count = u32::try_from(self.count(Outcome::Acknowledged)).expect("fewer than 2^32");
        f64::from(count) / self.took.as_secs_f64()
    }

    /// Summarizes the results in one line.
    pub(crate) fn summary(&self) -> String {
        let count = |outcome| self.count(outcome);
        format!(
            "{} acknowledged, {} refused, {} unknown in {:?}: {:.0} a second, longest pause {:?}",
            count(Outcome::Acknowledged),
            count(Outcome::Refused),
            count(Outcome::Unknown),
            self.took,
            self.rate(),
            self.longest_pause.0
        )
    }

    /// Reads all keys from each server's local state. Panics if they contradict the recorded
    /// outcomes.
    ///
    /// A linearizable read comes first, so that the server has applied all acknowledged writes.
    pub(crate) async fn verify(&self, servers: &[Ipv4Addr]) {
        for server in servers {
            let http = Http::new(SocketAddr::from((*server, 8500)));
            http.get("/v1/kv/none?consistent").await;
            let writers = (0..self.outcomes.len()).map(|writer| self.violations(&http, writer));
            let violations: Vec<String> = join_all(writers).await.concat();
            let first = violations.iter().take(20).cloned().collect::<Vec<_>>().join("\n");
            assert!(violations.is_empty(), "{server}: {} violations:\n{first}", violations.len());
        }
    }

    async fn violations(&self, server: &Http, writer: usize) -> Vec<String> {
        let reply = server.get(&format!("/v1/kv/load/{writer}/?recurse&stale")).await;
        let found = if reply.status == 404 { Value::Array(Vec::new()) } else { reply.json() };
        let found = found.as_array().expect("the value is an array").iter();
        let mut stored: BTreeMap<String, String> = found
            .map(|entry| (entry["Key"].as_str().expect("a key").to_owned(), decoded(entry)))
            .collect();
        let mut violations = Vec::new();
        for (nth, outcome) in self.outcomes[writer].iter().enumerate() {
            let (key, value) = unique(writer, nth);
            match (outcome, stored.remove(&key)) {
                (Outcome::Acknowledged, None) => {
                    violations.push(format!("{key} was acknowledged and is lost"));
                }
                (Outcome::Refused, Some(_)) => {
                    violations.push(format!("{key} was refused but exists"));
                }
                (_, Some(found)) if found != value => {
                    violations.push(format!("{key} holds {found:?}"));
                }
                _ => {}
            }
        }
        violations
            .extend(stored.into_keys().map(|key| format!("{key} exists but was never written")));
        violations
    }
}

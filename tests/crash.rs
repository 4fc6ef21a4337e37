//! Kills servers with SIGKILL under a write load, round after round. Afterwards every acknowledged
//! write must exist, and no refused or unwritten key may.
//!
//! | variable | meaning |
//! |---|---|
//! | `PORTOLAN_CRASH_ROUNDS` | the number of rounds (30) |
//! | `PORTOLAN_CRASH_SEED` | the seed that selects the killed servers; every run prints it |
//!
//! Every third round kills all three servers at once, because only then does an acknowledged write
//! depend on what has reached the disk. In the tree that `.ci/planted` makes, `PORTOLAN_PLANTED=B01
//! cargo test --test all crash` must fail: that bug acknowledges too early.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use futures::future::join_all;
use parking_lot::Mutex;
use serde_json::Value;
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::harness::{
    Cluster, Http, Outcome, Rng, back_off, decoded, is_consul, setting, until, write,
};

const ROUNDS: usize = 30;
const WRITERS: usize = 9;
const COUNTERS: usize = 3;
/// Acknowledged writes before a kill, and again before the dead server is started.
const WRITES_BEFORE: u64 = 150;
const WRITES_AFTER: u64 = 50;
/// All servers are killed at once in every round of this many.
const ALL_EVERY: usize = 3;
/// A request that takes longer has an unknown outcome.
const REQUEST_LIMIT: Duration = Duration::from_secs(5);
const LIMIT: Duration = Duration::from_mins(1);

/// One attempt to increment a counter.
struct Increment {
    counter: usize,
    to: u64,
    tag: String,
    outcome: Outcome,
}

/// The history that all writers share.
#[derive(Default)]
struct History {
    round: AtomicUsize,
    acknowledged: AtomicU64,
    stop: AtomicBool,
    /// The outcomes of the writes of each (writer, round), in order. The position is part of the
    /// key.
    unique: Mutex<BTreeMap<(usize, usize), Vec<Outcome>>>,
    increments: Mutex<Vec<Increment>>,
}

impl History {
    /// Records that a write is about to be sent, and returns its position.
    fn begin_write(&self, writer: usize, round: usize) -> usize {
        let mut unique = self.unique.lock();
        let row = unique.entry((writer, round)).or_default();
        row.push(Outcome::Unknown);
        row.len() - 1
    }

    /// Records the outcome of a write.
    fn finish_write(&self, (writer, round, position): (usize, usize, usize), outcome: Outcome) {
        let mut unique = self.unique.lock();
        unique.get_mut(&(writer, round)).expect("the write was recorded")[position] = outcome;
    }

    fn count(&self, outcome: Outcome) {
        if outcome == Outcome::Acknowledged {
            self.acknowledged.fetch_add(1, Ordering::Relaxed);
        }
    }

    fn is_running(&self) -> bool {
        !self.stop.load(Ordering::Relaxed)
    }
}

/// Writes unique keys, each once, until the test stops.
async fn write_unique(history: Arc<History>, writer: usize, servers: Vec<Http>) {
    let mut at = writer;
    while history.is_running() {
        let round = history.round.load(Ordering::Relaxed);
        let position = history.begin_write(writer, round);
        let (path, body) = unique_write(writer, round, position);
        let outcome = write(&servers[at % servers.len()], &path, &body).await;
        history.finish_write((writer, round, position), outcome);
        history.count(outcome);
        if outcome != Outcome::Acknowledged {
            at += 1;
            back_off().await;
        }
    }
}

fn unique_write(writer: usize, round: usize, position: usize) -> (String, String) {
    let key = format!("/v1/kv/crash/{writer}/{round}/{position}");
    (key, format!("written by {writer} in round {round} as number {position}"))
}

/// Increments counters by compare-and-swap until the test stops.
async fn increment_counters(history: Arc<History>, writer: usize, servers: Vec<Http>) {
    let mut nth = 0_usize;
    let mut at = writer;
    while history.is_running() {
        nth += 1;
        let counter = (writer + nth) % COUNTERS;
        let http = &servers[at % servers.len()];
        let Some((count, index)) = read_counter(http, counter).await else {
            at += 1;
            back_off().await;
            continue;
        };
        let (to, tag) = (count + 1, format!("{writer}-{nth}"));
        let path = format!("/v1/kv/count/{counter}?cas={index}");
        let outcome = write(http, &path, &format!("{to} {tag}")).await;
        history.increments.lock().push(Increment { counter, to, tag, outcome });
        history.count(outcome);
        if outcome == Outcome::Unknown {
            at += 1;
        }
    }
}

/// Returns a counter's value and index, which are both zero before it exists.
async fn read_counter(http: &Http, counter: usize) -> Option<(u64, u64)> {
    let reply = http.try_get(&format!("/v1/kv/count/{counter}")).await.ok()?;
    match reply.status {
        404 => Some((0, 0)),
        200 => {
            let json = reply.json();
            let (count, _) = counter_parts(&json[0]);
            Some((count, json[0]["ModifyIndex"].as_u64()?))
        }
        _ => None,
    }
}

/// Parses a counter: its count, and the tag of the increment that wrote it.
fn counter_parts(entry: &Value) -> (u64, String) {
    let text = decoded(entry);
    let (count, tag) = text.split_once(' ').expect("a counter has a count and a tag");
    (count.parse().expect("a count"), tag.to_owned())
}

fn seeded() -> Rng {
    let given = setting("PORTOLAN_CRASH_SEED").and_then(|text| text.parse().ok());
    let (random, _) = uuid::Uuid::new_v4().as_u64_pair();
    Rng::new(given.unwrap_or(random))
}

/// Waits until `more` further writes were acknowledged.
async fn wait_for_writes(history: &History, more: u64) {
    let from = history.acknowledged.load(Ordering::Relaxed);
    let enough =
        || async { (history.acknowledged.load(Ordering::Relaxed) >= from + more).then_some(()) };
    until(&format!("{more} more writes are acknowledged"), LIMIT, enough).await;
}

async fn round(cluster: &mut Cluster, history: &History, rng: &mut Rng) {
    wait_for_writes(history, WRITES_BEFORE).await;
    if history.round.load(Ordering::Relaxed) % ALL_EVERY == ALL_EVERY - 1 {
        join_all(cluster.servers.iter_mut().map(crate::harness::Agent::kill)).await;
        for server in &mut cluster.servers {
            server.start();
        }
    } else {
        let victim = rng.below(cluster.servers.len());
        cluster.servers[victim].kill().await;
        wait_for_writes(history, WRITES_AFTER).await;
        cluster.servers[victim].start();
    }
    wait_for_writes(history, 1).await;
    history.round.fetch_add(1, Ordering::Relaxed);
}

#[tokio::test]
async fn nothing_acknowledged_is_lost() {
    let rounds = setting("PORTOLAN_CRASH_ROUNDS").and_then(|text| text.parse().ok());
    let rounds: usize = rounds.unwrap_or(ROUNDS);
    let mut rng = seeded();
    println!("crash: PORTOLAN_CRASH_SEED={}", rng.0);
    let mut cluster = Cluster::start().await;
    let history = Arc::new(History::default());
    let servers = || {
        let clients = cluster.http_clients();
        clients.iter().map(|http| Http::with_limit(http.address(), REQUEST_LIMIT)).collect()
    };
    let mut writers = JoinSet::new();
    for writer in 0..WRITERS {
        writers.spawn(write_unique(Arc::clone(&history), writer, servers()));
    }
    for writer in 0..COUNTERS {
        writers.spawn(increment_counters(Arc::clone(&history), writer, servers()));
    }
    let began = Instant::now();
    for _ in 0..rounds {
        round(&mut cluster, &history, &mut rng).await;
    }
    let took = began.elapsed();
    history.stop.store(true, Ordering::Relaxed);
    while let Some(ended) = writers.join_next().await {
        ended.expect("no writer panicked");
    }
    for server in &mut cluster.servers {
        server.wait_until_ready().await;
    }
    cluster.wait_for_voters().await;
    println!("crash: {rounds} rounds in {took:?}");
    let violations = verify(&cluster, &history).await;
    assert!(
        violations.is_empty(),
        "{} violations, starting with:\n{}\n",
        violations.len(),
        first_lines(&violations)
    );
    if !is_consul() {
        println!("crash: the replicas agree: {}", cluster.wait_for_same_state(LIMIT).await);
    }
}

fn first_lines(violations: &[String]) -> String {
    violations.iter().take(20).cloned().collect::<Vec<_>>().join("\n")
}

/// Checks the store against the history, and returns all violations.
async fn verify(cluster: &Cluster, history: &History) -> Vec<String> {
    let http = cluster.servers[cluster.leader().await].http();
    let unique = std::mem::take(&mut *history.unique.lock());
    let mut violations = Vec::new();
    let mut counts = [0_usize; 3];
    let mut found_all = 0;
    for ((writer, round), outcomes) in &unique {
        let reply = http.get(&format!("/v1/kv/crash/{writer}/{round}/?recurse&consistent")).await;
        let stored = if reply.status == 404 { Value::Array(Vec::new()) } else { reply.json() };
        let stored: BTreeMap<String, String> = stored
            .as_array()
            .expect("the value is an array")
            .iter()
            .map(|entry| (entry["Key"].as_str().expect("a key").to_owned(), decoded(entry)))
            .collect();
        found_all += stored.len();
        for (position, outcome) in outcomes.iter().enumerate() {
            counts[*outcome as usize] += 1;
            let (path, body) = unique_write(*writer, *round, position);
            let key = path.trim_start_matches("/v1/kv/");
            match (outcome, stored.get(key)) {
                (Outcome::Acknowledged, None) => {
                    violations.push(format!("{key} was acknowledged and is lost"));
                }
                (Outcome::Refused, Some(_)) => {
                    violations.push(format!("{key} was refused but exists"));
                }
                (_, Some(value)) if *value != body => {
                    violations.push(format!("{key} holds {value:?}"));
                }
                _ => {}
            }
        }
        if stored.len() > outcomes.len() {
            violations.push(format!("crash/{writer}/{round}/ has more keys than were written"));
        }
    }
    let keys = http.get("/v1/kv/crash/?keys&consistent").await.json();
    if keys.as_array().map(Vec::len) != Some(found_all) {
        violations.push("there are keys that were never written".to_owned());
    }
    let [acknowledged, refused, unknown] = counts;
    println!(
        "crash: keys: {acknowledged} acknowledged, {refused} refused, {unknown} \
         unknown, {found_all} stored"
    );
    let increments = std::mem::take(&mut *history.increments.lock());
    verify_counters(&http, &increments, &mut violations).await;
    violations
}

/// Checks that each value of a counter came from exactly one increment, and that no acknowledged
/// increment is lost.
async fn verify_counters(http: &Http, increments: &[Increment], violations: &mut Vec<String>) {
    for counter in 0..COUNTERS {
        let reply = http.get(&format!("/v1/kv/count/{counter}?consistent")).await.json();
        let (last, tag) = counter_parts(&reply[0]);
        let own = || increments.iter().filter(move |increment| increment.counter == counter);
        let mut acknowledged = BTreeSet::new();
        for increment in own().filter(|increment| increment.outcome == Outcome::Acknowledged) {
            if !acknowledged.insert(increment.to) {
                violations
                    .push(format!("counter {counter} was incremented to {} twice", increment.to));
            }
            if increment.to > last {
                violations
                    .push(format!("counter {counter} lost its increment to {}", increment.to));
            }
        }
        let possible: BTreeSet<u64> = own()
            .filter(|increment| increment.outcome == Outcome::Unknown)
            .map(|increment| increment.to)
            .collect();
        for to in (1..=last).filter(|to| !acknowledged.contains(to) && !possible.contains(to)) {
            violations.push(format!("counter {counter} passed {to} without an increment"));
        }
        let by = own().find(|increment| increment.to == last && increment.tag == tag);
        if by.is_none_or(|increment| increment.outcome == Outcome::Refused) {
            violations.push(format!(
                "counter {counter} is {last} with tag {tag}, but no such increment succeeded"
            ));
        }
        let outcome = |wanted| own().filter(|increment| increment.outcome == wanted).count();
        println!(
            "crash: counter {counter} at {last}: {} acknowledged, {} refused, {} unknown",
            acknowledged.len(),
            outcome(Outcome::Refused),
            outcome(Outcome::Unknown)
        );
    }
}

//! The writers of the counters and their watchers, the same for each protocol. All run on one thread.

use std::cell::Cell;
use std::net::Ipv4Addr;
use std::rc::Rc;
use std::time::Duration;

use anyhow::Result;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, Interval, MissedTickBehavior, interval_at, sleep, timeout};

use super::counter::{Counter, Observation, State};
use super::protocol::{Protocol, in_time};

/// The writers of one protocol.
pub(super) const WRITERS: u32 = 8;
/// How long a write, a notification or a change of the cluster may take, with all attempts.
pub(super) const LIMIT: Duration = Duration::from_mins(1);
const WATCHERS_PER_KEY: usize = 2;
const RETRY_PAUSE: Duration = Duration::from_millis(200);
/// After a failure, a client returns to its own server this soon. Otherwise all clients would gather at the server
/// that is never killed, and its memory would grow for that reason.
const DETOUR: Duration = Duration::from_secs(5);

/// What all clients share.
pub(super) struct Load {
    pub(super) servers: Vec<Ipv4Addr>,
    pub(super) began: Instant,
    /// The time between two writes of one writer.
    pub(super) write_period: Duration,
    pub(super) is_stopping: Cell<bool>,
}

impl Load {
    fn server(&self, number: usize) -> Ipv4Addr {
        self.servers[number % self.servers.len()]
    }

    /// All clients tick at the same moments, so their writes share syncs and cost little processor time.
    pub(super) fn ticks(&self, period: Duration) -> Interval {
        let mut ticks = interval_at(self.began, period);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
        ticks
    }
}

/// What the clients of one protocol have done.
#[derive(Default)]
pub(super) struct Totals {
    pub(super) acknowledged: watch::Sender<u64>,
    pub(super) unknown: Cell<u64>,
    pub(super) events: Cell<u64>,
    pub(super) watch_failures: Cell<u64>,
    pub(super) sessions: Cell<u64>,
}

/// The place of one client in the load.
#[derive(Clone)]
pub(super) struct Client {
    pub(super) load: Rc<Load>,
    pub(super) totals: Rc<Totals>,
    /// It chooses the client's own server.
    pub(super) number: usize,
}

impl Client {
    /// The client's own server, or the one that comes `offset` after it.
    pub(super) fn server(&self, offset: usize) -> Ipv4Addr {
        self.load.server(self.number + offset)
    }
}

/// The running clients. A client that finds a violation panics.
#[derive(Default)]
pub(super) struct Tasks {
    /// These make their last checks and end when the load stops.
    pub(super) writers: JoinSet<()>,
    /// These never end.
    pub(super) background: JoinSet<()>,
}

/// Starts the writers of one protocol, and so many watchers.
pub(super) fn start<P: Protocol>(first: &Client, watchers: usize, tasks: &mut Tasks) {
    let client = |number| Client { number, ..first.clone() };
    let mut keys: Vec<Key> = (0..watchers.div_ceil(WATCHERS_PER_KEY))
        .map(|number| Key { name: format!("/soak-{}-{number}", P::NAME), ..Key::default() })
        .collect();
    for number in 0..watchers {
        let key = &mut keys[number / WATCHERS_PER_KEY];
        let (sender, receiver) = watch::channel(0);
        key.watchers.push(receiver);
        tasks.background.spawn_local(keep_watching::<P>(client(number), key.name.clone(), sender));
    }
    for left in (1..=WRITERS as usize).rev() {
        let share = keys.drain(..keys.len() / left).collect();
        tasks.writers.spawn_local(keep_writing::<P>(client(left), share));
    }
}

#[derive(Default)]
struct Key {
    name: String,
    counter: Counter,
    /// The last count that each watcher has received.
    watchers: Vec<watch::Receiver<u64>>,
}

impl Key {
    fn observe(&mut self, observation: Observation) {
        if let Err(violation) = self.counter.observe(observation) {
            panic!("{violation:?} of {}: {observation:?} after {:?}", self.name, self.counter);
        }
    }

    /// Waits until no watcher is more than `lag` counts behind. No write may be in doubt.
    async fn wait_for_watchers(&mut self, lag: u64) {
        let count = self.counter.confirmed.count;
        let expected = count.saturating_sub(lag)..=count;
        for watcher in &mut self.watchers {
            drop(timeout(LIMIT, watcher.wait_for(|seen| seen >= expected.start())).await);
            let seen = *watcher.borrow();
            assert!(expected.contains(&seen), "a watcher of {} is at {seen} of {count}", self.name);
        }
    }
}

/// A connection that moves to the next server after a failure.
pub(super) struct Connection<P> {
    client: Client,
    open: Option<P>,
    failures: usize,
    failed_at: Instant,
}

impl<P: Protocol> Connection<P> {
    pub(super) fn new(client: Client) -> Self {
        Self { client, open: None, failures: 0, failed_at: Instant::now() }
    }

    async fn call<T>(&mut self, request: impl AsyncFnOnce(&mut P) -> Result<T>) -> Result<T> {
        if self.failures > 0 && self.failed_at.elapsed() > DETOUR {
            self.failures = 0;
            self.open = None;
        }
        let attempt = async {
            let mut open = match self.open.take() {
                Some(open) => open,
                None => P::connect(self.client.server(self.failures)).await?,
            };
            let answer = request(&mut open).await?;
            self.open = Some(open);
            Ok(answer)
        };
        let outcome = in_time(Box::pin(attempt)).await;
        if outcome.is_err() {
            self.failures += 1;
            self.failed_at = Instant::now();
            sleep(RETRY_PAUSE).await;
        }
        outcome
    }

    /// Reads a key from the first server that answers.
    pub(super) async fn read(&mut self, key: &str) -> State {
        let began = Instant::now();
        loop {
            match self.call(async |open| open.read(key).await).await {
                Ok(state) => return state,
                Err(error) => assert!(began.elapsed() < LIMIT, "{key} can't be read: {error:#}"),
            }
        }
    }

    /// Raises a counter by one. Afterwards no write of it is in doubt.
    async fn raise(&mut self, key: &mut Key) {
        let began = Instant::now();
        let from = key.counter.confirmed;
        while key.counter.confirmed == from {
            let outcome = self.call(async |open| open.raise(&key.name, from).await).await;
            assert!(began.elapsed() < LIMIT, "{} can't be written: {outcome:?}", key.name);
            let observation = outcome.unwrap_or(Observation::Unknown);
            key.observe(observation);
            if key.counter.is_in_doubt {
                self.client.totals.unknown.update(|count| count + 1);
                let state = self.read(&key.name).await;
                key.observe(Observation::Read(state));
            } else {
                self.client.totals.acknowledged.send_modify(|count| *count += 1);
            }
        }
    }
}

async fn keep_writing<P: Protocol>(client: Client, mut keys: Vec<Key>) {
    assert!(!keys.is_empty(), "there are too few watchers to give each writer a key");
    let mut connection = Connection::<P>::new(client.clone());
    let mut ticks = client.load.ticks(client.load.write_period);
    while !client.load.is_stopping.get() {
        for key in &mut keys {
            ticks.tick().await;
            key.wait_for_watchers(P::PROMISE.lag_max()).await;
            connection.raise(key).await;
        }
    }
    // Each server answers from its own replica.
    for number in 0..client.load.servers.len() {
        let mut connection = Connection::<P>::new(Client { number, ..client.clone() });
        for key in &mut keys {
            let state = connection.read(&key.name).await;
            key.observe(Observation::Read(state));
            key.wait_for_watchers(0).await;
        }
    }
}

async fn keep_watching<P: Protocol>(client: Client, key: String, seen: watch::Sender<u64>) {
    let receive = |count| {
        let before = seen.send_replace(count);
        if let Err(violation) = P::PROMISE.check(before, count) {
            panic!("{violation:?} of {key}: {count} after {before}");
        }
        client.totals.events.update(|events| events + count - before);
    };
    let mut position = P::Position::default();
    let other = client.server(1 + client.number % 2);
    // The key's writer fails the test if these attempts keep failing.
    loop {
        drop(P::watch(client.server(0), &key, &mut position, &receive).await);
        client.totals.watch_failures.update(|count| count + 1);
        sleep(RETRY_PAUSE).await;
        drop(timeout(DETOUR, P::watch(other, &key, &mut position, &receive)).await);
    }
}

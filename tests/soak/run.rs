//! The course of a soak: the kills, the samples of memory, and the final checks.
//!
//! A restart would hide a leak. So the first server is never killed, and it leads most of the time. Before each
//! kill it hands over to one of the other two, in turns. Each sixth of the run has an even number of kills, so
//! those two are compared at the same ages.

use std::cell::Cell;
use std::num::NonZeroU32;
use std::rc::Rc;
use std::time::Duration;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::task::LocalSet;
use tokio::time::{Instant, sleep_until, timeout};

use super::consul::Consul;
use super::etcd::{Etcd, keep_compacting, wait_until_disconnected};
use super::load::{self, Client, LIMIT, Load, Tasks, Totals, WRITERS};
use super::memory::Series;
use super::protocol::Protocol;
use super::sessions::come_and_go;
use super::zookeeper::ZooKeeper;
use crate::etcd::harness::three_servers;
use crate::harness::{Cluster, setting, until};
use crate::zookeeper::ensemble::{ZOOKEEPER_PORT, address_of, wait_for_port};

/// The server that is never killed.
const SURVIVOR: usize = 0;
const PROTOCOLS: u32 = 3;
const KILLS_PER_HOUR: u32 = 12;
/// In a shorter run, caches still fill during the second sixth, so memory is only printed.
const FULL_LENGTH: Duration = Duration::from_hours(1);
const MANY_CONNECTIONS: &str = "zookeeper { max_connections_per_client = 0 }";

struct Plan {
    length: Duration,
    kills: u32,
    watchers: usize,
    /// The writes of counters in a second, in all protocols together.
    rate: u32,
}

impl Plan {
    fn from_settings() -> Self {
        let number =
            |name: &str| setting(name).map(|text| text.parse::<NonZeroU32>().expect(name).get());
        let rate = number("PORTOLAN_SOAK_RATE").unwrap_or(240);
        match number("PORTOLAN_SOAK_MINUTES") {
            Some(minutes) => Self {
                length: Duration::from_mins(minutes.into()),
                kills: KILLS_PER_HOUR * minutes.div_ceil(60),
                watchers: 1000,
                rate,
            },
            None => Self { length: Duration::from_secs(2), kills: 1, watchers: 48, rate },
        }
    }
}

/// The memory of one server over all its starts.
struct Usage {
    started: Instant,
    resident: Series,
    /// The part that is not the program's own pages.
    anonymous: Series,
}

struct Soak {
    plan: Plan,
    cluster: Cluster,
    load: Rc<Load>,
    totals: Vec<(&'static str, Rc<Totals>)>,
    usage: Vec<Usage>,
    minutes_reported: u64,
}

#[tokio::test]
async fn three_protocols_lose_nothing_while_leaders_are_killed() {
    if !crate::harness::has_programs(&["ss"]) {
        return;
    }
    let files = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: files.maximum, ..files }).unwrap();
    LocalSet::new().run_until(Box::pin(run(Plan::from_settings()))).await;
}

async fn run(plan: Plan) {
    let mut soak = Soak::new(plan).await;
    let mut tasks = Tasks::default();
    let third = soak.plan.watchers / 3;
    soak.start::<Consul>(soak.plan.watchers - 2 * third, &mut tasks);
    soak.start::<Etcd>(third, &mut tasks);
    soak.start::<ZooKeeper>(third, &mut tasks);
    tasks.background.spawn_local(keep_compacting(soak.load.servers[SURVIVOR]));
    let course = async { tokio::join!(soak.kill_leaders(), tasks.writers.join_all()) };
    tokio::select! {
        biased;
        ended = tasks.background.join_next() => panic!("a client has failed: {ended:?}"),
        _ = course => {}
    }
    tasks.background.shutdown().await;
    let state = soak.cluster.wait_for_same_state(LIMIT).await;
    println!("no write is lost and no event is missed; all replicas have {state}");
    for server in &soak.load.servers {
        wait_until_disconnected(*server).await;
    }
    soak.conclude();
}

impl Soak {
    async fn new(plan: Plan) -> Self {
        let started = Instant::now();
        let cluster = three_servers(&[ZOOKEEPER_PORT, MANY_CONNECTIONS]).await;
        let mut usage = Vec::new();
        for server in &cluster.servers {
            wait_for_port(address_of(server)).await;
            usage.push(Usage {
                started,
                resident: Series::default(),
                anonymous: Series::default(),
            });
        }
        let load = Rc::new(Load {
            servers: cluster.addresses(),
            began: Instant::now(),
            write_period: Duration::from_secs(1) * PROTOCOLS * WRITERS / plan.rate,
            is_stopping: Cell::new(false),
        });
        Self { plan, cluster, load, totals: Vec::new(), usage, minutes_reported: 0 }
    }

    fn start<P: Protocol>(&mut self, watchers: usize, tasks: &mut Tasks) {
        let client = Client { load: Rc::clone(&self.load), totals: Rc::default(), number: 0 };
        self.totals.push((P::NAME, Rc::clone(&client.totals)));
        load::start::<P>(&client, watchers, tasks);
        tasks.writers.spawn_local(come_and_go::<P>(client));
    }

    /// Kills a leader in the middle of each period, and stops the load after the last one.
    async fn kill_leaders(&mut self) {
        let period = self.plan.length / self.plan.kills;
        for round in 0..self.plan.kills {
            let victim = 1 + round as usize % 2;
            let due = period * round + period / 2;
            self.sample_until(due.saturating_sub(period / 5)).await;
            self.make_leader(victim).await;
            self.sample_until(due).await;
            self.make_leader(victim).await;
            // A write is most at risk just after its acknowledgement, and others are under way then.
            self.next_write(round as usize % self.totals.len()).await;
            self.kill_and_restart(victim).await;
            self.make_leader(SURVIVOR).await;
        }
        self.sample_until(self.plan.length).await;
        let has_sessions = || async {
            self.totals.iter().all(|(_, totals)| totals.sessions.get() > 0).then_some(())
        };
        until("each protocol has had a session", LIMIT, has_sessions).await;
        self.load.is_stopping.set(true);
    }

    async fn kill_and_restart(&mut self, victim: usize) {
        let killed = Instant::now();
        self.cluster.servers[victim].kill().await;
        self.cluster.leader().await;
        for protocol in 0..self.totals.len() {
            self.next_write(protocol).await;
        }
        let server = &mut self.cluster.servers[victim];
        println!(
            "killed the leader {}; all protocols write after {:.1?}",
            server.name(),
            killed.elapsed()
        );
        self.usage[victim].started = Instant::now();
        server.start();
        wait_for_port(address_of(server)).await;
        self.cluster.wait_for_voters().await;
    }

    async fn next_write(&self, protocol: usize) {
        let (name, totals) = &self.totals[protocol];
        let written = timeout(LIMIT * 2, totals.acknowledged.subscribe().changed()).await;
        assert!(written.is_ok(), "no write of {name} is acknowledged");
    }

    async fn make_leader(&self, index: usize) {
        let server = &self.cluster.servers[index];
        let id =
            std::fs::read_to_string(server.data_dir().join("node-id")).expect("a server has an id");
        let path = format!("/v1/operator/raft/transfer-leader?id={}", id.trim());
        let probe = || async {
            if self.cluster.leader().await == index {
                return Some(());
            }
            drop(server.http().send("POST", &path, &[], "").await);
            None
        };
        until(&format!("{} leads", server.name()), LIMIT, probe).await;
    }

    /// Samples the memory each second until this time of the run, and prints a line each minute.
    async fn sample_until(&mut self, end: Duration) {
        let began = self.load.began;
        while began.elapsed() < end {
            sleep_until((began + end).min(Instant::now() + Duration::from_secs(1))).await;
            let sixth = began.elapsed().as_millis() * 6 / self.plan.length.as_millis();
            let sixth = usize::try_from(sixth).expect("the number is small");
            let mut servers = Vec::new();
            for (server, usage) in self.cluster.servers.iter().zip(&mut self.usage) {
                let name = server.name();
                let bytes = |row| server.memory(row).unwrap_or_else(|| panic!("{name} has ended"));
                let resident = bytes("VmRSS");
                usage.resident.add(sixth, resident);
                usage.anonymous.add(sixth, bytes("RssAnon"));
                let age = usage.started.elapsed().as_secs();
                servers.push(format!("{name} {} MiB at age {age} s", resident >> 20));
            }
            let minute = began.elapsed().as_secs() / 60;
            if std::mem::replace(&mut self.minutes_reported, minute) < minute {
                let events: u64 = self.totals.iter().map(|(_, totals)| totals.events.get()).sum();
                println!(
                    "minute {minute}: {} writes, {events} events; {}",
                    self.writes(),
                    servers.join(", ")
                );
            }
        }
    }

    fn writes(&self) -> u64 {
        self.totals.iter().map(|(_, totals)| *totals.acknowledged.borrow()).sum()
    }

    /// Prints the figures of the run, and checks the memory.
    fn conclude(&self) {
        for (name, totals) in &self.totals {
            println!(
                "{name}: {} writes acknowledged, {} in doubt, {} events, {} broken watches, {} sessions",
                *totals.acknowledged.borrow(),
                totals.unknown.get(),
                totals.events.get(),
                totals.watch_failures.get(),
                totals.sessions.get(),
            );
        }
        if self.minutes_reported > 0 {
            for (server, usage) in self.cluster.servers.iter().zip(&self.usage) {
                println!("{} resident, by sixth: {}", server.name(), usage.resident);
                println!("{} anonymous, by sixth: {}", server.name(), usage.anonymous);
            }
        }
        if self.plan.length >= FULL_LENGTH {
            let rate = self.writes() / self.plan.length.as_secs();
            assert!(rate * 2 >= u64::from(self.plan.rate), "only {rate} writes a second were made");
            assert!(self.usage.iter().all(|usage| usage.resident.is_flat()), "memory is not flat");
        }
    }
}

//! The order of the measurements.

use std::iter::once;
use std::net::SocketAddr;

use anyhow::Context as _;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::sessions;
use crate::cluster::{Cluster, Kind, System};
use crate::comparison::{Figures, record, report};
use crate::figures::{float, per, short, whole};
use crate::generator::{Random, key, random_bytes};
use crate::leases::hold_leases;
use crate::load::{self, Plan, Sample};
use crate::options::Options;
use crate::rows::{ROWS, VALUE_BYTES};
use crate::steps::Size;
use crate::{consul, etcd, log, run, zookeeper};

/// The data set of the rates. A larger one would slow ZooKeeper down with its snapshots.
const LOADED: Size = Size { keys: 10_000, instances: 0 };
/// Nodes or keys in one transaction, while a data set is loaded.
const BATCH: usize = 64;
/// Sessions that load a data set.
const LOADERS: usize = 9;
/// The rows that are measured, and what the table calls their requests.
const REQUESTS: [(&str, &str); 2] = [("put-64", "writes"), ("get", "reads")];

#[derive(Clone, Copy)]
struct Protocol {
    name: &'static str,
    kind: Kind,
    port: u16,
}

const ZOOKEEPER: Protocol =
    Protocol { name: "ZooKeeper", kind: Kind::ZooKeeper, port: zookeeper::CLIENT_PORT };
const ETCD: Protocol = Protocol { name: "etcd", kind: Kind::Etcd, port: etcd::CLIENT_PORT };
const CONSUL: Protocol = Protocol { name: "Consul", kind: Kind::Consul, port: consul::HTTP_PORT };

/// Measures the systems, and returns the table.
pub(crate) async fn compare(options: &Options) -> anyhow::Result<String> {
    let systems = options.systems()?;
    let mut turns = Vec::new();
    for system in &systems {
        turns.push(Turn::prepare(system, options).await.context(system.name)?);
    }
    for run in 1..=options.runs {
        for turn in &mut turns {
            log(&format!("run {run} of {}, {}", options.runs, turn.system.name));
            turn.measure_rates().await.context(turn.system.name)?;
        }
    }
    let mut results = Vec::new();
    for turn in turns {
        let name = turn.system.name;
        results.push(turn.finish().await.context(name)?);
    }
    report(options, &systems, &results).await
}

struct Turn<'a> {
    cluster: Cluster,
    system: &'a System,
    options: &'a Options,
    figures: Figures,
}

impl<'a> Turn<'a> {
    /// Measures the memory of one cluster, and makes a second one ready for the load.
    async fn prepare(system: &'a System, options: &'a Options) -> anyhow::Result<Self> {
        log(system.name);
        let dir = options.data.join(system.name);
        let cluster = Cluster::start(system, &dir).await?;
        let mut turn = Self { cluster, system, options, figures: Figures::new() };
        turn.measure_memory("an idle server").await?;
        let nodes = options.keys.last().copied().unwrap_or(1);
        create_nodes(&turn.cluster.apis(), nodes).await?;
        turn.measure_memory(&format!("a server with {} nodes", whole(nodes))).await?;
        turn.cluster.stop().await?;

        turn.cluster = Cluster::start(system, &dir).await?;
        create_nodes(&turn.cluster.apis(), LOADED.keys).await?;
        let begin = Instant::now();
        while !system.is_portolan && begin.elapsed().as_secs() < options.jvm_warmup.into() {
            for (row, what) in REQUESTS {
                let rate = turn.drive(ZOOKEEPER, row).await?.rate;
                log(&format!("  warming up, {what} a second: {}", short(rate)));
            }
        }
        Ok(turn)
    }

    async fn finish(mut self) -> anyhow::Result<Figures> {
        log(self.system.name);
        if self.system.is_portolan {
            self.measure_mixed().await?;
        }
        self.cluster.check_alive()?;
        let count = self.options.sessions;
        let outcome = sessions::kill_leader(&mut self.cluster, count).await?;
        let title =
            format!("seconds until the {} sessions of a killed leader have moved", whole(count));
        self.record(&title, outcome.seconds);
        self.record("of these sessions, ended", outcome.ended.into());
        self.cluster.stop().await?;
        run::remove_data(&self.options.data.join(self.system.name))?;
        Ok(self.figures)
    }

    fn record(&mut self, title: &str, value: f64) {
        record(&mut self.figures, title, value);
    }

    async fn measure_memory(&mut self, what: &str) -> anyhow::Result<()> {
        sleep(self.options.settle()).await;
        let servers = self.cluster.memory()?;
        let resident: f64 = servers.iter().map(|memory| memory.resident).sum();
        self.record(&format!("resident MiB of {what}"), resident / float(servers.len() as u64));
        self.record(&format!("allocated MiB of {what}"), self.cluster.heap()?);
        Ok(())
    }

    async fn measure_rates(&mut self) -> anyhow::Result<()> {
        for (row, what) in REQUESTS {
            let sample = self.drive(ZOOKEEPER, row).await?;
            self.record(&format!("{what} a second, 64 connections"), sample.rate);
            self.record(&format!("ms of the {what}, p99"), sample.p99);
            let micros = sample.servers.cpu * 1e6;
            self.record(&format!("µs of the servers' processors for one of the {what}"), micros);
            self.record("processors that other programs used", sample.other_cores);
        }
        Ok(())
    }

    /// Drives each protocol alone, and then all together beside the leases of hosts.
    async fn measure_mixed(&mut self) -> anyhow::Result<()> {
        for protocol in [ETCD, CONSUL] {
            for first in (0..LOADED.keys).step_by(BATCH) {
                protocol.kind.write_all(self.apis(protocol)[0], &batch(first, LOADED.keys)).await?;
            }
        }
        let (protocols, apis) = ([ZOOKEEPER, ETCD, CONSUL], self.cluster.apis());
        for (row, what) in REQUESTS {
            let mut alone = Vec::new();
            for protocol in protocols {
                alone.push(self.drive(protocol, row).await?.rate);
            }
            // One long measurement, so that a lease has the time to end.
            let plan = Plan { measured: self.options.seconds() * self.options.runs, ..self.plan() };
            let [first, second, third] = protocols.map(|protocol| self.follow(plan, protocol, row));
            let leases = hold_leases(&apis, Instant::now() + plan.warmup + plan.measured);
            let (first, second, third, renewal) = tokio::try_join!(first, second, third, leases)?;
            let rates = alone.into_iter().zip([first.rate, second.rate, third.rate]);
            for (Protocol { name, .. }, (alone, mixed)) in protocols.into_iter().zip(rates) {
                self.record(&format!("{what} a second of {name}'s clients alone"), alone);
                let title =
                    format!("% of their {what} that {name}'s clients keep beside the others");
                self.record(&title, per(mixed, alone) * 100.0);
            }
            let title =
                format!("ms of the slowest renewal of a lease beside all {what}; none ended");
            self.record(&title, renewal);
        }
        Ok(())
    }

    fn apis(&self, protocol: Protocol) -> Vec<SocketAddr> {
        self.cluster.apis().iter().map(|api| (api.ip(), protocol.port).into()).collect()
    }

    fn plan(&self) -> Plan {
        Plan {
            warmup: self.options.warmup(),
            measured: self.options.seconds(),
            size: LOADED,
            rate: None,
        }
    }

    async fn drive(&self, protocol: Protocol, name: &str) -> anyhow::Result<Sample> {
        self.follow(self.plan(), protocol, name).await
    }

    async fn follow(&self, plan: Plan, protocol: Protocol, name: &str) -> anyhow::Result<Sample> {
        let row = *ROWS.iter().find(|row| row.name == name).context("no such row")?;
        let apis = self.apis(protocol);
        Ok(load::drive_as(protocol.kind, row, &apis, &self.cluster, plan).await?.checked(name))
    }
}

/// Creates the data set, as children of one node.
async fn create_nodes(apis: &[SocketAddr], count: u32) -> anyhow::Result<()> {
    let parent = zookeeper::create_all([("bench".to_owned(), Vec::new())]);
    zookeeper::send(apis[0], once(parent)).await?;
    let mut loaders = JoinSet::new();
    for loader in 0..LOADERS {
        let firsts = (0..count).step_by(BATCH).skip(loader).step_by(LOADERS);
        let requests = firsts.map(move |first| zookeeper::create_all(batch(first, count)));
        loaders.spawn(zookeeper::send(apis[loader % apis.len()], requests));
    }
    let loaded: anyhow::Result<()> = loaders.join_all().await.into_iter().collect();
    loaded.context("cannot load the data")
}

fn batch(first: u32, end: u32) -> Vec<(String, Vec<u8>)> {
    let mut random = Random::new(first.into());
    let entry = |number| (key(number), random_bytes(&mut random, VALUE_BYTES));
    (first..end).take(BATCH).map(entry).collect()
}

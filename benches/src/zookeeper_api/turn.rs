//! The order of the measurements.

use std::iter::once;
use std::net::SocketAddr;

use anyhow::Context as _;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::sessions;
use crate::cluster::{Cluster, Kind, System};
use crate::comparison::{Figures, report};
use crate::figures::{float, per, short, whole};
use crate::generator::{Random, key, random_bytes};
use crate::leases::hold_leases;
use crate::load::{self, Plan, Sample};
use crate::options::Options;
use crate::rows::{GET, PUT_1, PUT_64, Row, VALUE_BYTES};
use crate::steps::Size;
use crate::sync_limit::SyncLimits;
use crate::{consul, etcd, log, run, zookeeper};

/// The data set of the rates. A larger one would slow ZooKeeper down with its snapshots.
const LOADED: Size = Size { keys: 10_000, instances: 0 };
/// Nodes or keys in one transaction, while a data set is loaded.
const BATCH: usize = 64;
/// Sessions that load a data set.
const LOADERS: usize = 9;
/// The rows of the warm-up and of the mixed load, and what the table calls their requests.
const REQUESTS: [(Row, &str); 2] = [(PUT_64, "writes"), (GET, "reads")];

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
    run::create_folder(options)?;
    let rows: Vec<_> =
        [PUT_64, GET, PUT_1].into_iter().filter(|row| options.selects(row.name)).collect();
    let mut turns = Vec::new();
    for system in &systems {
        let turn = Turn::prepare(system, options).await.context(system.name)?;
        if !system.is_portolan && (!rows.is_empty() || options.selects("sessions")) {
            turn.warm_up().await.context(system.name)?;
        }
        turns.push(turn);
    }
    sleep(options.settle()).await;
    for run in 1..=options.runs {
        let mut limits = SyncLimits::default();
        limits.measure(&options.data, &rows).await?;
        for turn in &mut turns {
            log(&format!("run {run} of {}, {}", options.runs, turn.system.name));
            turn.measure_rates(&rows, &limits).await.context(turn.system.name)?;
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
        let mut turn = Self { cluster, system, options, figures: Figures::default() };
        if options.selects("memory") {
            turn.measure_memory("an idle server").await?;
            let nodes = options.keys.last().copied().unwrap_or(1);
            create_nodes(&turn.cluster.apis(), nodes).await?;
            turn.measure_memory(&format!("a server with {} nodes", whole(nodes))).await?;
            turn.cluster.stop().await?;
            turn.cluster = Cluster::start(system, &dir).await?;
        }
        create_nodes(&turn.cluster.apis(), LOADED.keys).await?;
        Ok(turn)
    }

    async fn warm_up(&self) -> anyhow::Result<()> {
        let begin = Instant::now();
        while begin.elapsed().as_secs() < self.options.jvm_warmup.into() {
            for (row, what) in REQUESTS {
                let rate = self.drive(ZOOKEEPER, row).await?.rate;
                log(&format!("  warming up, {what} a second: {}", short(rate)));
            }
        }
        Ok(())
    }

    async fn finish(mut self) -> anyhow::Result<Figures> {
        log(self.system.name);
        if self.system.is_portolan && self.options.selects("mixed") {
            self.measure_mixed().await?;
        }
        self.cluster.check_alive()?;
        if self.options.selects("sessions") {
            let count = self.options.sessions;
            let outcome = sessions::kill_leader(&mut self.cluster, count).await?;
            let title = format!(
                "seconds until the {} sessions of a killed leader have moved",
                whole(count)
            );
            self.record(&title, outcome.seconds);
            self.record("of these sessions, ended", outcome.ended.into());
        }
        self.cluster.stop().await?;
        run::remove_data(&self.options.data.join(self.system.name))?;
        Ok(self.figures)
    }

    fn record(&mut self, title: &str, value: f64) {
        self.figures.record(title, value);
    }

    async fn measure_memory(&mut self, what: &str) -> anyhow::Result<()> {
        sleep(self.options.settle()).await;
        let servers = self.cluster.memory()?;
        let resident: f64 = servers.iter().map(|memory| memory.resident).sum();
        self.record(&format!("resident MiB of {what}"), resident / float(servers.len() as u64));
        self.record(&format!("allocated MiB of {what}"), self.cluster.heap()?);
        Ok(())
    }

    async fn measure_rates(&mut self, rows: &[Row], limits: &SyncLimits) -> anyhow::Result<()> {
        for &row in rows {
            let sample = self.drive(ZOOKEEPER, row).await?;
            self.figures.record_row(row, &sample, limits);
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
                alone.push(self.drive(protocol, row).await?);
            }
            // One long measurement, so that a lease has the time to end.
            let plan = Plan { measured: self.options.seconds() * self.options.runs, ..self.plan() };
            let [first, second, third] = protocols.map(|protocol| self.follow(plan, protocol, row));
            let leases = hold_leases(&apis, Instant::now() + plan.warmup + plan.measured);
            let (first, second, third, renewal) = tokio::try_join!(first, second, third, leases)?;
            let rates = alone.into_iter().zip([first.rate, second.rate, third.rate]);
            for (Protocol { name, .. }, (alone, mixed)) in protocols.into_iter().zip(rates) {
                self.figures.record_rate(&format!("{what} of {name}'s clients alone"), &alone);
                let title =
                    format!("% of their {what} that {name}'s clients keep beside the others");
                self.record(&title, per(mixed, alone.rate) * 100.0);
            }
            // Each of the three samples has the processor time of the whole load.
            let together = Sample { rate: first.rate + second.rate + third.rate, ..first };
            self.figures.record_rate(&format!("{what} of all clients together"), &together);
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

    async fn drive(&self, protocol: Protocol, row: Row) -> anyhow::Result<Sample> {
        self.follow(self.plan(), protocol, row).await
    }

    async fn follow(&self, plan: Plan, protocol: Protocol, row: Row) -> anyhow::Result<Sample> {
        let apis = self.apis(protocol);
        Ok(load::drive_as(protocol.kind, row, &apis, &self.cluster, plan).await?.checked(row.name))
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

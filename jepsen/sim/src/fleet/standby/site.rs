//! The hosts of a seed, their clients, and the observer of the standby's record.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use base::time;
use client::{Client, Collection};
use fleet_types::keys;
use fleet_types::standby::Standby;
use host::Standbys;
use host::simulated::{Disk, Engine, Run};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use super::super::link::{Link, Store};
use super::super::processes::Host;
use super::super::project::PROJECT;
use super::network::Network;
use super::oracle::{History, Write};

/// The time between two writes of the clients.
const WRITE_INTERVAL: Duration = Duration::from_millis(230);
/// How long an agent that stops waits for its work on containers.
const STOP_MAX: Duration = Duration::from_secs(18);

/// A host. Whoever stops its agent or its machine holds `process` until both run again.
pub(super) struct Node {
    pub name: String,
    pub link: Link,
    pub engine: Engine,
    pub disk: Disk,
    pub process: tokio::sync::Mutex<Host>,
    network: Network,
}

impl Node {
    /// Gives the host power, and starts its agent.
    pub(super) fn start(&self, process: &mut Host) {
        let peers = Arc::new(self.network.attach(&self.name, &process.id));
        process.start_with(Some(Standbys { storage: Arc::new(self.disk.clone()), peers }));
    }

    pub(super) fn cut_power(&self, process: &mut Host) {
        tracing::info!(host = self.name, "cutting the power");
        process.kill();
        self.engine.cut_power();
        self.network.cut_power(&self.name);
    }

    pub(super) async fn stop_agent(&self, process: &mut Host, is_orderly: bool) {
        tracing::info!(host = self.name, is_orderly, "stopping an agent");
        if is_orderly {
            process.shut_down_within(STOP_MAX).await;
        } else {
            process.kill();
        }
    }

    pub(super) fn cut_from_store(&self, until: Instant) {
        let mut state = self.link.state.lock();
        state.cut_until = state.cut_until.max(Some(until));
    }

    /// The runs of the containers that have data.
    fn runs(&self) -> impl Iterator<Item = Run> {
        self.engine.runs().into_iter().filter(|run| !run.files.is_empty())
    }
}

pub(super) struct Site {
    pub nodes: Vec<Node>,
    pub network: Network,
    pub history: Arc<Mutex<History>>,
    /// The standby's record, as the store has last shown it.
    record: Arc<Mutex<Option<Standby>>>,
    /// How often each fault and each routine has happened.
    pub counts: Mutex<BTreeMap<String, u64>>,
}

impl Site {
    pub(super) fn new(store: &Store, hosts: u32, latency: Duration) -> Self {
        let network = Network::new(store.tasks.clone());
        let nodes = (1..=hosts).map(|number| {
            let host = Host::new(store, &format!("h{number}"), latency);
            Node {
                name: host.link.name.clone(),
                link: host.link.clone(),
                engine: host.engine.clone(),
                disk: Disk::new(host.engine.clone(), latency / 2),
                process: host.into(),
                network: network.clone(),
            }
        });
        let site = Self {
            nodes: nodes.collect(),
            network,
            history: Arc::default(),
            record: Arc::default(),
            counts: Mutex::default(),
        };

        let disks = site.nodes.iter().map(|node| (node.name.clone(), node.disk.clone())).collect();
        store.tasks.spawn_until_shutdown(write(disks, Arc::clone(&site.history)));
        let observer = Link::new(store, "observer", None).client();
        let (record, history) = (Arc::clone(&site.record), Arc::clone(&site.history));
        store.tasks.spawn_until_shutdown(observe(observer, record, history));
        site
    }

    pub(super) fn count(&self, what: &str) {
        *self.counts.lock().entry(what.to_owned()).or_default() += 1;
    }

    pub(super) fn record(&self) -> Option<Standby> {
        self.record.lock().clone()
    }

    fn node(&self, name: &str) -> Option<&Node> {
        self.nodes.iter().find(|node| node.name == name)
    }

    pub(super) fn active(&self) -> Option<&Node> {
        self.node(&self.record()?.active.name)
    }

    pub(super) fn standby(&self) -> Option<&Node> {
        self.node(&self.record()?.standby?.name)
    }

    pub(super) fn others(&self, node: &Node) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(move |other| other.name != node.name)
    }

    pub(super) fn cut_from_peers(&self, node: &Node, until: Instant) {
        for other in self.others(node) {
            self.network.cut(&node.name, &other.name, until);
        }
    }

    /// The runs with data on all hosts, in the order of their starts.
    pub(super) fn runs(&self) -> Vec<Run> {
        let mut runs: Vec<_> = self.nodes.iter().flat_map(Node::runs).collect();
        runs.sort_by_key(|run| run.started);
        runs
    }
}

/// Writes to every container that runs. Clients reach a host even if the cluster doesn't.
async fn write(disks: BTreeMap<String, Disk>, history: Arc<Mutex<History>>) {
    let mut number = 0;
    loop {
        sleep(WRITE_INTERVAL).await;
        for (host, disk) in &disks {
            number += 1;
            let parts = disk.write(number);
            if !parts.is_empty() {
                let write = Write { number, at: time::now(), host: host.clone(), parts };
                history.lock().writes.push(write);
            }
        }
    }
}

/// Follows the record, and notes each failover that it announces.
async fn observe(
    client: Client,
    record: Arc<Mutex<Option<Standby>>>,
    history: Arc<Mutex<History>>,
) {
    let mut watcher = Collection::<Standby>::new(&client, &keys::full(keys::STANDBY)).watch();
    loop {
        watcher.next().await;
        let standby = watcher.records().get(PROJECT).map(|stored| stored.value.clone());
        tracing::info!(?standby, "the record has changed");

        let failovers = &mut history.lock().failovers;
        if let Some(failover) = standby.as_ref().and_then(|standby| standby.failover.as_ref())
            && !failovers.contains(failover)
        {
            failovers.push(failover.clone());
        }
        *record.lock() = standby;
    }
}

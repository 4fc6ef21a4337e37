//! The faults of hosts, of their disks and of the links between them. Several last at the same time.

use std::collections::BTreeSet;
use std::time::Duration;

use base::time;
use futures::future::select_all;
use futures::stream::{FuturesUnordered, StreamExt as _};
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::super::link::{Delay, Link};
use super::super::record::SharedRecord;
use super::site::{Node, Site};

/// How long the standby host gets to probe a host whose agent has stopped.
const PROBING: Duration = Duration::from_secs(10);
/// How long an active host may take to notice that its standby host is unreachable, and to save that.
const NOTICING: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    Power,
    /// The power fails on the next host that converts data, takes it over or gives it up.
    PowerAtStep,
    /// It fails on two hosts at once.
    TwoHosts,
    /// The Engine stops, then the agent, and then the machine.
    Shutdown,
    StoreCut,
    PeerCut,
    /// A host reaches neither the store nor other hosts.
    Isolation,
    /// The standby falls behind, and then the active host loses its power.
    LagAndPower,
    /// A host is isolated, and its agent restarts before it would stop the project.
    IsolationAndRestart,
    /// A host is isolated, and its agent is stopped in good order before it would stop the project.
    IsolationAndStop,
    /// A host is isolated, and its agent hangs until another host may have taken over.
    IsolationAndFreeze,
    /// No host and no leader reaches the store.
    NoQuorum,
    AgentRestart,
    /// An agent stays away for long.
    AgentStop,
    SlowLink,
    HostDelay,
    LeaderDelay,
    LeaderPause,
    FullDisk,
    /// Transfers and copies are slow, fail, or don't fit their parent.
    BadTransfers,
    ContainerCrash,
}

const FAULTS: [(Fault, &str); 21] = [
    (Fault::Power, "host_power"),
    (Fault::PowerAtStep, "power_at_step"),
    (Fault::Shutdown, "host_shutdown"),
    (Fault::StoreCut, "host_cut"),
    (Fault::PeerCut, "peer_cut"),
    (Fault::Isolation, "host_isolation"),
    (Fault::LagAndPower, "lag_and_power"),
    (Fault::IsolationAndRestart, "cut_and_crash"),
    (Fault::IsolationAndStop, "cut_and_stop"),
    (Fault::IsolationAndFreeze, "cut_and_freeze"),
    (Fault::TwoHosts, "two_hosts_power"),
    (Fault::NoQuorum, "no_quorum"),
    (Fault::AgentRestart, "agent_restart"),
    (Fault::AgentStop, "agent_stop"),
    (Fault::SlowLink, "slow_link"),
    (Fault::HostDelay, "host_delay"),
    (Fault::LeaderDelay, "leader_delay"),
    (Fault::LeaderPause, "leader_pause"),
    (Fault::FullDisk, "full_disk"),
    (Fault::BadTransfers, "bad_transfers"),
    (Fault::ContainerCrash, "container_crash"),
];

pub(super) fn seconds(rng: &mut StdRng, least: u32, most: u32) -> Duration {
    Duration::from_secs_f64(rng.random_range(f64::from(least)..f64::from(most)))
}

pub(super) struct Faults<'a> {
    site: &'a Site,
    leaders: &'a [Link],
    record: SharedRecord,
    /// The least `after` that the project has.
    after: Duration,
    /// The hosts whose agents are away for long. Their links to other hosts stay as they are.
    unattended: Mutex<BTreeSet<String>>,
}

impl<'a> Faults<'a> {
    pub(super) fn new(
        site: &'a Site,
        leaders: &'a [Link],
        record: SharedRecord,
        after: Duration,
    ) -> Self {
        Self { site, leaders, record, after, unattended: Mutex::default() }
    }

    /// Injects a random subset of the faults until `end`, and waits until all are over.
    pub(super) async fn run(&self, end: Instant, mut rng: StdRng) {
        let mut chosen: Vec<_> = FAULTS.into_iter().filter(|_| rng.random()).collect();
        chosen.push(FAULTS[rng.random_range(0..FAULTS.len())]);
        let pause = seconds(&mut rng, 8, 40);

        let mut faults = FuturesUnordered::new();
        let mut at = time::now() + seconds(&mut rng, 0, 5);
        while at < end {
            let (fault, name) = chosen[rng.random_range(0..chosen.len())];
            let own_rng = StdRng::from_rng(&mut rng);
            faults.push(async move {
                sleep_until(at).await;
                self.site.count(name);
                self.inject(fault, own_rng).await;
            });
            at += pause.mul_f64(rng.random());
        }
        while faults.next().await.is_some() {}
        sleep_until(end).await;

        self.heal();
        let last_late_write = self.record.lock().last_late_write;
        sleep_until(last_late_write.unwrap_or(end)).await;
    }

    fn heal(&self) {
        for link in self.leaders.iter().chain(self.site.nodes.iter().map(|node| &node.link)) {
            let mut state = link.state.lock();
            (state.cut_until, state.paused_until, state.delay) = (None, None, None);
        }
        for node in &self.site.nodes {
            *node.disk.faults() = host::simulated::DiskFaults::default();
        }
        self.site.network.heal();
    }

    async fn inject(&self, fault: Fault, mut rng: StdRng) {
        let node = self.choose_host(&mut rng);
        let outage = (self.after + Duration::from_secs(25)).mul_f64(rng.random_range(0.05..1.0));
        let lateness = seconds(&mut rng, 3, 12);
        let until = time::now() + outage;
        tracing::info!(?fault, host = node.name, ?outage, ?lateness, "injecting a fault");

        match fault {
            Fault::Power => power_off(node, outage).await,
            Fault::PowerAtStep => self.power_off_at_step(outage, &mut rng).await,
            Fault::Shutdown => shut_down(node, outage).await,
            Fault::StoreCut => node.cut_from_store(until),
            Fault::PeerCut => self.cut_from_peers(node, until),
            Fault::Isolation => self.isolate(node, until),
            Fault::LagAndPower => self.lag_and_power_off(outage, &mut rng).await,
            Fault::IsolationAndRestart => {
                let is_alone = self.unattended.lock().is_empty();
                self.isolate(node, until + self.after);
                let pause = self.after.mul_f64(rng.random_range(0.2..0.34));
                sleep(pause).await;
                self.restart_agent(node, is_alone && pause > NOTICING, &mut rng).await;
            }
            Fault::IsolationAndStop => self.isolate_and_stop_agent(node, outage, &mut rng).await,
            Fault::IsolationAndFreeze => self.isolate_and_freeze_agent(node, outage).await,
            Fault::TwoHosts => {
                let other = &self.site.nodes[rng.random_range(0..self.site.nodes.len())];
                tokio::join!(power_off(node, outage), power_off(other, outage + lateness));
            }
            Fault::NoQuorum => {
                self.site.nodes.iter().for_each(|node| node.cut_from_store(until));
                self.leaders.iter().for_each(|link| link.state.lock().cut_until = Some(until));
            }
            Fault::AgentRestart => self.restart_agent(node, false, &mut rng).await,
            Fault::AgentStop => self.stop_agent(node, outage, &mut rng).await,
            Fault::SlowLink => {
                let delay = Duration::from_millis(rng.random_range(100..3000));
                for other in self.reliable_peers(node) {
                    self.site.network.slow_down(&node.name, &other.name, until, delay);
                }
            }
            Fault::HostDelay => {
                node.link.state.lock().delay = Some(Delay { by: lateness, pauses: false });
            }
            Fault::LeaderDelay | Fault::LeaderPause => {
                let Some(leader) = self.leader() else { return };
                let mut state = leader.state.lock();
                if fault == Fault::LeaderDelay {
                    state.delay = Some(Delay { by: lateness, pauses: rng.random() });
                } else {
                    state.paused_until = Some(time::now() + lateness);
                }
            }
            Fault::FullDisk => node.disk.faults().full_until = Some(until),
            Fault::BadTransfers => spoil_transfers(node, until, &mut rng),
            Fault::ContainerCrash => node.engine.crash(super::super::project::DATABASE),
        }
    }

    /// Prefers the active host, and then the standby host.
    fn choose_host(&self, rng: &mut StdRng) -> &Node {
        let preferred = match rng.random_range(0..8) {
            0..5 => self.site.active(),
            5..7 => self.site.standby(),
            _ => None,
        };
        preferred.unwrap_or_else(|| &self.site.nodes[rng.random_range(0..self.site.nodes.len())])
    }

    fn leader(&self) -> Option<&Link> {
        let leading = self.record.lock().takeovers.values().next_back().cloned()?;
        self.leaders.iter().find(|link| link.name == leading)
    }

    /// The hosts whose link to this one may fail.
    fn reliable_peers<'b>(&'b self, node: &'b Node) -> Vec<&'b Node> {
        let unattended = self.unattended.lock();
        if unattended.contains(&node.name) {
            return Vec::new();
        }
        self.site.others(node).filter(|other| !unattended.contains(&other.name)).collect()
    }

    fn cut_from_peers(&self, node: &Node, until: Instant) {
        for other in self.reliable_peers(node) {
            self.site.network.cut(&node.name, &other.name, until);
        }
    }

    fn isolate(&self, node: &Node, until: Instant) {
        node.cut_from_store(until);
        self.cut_from_peers(node, until);
    }

    async fn power_off_at_step(&self, outage: Duration, rng: &mut StdRng) {
        let calls = self.site.nodes.iter().map(|node| Box::pin(node.disk.next_rare_call()));
        let Ok(((), at, _)) = timeout(Duration::from_secs(20), select_all(calls)).await else {
            return;
        };
        let longest = [5, 100, 1000][rng.random_range(0..3)];
        sleep(Duration::from_millis(rng.random_range(0..longest))).await;
        power_off(&self.site.nodes[at], outage).await;
    }

    async fn lag_and_power_off(&self, lag: Duration, rng: &mut StdRng) {
        let (Some(active), Some(standby)) = (self.site.active(), self.site.standby()) else {
            return;
        };
        let until = time::now() + lag;
        match rng.random_range(0..3) {
            0 => self.cut_from_peers(active, until),
            1 => standby.disk.faults().full_until = Some(until),
            _ => active.disk.faults().fails_until = Some(until),
        }
        sleep_until(until).await;
        power_off(active, self.after + seconds(rng, 5, 20)).await;
    }

    /// The agent is back in time to stop the project, and then runs for long enough.
    async fn restart_agent(&self, node: &Node, has_noticed_cut: bool, rng: &mut StdRng) {
        let Ok(mut process) = node.process.try_lock() else { return };
        if process.stopped_at.is_some_and(|at| at.elapsed() < self.after * 3) {
            return;
        }

        node.stop_agent(&mut process, rng.random()).await;
        let stopped = time::now();
        let can_save =
            node.disk.faults().full_until.is_none_or(|until| until + self.after < stopped);
        let longest = (self.after / 3).saturating_sub(Duration::from_secs(2));
        sleep(longest.mul_f64(f64::min(rng.random_range(0.0..2.0), 1.0))).await;
        node.start(&mut process);

        // Without a saved deadline, the new agent has a third of `after` to reach the store or the standby host. Its
        // containers have a second to stop.
        if node.link.is_cut() {
            let grace = if has_noticed_cut && can_save { Duration::ZERO } else { self.after / 3 };
            let end = time::now() + grace + Duration::from_secs(2);
            self.site.history.lock().restarts.push((node.name.clone(), stopped..=end));
        }
    }

    /// The agent stays away for longer than `after`, so only its last action can keep two hosts from serving.
    async fn isolate_and_stop_agent(&self, node: &Node, outage: Duration, rng: &mut StdRng) {
        if !self.unattended.lock().is_empty() {
            return;
        }
        let Ok(mut process) = node.process.try_lock() else { return };
        let until = time::now() + self.after + outage;
        self.isolate(node, until);

        sleep(self.after.mul_f64(rng.random_range(0.0..0.34))).await;
        node.stop_agent(&mut process, true).await;
        sleep_until(until).await;
        node.start(&mut process);
    }

    /// To the other hosts, a frozen agent is a dead one. Only the kernel keeps clients from its containers.
    async fn isolate_and_freeze_agent(&self, node: &Node, outage: Duration) {
        let Ok(mut process) = node.process.try_lock() else { return };
        // A container is without a lease right after its start, and after the start of an agent.
        let runs = node.engine.runs();
        if runs
            .iter()
            .any(|run| !run.files.is_empty() && run.ended.is_none() && run.leased_until.is_none())
        {
            return;
        }

        let until = time::now() + self.after + outage;
        self.isolate(node, until);
        node.stop_agent(&mut process, false).await;
        sleep_until(until).await;
        node.start(&mut process);
    }

    async fn stop_agent(&self, node: &Node, outage: Duration, rng: &mut StdRng) {
        if self.site.network.is_impaired(&node.name) {
            return;
        }
        let Ok(mut process) = node.process.try_lock() else { return };
        self.unattended.lock().insert(node.name.clone());
        node.stop_agent(&mut process, rng.random()).await;

        // Once the other hosts have had time to probe this one, it may be cut off as well.
        let stopped = time::now();
        sleep(PROBING).await;
        let was_probed = self.site.others(node).all(|other| {
            other.disk.faults().full_until < Some(stopped)
                && other.process.try_lock().is_ok_and(|other| other.stopped_at < Some(stopped))
        });
        if was_probed && rng.random() {
            self.site.cut_from_peers(node, time::now() + outage);
        }

        sleep(outage).await;
        node.start(&mut process);
        self.unattended.lock().remove(&node.name);
    }
}

async fn power_off(node: &Node, outage: Duration) {
    let Ok(mut process) = node.process.try_lock() else { return };
    node.cut_power(&mut process);
    sleep(outage).await;
    node.start(&mut process);
}

async fn shut_down(node: &Node, outage: Duration) {
    let Ok(mut process) = node.process.try_lock() else { return };
    node.engine.shut_down();
    node.stop_agent(&mut process, true).await;
    node.cut_power(&mut process);
    sleep(outage).await;
    node.start(&mut process);
}

fn spoil_transfers(node: &Node, until: Instant, rng: &mut StdRng) {
    let mut faults = node.disk.faults();
    match rng.random_range(0..3) {
        0 => faults.slow_until = Some(until),
        1 => faults.fails_until = Some(until),
        _ => faults.mismatches_until = Some(until),
    }
}

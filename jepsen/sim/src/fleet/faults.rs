//! The faults of hosts and of the scheduler's leader.

use std::collections::BTreeMap;
use std::time::Duration;

use base::time;
use fleet_types::Phase;
use rand::RngExt as _;
use rand::rngs::StdRng;
use tokio::time::{Instant, sleep, sleep_until};

use super::features::Features;
use super::link::{Delay, Link};
use super::processes::Host;
use super::project::{DATABASE, JOB, MIGRATION, SINGLETON, VOLUME, services};
use super::record::SharedRecord;

/// An agent that has ended runs again within this time.
const RESTART_MAX: Duration = Duration::from_secs(5);
/// The shortest time between two ends of one agent. An agent that never runs for long can't stop its
/// singletons, and the scheduler doesn't promise that.
const UPTIME_MIN: Duration = Duration::from_secs(20);
/// How long a singleton gets to move. No other host may be allowed to run it.
const STRANDING_MAX: Duration = Duration::from_mins(2);
const STEP: Duration = Duration::from_millis(100);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    /// A host alone is cut off from the store.
    HostCut,
    HostPower,
    AgentCrash,
    /// A host is cut off, and its agent crashes shortly before it would stop its singletons.
    CutAndCrash,
    /// An agent shuts down and starts again.
    AgentRestart,
    ContainerCrash,
    /// The next write of a host reaches the store late, and the next request for a volume reaches the host late.
    HostDelay,
    /// The next write of the leader is late. The leader may stand still meanwhile.
    LeaderDelay,
    LeaderPause,
}

const FAULTS: [(Fault, &str); 9] = [
    (Fault::HostCut, "host_cut"),
    (Fault::HostPower, "host_power"),
    (Fault::AgentCrash, "agent_crash"),
    (Fault::CutAndCrash, "cut_and_crash"),
    (Fault::AgentRestart, "agent_restart"),
    (Fault::ContainerCrash, "container_crash"),
    (Fault::HostDelay, "host_delay"),
    (Fault::LeaderDelay, "leader_delay"),
    (Fault::LeaderPause, "leader_pause"),
];

/// What happens to a host at a later time.
#[derive(Clone, Copy)]
enum Later {
    Crash,
    Start,
}

pub(super) struct Faults {
    pub hosts: Vec<Host>,
    /// How often each kind of fault was injected.
    pub counts: BTreeMap<String, u64>,
    leaders: Vec<Link>,
    features: Features,
    record: SharedRecord,
    rng: StdRng,
    later: Vec<(Instant, usize, Later)>,
}

impl Faults {
    pub(super) fn new(
        hosts: Vec<Host>,
        leaders: Vec<Link>,
        features: Features,
        record: SharedRecord,
        rng: StdRng,
    ) -> Self {
        Self { hosts, counts: BTreeMap::new(), leaders, features, record, rng, later: Vec::new() }
    }

    /// Injects a random subset of the faults until `end`, heals all, and waits for the late writes.
    pub(super) async fn run(&mut self, end: Instant) {
        let chosen: Vec<_> = FAULTS.into_iter().filter(|_| self.rng.random_ratio(2, 3)).collect();
        let pause = self.seconds(4, 14);
        let mut next = time::now() + self.seconds(0, 3);
        while time::now() < end && !chosen.is_empty() {
            sleep(STEP).await;
            let now = time::now();
            let due: Vec<_> = self.later.extract_if(.., |(at, ..)| *at <= now).collect();
            for (_, host, what) in due {
                match what {
                    Later::Crash => self.end_agent(host, false).await,
                    Later::Start => self.hosts[host].start(),
                }
            }
            if now >= next {
                let (fault, name) = chosen[self.rng.random_range(0..chosen.len())];
                *self.counts.entry(name.to_owned()).or_default() += 1;
                self.inject(fault).await;
                next = now + pause.mul_f64(self.rng.random());
            }
        }
        for link in self.leaders.iter().chain(self.hosts.iter().map(|host| &host.link)) {
            let mut state = link.state.lock();
            (state.cut_until, state.delay, state.stream_delay) = (None, None, None);
        }
        self.hosts.iter_mut().for_each(Host::start);
        let last_late_write = self.record.lock().last_late_write;
        sleep_until(last_late_write.map_or(end, |at| at + STEP)).await;
    }

    async fn inject(&mut self, fault: Fault) {
        let (now, at) = (time::now(), self.choose_host(fault));
        let (outage, lateness) = (self.seconds(2, 45), self.seconds(3, 12));
        let leader = self.leader();
        let host = &mut self.hosts[at];
        tracing::info!(
            ?fault,
            host = host.link.name,
            leading = leader.as_ref().map(|link| &link.name),
            ?outage,
            ?lateness,
            "injecting a fault"
        );
        match (fault, leader) {
            (Fault::HostCut, _) => host.link.state.lock().cut_until = Some(now + outage),
            (Fault::CutAndCrash, _) => {
                host.link.state.lock().cut_until = Some(now + Duration::from_secs(40));
                let crash_at = now + self.seconds(6, 10);
                self.later.push((crash_at, at, Later::Crash));
            }
            (Fault::HostPower, _) => {
                host.kill();
                host.engine.cut_power();
                self.later.retain(|(_, host, _)| *host != at);
                self.later.push((now + outage, at, Later::Start));
            }
            (Fault::AgentCrash, _) => self.end_agent(at, false).await,
            (Fault::AgentRestart, _) => self.end_agent(at, true).await,
            (Fault::ContainerCrash, _) => {
                let services = services(self.features);
                host.engine.crash(services[self.rng.random_range(0..services.len())]);
            }
            (Fault::HostDelay, _) => {
                let mut state = host.link.state.lock();
                state.delay = Some(Delay { by: lateness, pauses: false });
                state.stream_delay = Some(lateness);
            }
            (Fault::LeaderDelay, Some(link)) => {
                link.state.lock().delay = Some(Delay { by: lateness, pauses: self.rng.random() });
            }
            (Fault::LeaderPause, Some(link)) => {
                link.state.lock().paused_until = Some(now + lateness);
            }
            (Fault::LeaderDelay | Fault::LeaderPause, None) => {}
        }
    }

    /// The link of the server that has last taken over.
    fn leader(&self) -> Option<Link> {
        let leading = self.record.lock().takeovers.values().next_back().cloned()?;
        self.leaders.iter().find(|link| link.name == leading).cloned()
    }

    /// Makes the leader stand still until its lease has ended, so that a new term begins.
    pub(super) fn depose_leader(&self) {
        if let Some(link) = self.leader() {
            link.state.lock().paused_until = Some(time::now() + Duration::from_secs(10));
        }
    }

    /// Cuts the singleton's host off until the singleton runs elsewhere, which random faults seldom wait for.
    pub(super) async fn strand_singleton(&mut self) {
        let has_singleton = |host: &&Host| {
            let mut containers = host.engine.contents().into_iter();
            containers.any(|(container, program)| {
                program.name == SINGLETON && container.report.phase == Phase::Running
            })
        };
        let Some(stranded) = self.hosts.iter().find(has_singleton).map(|host| host.link.clone())
        else {
            return;
        };

        stranded.state.lock().cut_until = Some(time::now() + STRANDING_MAX);
        while stranded.is_cut() {
            if self.hosts.iter().filter(has_singleton).any(|host| host.link.name != stranded.name) {
                *self.counts.entry("singleton_stranded".to_owned()).or_default() += 1;
                stranded.state.lock().cut_until = None;
            }
            sleep(STEP).await;
        }
    }

    /// Waits until no leader stands still.
    pub(super) async fn wait_for_leaders(&self) {
        let pauses = self.leaders.iter().filter_map(|link| link.state.lock().paused_until);
        sleep_until(pauses.max().unwrap_or_else(time::now)).await;
    }

    async fn end_agent(&mut self, at: usize, is_orderly: bool) {
        let (host, now) = (&mut self.hosts[at], time::now());
        if !host.is_running() || host.stopped_at.is_some_and(|at| now < at + UPTIME_MIN) {
            return;
        }
        if is_orderly {
            host.shut_down().await;
        } else {
            host.kill();
        }
        // The longest time is the most dangerous one.
        let share = f64::min(self.rng.random_range(0.0..2.0), 1.0);
        self.later.push((now + RESTART_MAX.saturating_sub(STEP).mul_f64(share), at, Later::Start));
    }

    /// Prefers the hosts on which a fault can do the most harm.
    fn choose_host(&mut self, fault: Fault) -> usize {
        let busy: Vec<_> = (0..self.hosts.len()).filter(|at| is_busy(&self.hosts[*at])).collect();
        if !busy.is_empty() && self.rng.random() {
            return busy[self.rng.random_range(0..busy.len())];
        }
        let victims = [SINGLETON, DATABASE, MIGRATION, ""];
        let victim = if fault == Fault::CutAndCrash { 0 } else { self.rng.random_range(0..4) };
        let has_it =
            |host: &Host| host.engine.contents().iter().any(|(_, it)| it.name == victims[victim]);
        let found = self.hosts.iter().position(has_it);
        found.unwrap_or_else(|| self.rng.random_range(0..self.hosts.len()))
    }

    fn seconds(&mut self, least: u32, most: u32) -> Duration {
        Duration::from_secs_f64(self.rng.random_range(f64::from(least)..f64::from(most)))
    }
}

/// Whether a job runs on this host, or a volume arrives there.
fn is_busy(host: &Host) -> bool {
    let mut containers = host.engine.contents().into_iter();
    containers
        .any(|(container, program)| program.name == JOB && container.report.phase == Phase::Running)
        || host.engine.volumes().iter().any(|name| name.starts_with(&format!("{VOLUME}.incoming-")))
}

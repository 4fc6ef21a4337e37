//! The seeds in which many hosts fall silent. They have 20 hosts, copies on each of them, and a singleton.
//!
//! 1. In a congestion, the requests of all hosts are late, and some for longer than a lease lasts. **No lease ends.**
//! 2. Several hosts are cut off for a few seconds, and lose their leases. **No container moves.**
//! 3. Five hosts stay cut off, among them that of the singleton. `status` says that moves are slow. **The hosts are
//!    given up in steps**, all containers run elsewhere in the end, and **the singleton never runs twice.**

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use base::time;
use controller::Admin;
use fleet_types::api::{Change, Deployment, Manner};
use fleet_types::{Restart, State};
use host::simulated::{Program, Run};
use rand::rngs::StdRng;
use rand::seq::SliceRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use tokio::time::{Instant, sleep};

use super::link::{Link, Store};
use super::oracle::Oracle;
use super::processes::{self, Host};
use super::project::{HOME, PROJECT, SINGLETON};
use super::record::note_stored_ends;
use super::scenario::Findings;
use crate::check;
use crate::nemesis::Nemesis;
use crate::plan::Plan;

const HOSTS: usize = 20;
/// Each host gets two of these.
const COPIES: u32 = 40;
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The manual's time between two steps, less what this scenario may be late in seeing one.
const STEP_MIN: Duration = Duration::from_secs(8);
const CONVERGENCE_MAX: Duration = Duration::from_secs(90);

/// Runs a seed on servers that have not started yet.
pub(super) async fn run(plan: &Plan, store: &Store, nemesis: &mut Nemesis) -> Findings {
    let began = time::now();
    let mut scenario = Scenario::new(plan, store);
    let result = Box::pin(scenario.play(store, nemesis)).await;
    store.tasks.stop_tasks().await;

    let runs = scenario.runs();
    let record = store.record.lock();
    let oracle = Oracle { runs: &runs, record: &record, began };
    let violations = [oracle.overlap(SINGLETON), record.refused_plan.clone(), result.err()];
    Findings {
        violations: violations.into_iter().flatten().collect(),
        history: runs.iter().map(|run| oracle.describe(run)).collect(),
        commands: 1,
        exercised: [("slow_steps".to_owned(), scenario.steps)].into(),
    }
}

struct Scenario {
    hosts: Vec<Host>,
    admin: Admin,
    rng: StdRng,
    /// How often the leader has given up a host while many were silent.
    steps: u64,
}

impl Scenario {
    fn new(plan: &Plan, store: &Store) -> Self {
        let latency = Duration::from_millis(40);
        let hosts = (1..=HOSTS).map(|number| Host::new(store, &format!("h{number}"), latency));
        for number in 1..=plan.servers {
            processes::start_leader(store, number);
        }
        let observer = Link::new(store, "observer", None).client();
        store.tasks.spawn_until_shutdown(note_stored_ends(observer, Arc::clone(&store.record)));
        Self {
            hosts: hosts.collect(),
            admin: processes::admin(&Link::new(store, HOME, None)),
            rng: StdRng::seed_from_u64(plan.seed ^ 0x51e7),
            steps: 0,
        }
    }

    async fn play(&mut self, store: &Store, nemesis: &mut Nemesis) -> Result<(), String> {
        nemesis.bootstrap().await?;
        check::wait_until_available(&store.shared, Duration::from_secs(20)).await?;
        self.hosts.iter_mut().for_each(Host::start);
        self.deploy().await?;

        self.congest().await?;
        self.cut_briefly().await?;
        self.cut_for_long().await
    }

    async fn deploy(&self) -> Result<(), String> {
        let deadline = time::now() + CONVERGENCE_MAX;
        while self.state().await?.live.len() < HOSTS {
            wait(deadline, "the hosts get no leases").await?;
        }

        let service = |name: &str| {
            let program =
                Program { name: name.to_owned(), restart: Restart::Always, ..Program::default() };
            let mut definition = program.definition();
            definition.service.is_singleton = name == SINGLETON;
            definition.service.replicas = if name == SINGLETON { 1 } else { COPIES };
            (name.to_owned(), definition)
        };
        let services = ["web", SINGLETON].map(service).into();
        let up = Change::Up(Box::new(Deployment { services, ..Deployment::default() }));
        while self.admin.change(PROJECT, &up, Manner::default()).await.is_err() {
            wait(deadline, "the project is never accepted").await?;
        }
        self.converge(deadline).await
    }

    /// All hosts stall again and again. Two of them then stall for longer than a lease lasts.
    async fn congest(&mut self) -> Result<(), String> {
        let before = self.state().await?.host_versions;
        self.hosts.shuffle(&mut self.rng);
        for second in 0..20 {
            let (worst, others) = self.hosts.split_at(2);
            for host in others.iter().skip(second % 6).step_by(6) {
                stall(host, Duration::from_millis(self.rng.random_range(3000..3500)));
            }
            if second == 4 {
                for host in worst {
                    stall(host, Duration::from_secs(self.rng.random_range(9..=14)));
                }
            }
            sleep(Duration::from_secs(1)).await;
        }
        sleep(Duration::from_secs(8)).await;

        // A host writes its record anew with each lease.
        if self.state().await?.host_versions != before {
            return Err("a living host has lost its lease in a congestion".to_owned());
        }
        Ok(())
    }

    async fn cut_briefly(&mut self) -> Result<(), String> {
        let before = self.state().await?.host_versions;
        self.hosts.shuffle(&mut self.rng);
        let until = time::now() + Duration::from_secs(9);
        for host in &self.hosts[..self.rng.random_range(3..=6)] {
            host.link.state.lock().cut_until = Some(until);
        }
        sleep(Duration::from_secs(25)).await;

        if self.state().await?.host_versions == before {
            return Err("the hosts were not cut off for long enough".to_owned());
        }
        let runs = self.runs();
        let copies = runs.iter().filter(|run| run.program.name != SINGLETON).count();
        if copies != COPIES as usize {
            return Err(format!("living hosts have lost containers: {copies} have run"));
        }
        Ok(())
    }

    async fn cut_for_long(&mut self) -> Result<(), String> {
        let deadline = time::now() + CONVERGENCE_MAX;
        self.hosts.sort_by_key(|host| !running(host).any(|run| run.program.name == SINGLETON));
        for host in &self.hosts[..5] {
            host.link.state.lock().cut_until = Some(deadline);
        }

        // The last two hosts are no longer many.
        let mut last_step = time::now();
        let mut is_reported = false;
        while self.steps < 3 {
            let lost = self.state().await?.losses.len() as u64;
            if lost > self.steps {
                if lost > self.steps + 1 || last_step.elapsed() < STEP_MIN {
                    return Err(format!("{lost} hosts were given up too quickly"));
                }
                self.steps = lost;
                last_step = time::now();
            }
            let summary = self.admin.summary().await.map_err(|error| error.to_string())?;
            is_reported |= summary.problems.iter().any(|problem| problem.contains("move slowly"));
            wait(deadline, "silent hosts are never given up").await?;
        }
        if !is_reported {
            return Err("status has not said that moves are slow".to_owned());
        }
        self.converge(deadline).await
    }

    /// Waits until all containers run on hosts that are not cut off.
    async fn converge(&self, deadline: Instant) -> Result<(), String> {
        loop {
            let reachable = self.hosts.iter().filter(|host| !host.link.is_cut());
            let names: BTreeSet<_> = reachable.flat_map(running).map(|run| run.instance).collect();
            if names.len() == COPIES as usize + 1 {
                return Ok(());
            }
            wait(deadline, "not all containers run").await?;
        }
    }

    async fn state(&self) -> Result<State, String> {
        self.admin.state().await.map_err(|error| error.to_string())
    }

    /// The runs of all hosts, in the order of their starts.
    fn runs(&self) -> Vec<Run> {
        let mut runs: Vec<_> = self.hosts.iter().flat_map(|host| host.engine.runs()).collect();
        runs.sort_by_key(|run| run.started);
        runs
    }
}

fn running(host: &Host) -> impl Iterator<Item = Run> + use<> {
    host.engine.runs().into_iter().filter(|run| run.ended.is_none())
}

fn stall(host: &Host, time: Duration) {
    host.link.state.lock().stalled_until = Some(time::now() + time);
}

/// Pauses before the next look, or fails with `otherwise` after the deadline.
pub(super) async fn wait(deadline: Instant, otherwise: &str) -> Result<(), String> {
    sleep(POLL_INTERVAL).await;
    if time::now() < deadline { Ok(()) } else { Err(otherwise.to_owned()) }
}

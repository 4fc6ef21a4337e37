//! One seed of the scheduler: commands under faults, then the wanted state, then `down -v`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use host::simulated::Engine;
use model::api::Change;
use portolan::lifecycle::Tasks;
use portolan::time;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::time::{sleep, timeout};

use super::faults::Faults;
use super::link::{Link, Store};
use super::operator::Operator;
use super::oracle::{Oracle, difference};
use super::processes::{self, Host};
use super::project::{MIGRATION, PROJECT, Release};
use super::record::{SharedRecord, note_stored_ends};
use crate::check;
use crate::nemesis::Nemesis;
use crate::plan::{Fault, Plan};
use crate::shared::SharedState;

/// How long the fleet may take for a command when there are no more faults.
const CONVERGENCE_MAX: Duration = Duration::from_secs(90);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// What the Engines have run in a seed.
#[derive(Default)]
pub(crate) struct Findings {
    pub(crate) violations: Vec<String>,
    /// One line for each run of a container.
    pub(crate) history: Vec<String>,
    pub(crate) commands: u64,
}

/// One seed in ten tests the scheduler.
pub(crate) fn is_scheduler_seed(seed: u64) -> bool {
    seed % 10 == 9
}

/// Gives a seed of the scheduler more time, and its servers fewer faults. Without a quorum nothing moves.
pub(crate) fn shape(plan: &mut Plan) {
    (plan.servers, plan.joiners, plan.stalls) = (3, 0, 0);
    plan.fault_duration = plan.fault_duration / 2 + Duration::from_secs(40);
    plan.pause = plan.pause * 8 + Duration::from_secs(15);
    plan.snapshot_every = plan.snapshot_every.max(200);
    plan.faults.retain(|it| !matches!(it, Fault::Remove | Fault::BadDisk));
    plan.faults.push(Fault::Kill);
    plan.workloads.clear();
}

/// Runs a seed on servers that have not started yet.
pub(crate) async fn run(plan: &Plan, shared: &SharedState, nemesis: &mut Nemesis) -> Findings {
    let (began, mut rng) = (time::now(), StdRng::seed_from_u64(plan.seed ^ 0xf1ee7));
    let record = SharedRecord::default();
    let store = Store { shared: shared.clone(), record: Arc::clone(&record), tasks: Tasks::new() };
    let latency = Duration::from_millis([2, 40, 300][rng.random_range(0..3)]);
    let names: Vec<_> = (1..=rng.random_range(3..=5)).map(|it| format!("h{it}")).collect();
    let hosts: Vec<_> = names.iter().map(|name| Host::new(&store, name, latency)).collect();
    let engines = hosts.iter().map(|it| (it.link.name.clone(), it.engine.clone())).collect();
    let leaders = (1..=plan.servers).map(|it| processes::start_leader(&store, it)).collect();
    let observer = Link::new(&store, "observer", None).client();
    store.tasks.spawn_until_shutdown(note_stored_ends(observer, Arc::clone(&record)));
    let admin = processes::admin(&Link::new(&store, "h1", None));
    let mut scenario = Scenario {
        operator: Operator::new(admin, names, Arc::clone(&record), StdRng::from_rng(&mut rng)),
        faults: Faults::new(hosts, leaders, Arc::clone(&record), rng),
        engines,
    };
    let result = Box::pin(scenario.play(plan, shared, nemesis)).await;
    store.tasks.stop_tasks().await;
    nemesis.counts.append(&mut scenario.faults.counts);
    let mut runs: Vec<_> = scenario.engines.values().flat_map(Engine::runs).collect();
    runs.sort_by_key(|run| run.started);
    let record = record.lock();
    let oracle = Oracle { runs: &runs, record: &record, began };
    Findings {
        violations: oracle.violations().into_iter().chain(result.err()).collect(),
        history: runs.iter().map(|run| oracle.describe(run)).collect(),
        commands: record.commands,
    }
}

struct Scenario {
    operator: Operator,
    faults: Faults,
    engines: BTreeMap<String, Engine>,
}

impl Scenario {
    async fn play(
        &mut self,
        plan: &Plan,
        shared: &SharedState,
        nemesis: &mut Nemesis,
    ) -> Result<(), String> {
        nemesis.bootstrap().await?;
        check::wait_until_available(shared, Duration::from_secs(20)).await?;
        self.faults.hosts.iter_mut().for_each(Host::start);
        sleep(Duration::from_secs(1)).await;
        let end = time::now() + plan.fault_duration;
        let of_servers = async {
            nemesis.inject_faults().await?;
            nemesis.heal_all().await
        };
        let commands = timeout(plan.fault_duration + CONVERGENCE_MAX, self.operator.run(end));
        let (of_servers, (), commands) = tokio::join!(of_servers, self.faults.run(end), commands);
        of_servers?;
        if commands.is_err() {
            return Err(self.explain("a command is never accepted").await);
        }
        self.converge(Some(&self.operator.wanted)).await?;
        let down = timeout(
            CONVERGENCE_MAX,
            self.operator.send(Change::Down { volumes: true, only: None }),
        );
        down.await.map_err(|_elapsed| "down is never accepted")?;
        self.converge(None).await
    }

    /// Waits until the Engines have exactly what is wanted, and the store says so.
    async fn converge(&self, wanted: Option<&Release>) -> Result<(), String> {
        let deadline = time::now() + CONVERGENCE_MAX;
        loop {
            let drained = self.operator.drained.as_deref();
            let why = match difference(&self.engines, wanted, drained) {
                Some(why) => why,
                None if self.is_at_rest(wanted.is_some()).await => return Ok(()),
                None => "the scheduler is not done".to_owned(),
            };
            if time::now() > deadline {
                return Err(self.explain(&why).await);
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn is_at_rest(&self, has_project: bool) -> bool {
        let Ok(projects) = self.operator.admin.projects().await else { return false };
        let Some(view) = projects.first() else { return !has_project };
        let mut migrations = view.containers.iter().filter(|it| it.instance.service == MIGRATION);
        has_project
            && view.progress.revision == view.project.revision
            && !view.progress.is_busy
            && view.progress.errors.is_empty()
            && migrations.any(|it| it.instance.ended == Some(0))
    }

    async fn explain(&self, why: &str) -> String {
        let view = self.operator.admin.project(PROJECT, None).await;
        tracing::warn!(?view, "the project at the end");
        format!("after the faults, {why}; {:?}", view.map(|view| view.progress))
    }
}

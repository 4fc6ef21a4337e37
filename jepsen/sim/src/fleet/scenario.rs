//! One seed of the scheduler: commands under faults, then the wanted state, then a last test of each of the
//! seed's features, then `down -v`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use base::lifecycle::Tasks;
use base::time;
use fleet_types::api::Change;
use host::simulated::Engine;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::time::{sleep, timeout};

use super::autoscaling::Load;
use super::faults::Faults;
use super::features::{
    Features, is_losses_seed, is_routines_seed, is_silence_seed, is_standby_seed,
};
use super::goal::Goal;
use super::home::HomeLoss;
use super::link::{Link, Store};
use super::moves::Mover;
use super::operator::Operator;
use super::oracle::Oracle;
use super::processes::{self, Engines, Host};
use super::project::{HOME, JOB, MIGRATION, PROJECT, RING};
use super::record::{SharedRecord, note_stored_ends};
use super::tunnels::Tunnels;
use super::{jobs, losses, routines, silence, standby, wall_clock, what_if};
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
    /// How often each feature of the seed has acted.
    pub(crate) exercised: BTreeMap<String, u64>,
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
    wall_clock::start();
    let (began, record) = (time::now(), SharedRecord::default());
    let (shared_state, tunnels) = (shared.clone(), Tunnels::default());
    let store =
        Store { shared: shared_state, record: Arc::clone(&record), tasks: Tasks::new(), tunnels };
    if is_routines_seed(plan.seed) {
        return Box::pin(routines::run(plan, &store, nemesis)).await;
    }
    if is_losses_seed(plan.seed) {
        return Box::pin(losses::run(plan, &store, nemesis)).await;
    }
    if is_silence_seed(plan.seed) {
        return Box::pin(silence::run(plan, &store, nemesis)).await;
    }
    if is_standby_seed(plan.seed) {
        return Box::pin(standby::run(plan, &store, nemesis)).await;
    }

    let mut scenario = Scenario::new(plan, &store);
    let result = Box::pin(scenario.play(plan, shared, nemesis)).await;
    store.tasks.stop_tasks().await;
    nemesis.counts.append(&mut scenario.faults.counts);
    let lost = scenario.home_loss.as_ref().and_then(|loss| loss.lost.as_ref());
    let mut runs: Vec<_> = scenario.engines.values().chain(lost).flat_map(Engine::runs).collect();
    runs.sort_by_key(|run| run.started);
    let record = record.lock();
    let oracle = Oracle { runs: &runs, record: &record, began };
    let exercised = [
        ("copies_scaled_down", u64::from(scenario.copies_scaled_down)),
        ("runs_with_own_volumes", oracle.of(RING).count() as u64),
        ("homes_replaced", u64::from(lost.is_some())),
        ("job_runs", oracle.of(JOB).count() as u64),
        ("effects_predicted", scenario.effects_predicted as u64),
        ("volume_moves", oracle.moves() as u64),
    ];
    let exercised = exercised.into_iter().filter(|(_, count)| *count > 0);
    Findings {
        violations: oracle.violations().into_iter().chain(result.err()).collect(),
        history: runs.iter().map(|run| oracle.describe(run)).collect(),
        commands: record.commands,
        exercised: exercised.map(|(name, count)| (name.to_owned(), count)).collect(),
    }
}

struct Scenario {
    operator: Operator,
    faults: Faults,
    engines: Engines,
    /// Only a seed with autoscaling has a load, and only one with moves has a mover.
    load: Option<Load>,
    mover: Option<Mover>,
    home_loss: Option<HomeLoss>,
    has_job: bool,
    copies_scaled_down: u32,
    /// The number of the host whose loss is predicted.
    victim: Option<usize>,
    effects_predicted: usize,
}

impl Scenario {
    fn new(plan: &Plan, store: &Store) -> Self {
        let features = Features::of(plan.seed).unwrap_or_default();
        let mut rng = StdRng::seed_from_u64(plan.seed ^ 0xf1ee7);
        let latency = Duration::from_millis([2, 40, 300][rng.random_range(0..3)]);
        let names: Vec<_> = (1..=rng.random_range(3..=5)).map(|n| format!("h{n}")).collect();
        let hosts: Vec<_> = names.iter().map(|name| Host::new(store, name, latency)).collect();
        let engines: Engines =
            hosts.iter().map(|host| (host.link.name.clone(), host.engine.clone())).collect();
        let leaders = (1..=plan.servers).map(|n| processes::start_leader(store, n)).collect();
        let (observer, record) = (Link::new(store, "observer", None).client(), &store.record);
        store.tasks.spawn_until_shutdown(note_stored_ends(observer, Arc::clone(record)));
        let admin = || processes::admin(&Link::new(store, HOME, None));
        let mut new_rng = || StdRng::from_rng(&mut rng);
        let operator = Operator::new(admin(), names, features, Arc::clone(record), new_rng());
        let rule = operator.wanted.autoscale;
        Self {
            operator,
            load: rule.map(|rule| Load::start(rule, &engines, &store.tasks, new_rng())),
            mover: features.moves.then(|| Mover {
                admin: admin(),
                engines: engines.clone(),
                rng: new_rng(),
            }),
            home_loss: features.home.then(|| HomeLoss {
                record: Arc::clone(record),
                rng: new_rng(),
                lost: None,
            }),
            victim: features.what_if.then(|| new_rng().random_range(0..hosts.len())),
            effects_predicted: 0,
            faults: Faults::new(hosts, leaders, features, Arc::clone(record), rng),
            engines,
            has_job: features.jobs,
            copies_scaled_down: 0,
        }
    }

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
        Box::pin(self.work_under_faults(plan, nemesis)).await?;
        self.converge(&self.goal()).await?;
        self.test_features().await?;
        if plan.seed % 35 == 4 {
            self.faults.strand_singleton().await;
        }
        let down = timeout(
            CONVERGENCE_MAX,
            self.operator.send(Change::Down { volumes: true, only: None }),
        );
        down.await.map_err(|_elapsed| "down is never accepted")?;
        self.converge(&Goal::default()).await
    }

    async fn work_under_faults(
        &mut self,
        plan: &Plan,
        nemesis: &mut Nemesis,
    ) -> Result<(), String> {
        let end = time::now() + plan.fault_duration;
        let of_servers = async {
            nemesis.inject_faults().await?;
            nemesis.heal_all().await
        };
        let commands = timeout(plan.fault_duration + CONVERGENCE_MAX, self.operator.run(end));
        let load = async {
            if let Some(load) = &mut self.load {
                load.vary(end).await;
            }
        };
        let moves = async {
            if let Some(mover) = &mut self.mover {
                mover.run(end).await;
            }
        };
        let (of_servers, (), commands, (), ()) =
            tokio::join!(of_servers, self.faults.run(end), commands, load, moves);
        of_servers?;
        if commands.is_err() {
            return Err(self.explain("a command is never accepted").await);
        }
        Ok(())
    }

    /// Faults may have kept a feature from ever acting. Without them, each has to.
    async fn test_features(&mut self) -> Result<(), String> {
        self.faults.wait_for_leaders().await;
        if let Some(mover) = &mut self.mover {
            let host = mover.begin_last(self.operator.drained.as_deref()).await?;
            self.converge(&Goal { volume_host: Some(&host), ..self.goal() }).await?;
        }
        if let Some(loss) = &mut self.home_loss {
            loss.play(&mut self.faults.hosts[0], &mut self.engines, &self.operator).await;
            self.converge(&self.goal()).await?;
        }
        if let Some(victim) = self.victim {
            let host = &mut self.faults.hosts[victim];
            self.effects_predicted =
                what_if::check_loss(host, &self.engines, &self.operator.admin).await?;
            self.converge(&self.goal()).await?;
        }
        if self.has_job {
            jobs::check_punctuality(&self.engines).await?;
        }
        if let Some(load) = &mut self.load {
            self.faults.depose_leader();
            self.copies_scaled_down = load.fall(&self.engines).await?;
        }
        Ok(())
    }

    /// What the commands and the load want when the faults end.
    fn goal(&self) -> Goal<'_> {
        Goal {
            release: Some(&self.operator.wanted),
            drained: self.operator.drained.as_deref(),
            autoscaled: self.load.as_ref().map(Load::copies_at_peak),
            volume_host: None,
        }
    }

    /// Waits until the Engines have exactly what is wanted, and the store says so.
    async fn converge(&self, goal: &Goal<'_>) -> Result<(), String> {
        let deadline = time::now() + CONVERGENCE_MAX;
        loop {
            let why = match goal.difference(&self.engines) {
                Some(why) => why,
                None if self.is_at_rest(goal.release.is_some()).await => return Ok(()),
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
            && migrations.any(|it| it.instance.history.ended == Some(0))
    }

    async fn explain(&self, why: &str) -> String {
        let view = self.operator.admin.project(PROJECT, None).await;
        tracing::warn!(?view, "the project at the end");
        format!("after the faults, {why}; {:?}", view.map(|view| view.progress))
    }
}

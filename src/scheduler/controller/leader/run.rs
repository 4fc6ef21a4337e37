//! Becomes the leader, and plans for as long as that lasts.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use base::lifecycle::Shutdown;
use base::model::{Index, Unavailable};
use base::telemetry::LastProblem;
use base::time;
use client::{Collection, Leadership, Lease, LeaseError, LeaseOptions, Outcome, Raw};
use engines::Engines;
use fleet_types::api::Action;
use fleet_types::limits::{LEASE_TTL, LOSS_STEP, RETRY_PAUSE};
use fleet_types::{Loss, Summary, Usage, keys};
use futures::future::BoxFuture;
use ingress::Lead;
use planner::standby::{Facts, Step};
use planner::{Plan, Slowdown, check, find_losses, plan};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use super::addresses::Addresses;
use super::chores::Chores;
use super::commit::Writes;
use super::implied_singletons::ImpliedSingletons;
use super::incidents::IncidentLog;
use super::mirror::Mirror;
use super::outcomes::Outcomes;
use super::spare_images::SpareImages;
use super::timers::Timers;
use crate::admin::Admin;
use crate::sample_feed::SampleFeed;
use crate::store;

/// How often the leader looks again while something depends on the time.
const TICK: Duration = Duration::from_millis(200);
/// The same otherwise. It notices new servers then, and counts for the metrics.
const IDLE_TICK: Duration = Duration::from_secs(2);
/// How long the leader waits to see its own write. After a restore it never does.
const ECHO_MAX: Duration = Duration::from_secs(5);
/// The sums of the samples for the metrics take at most one part in so many of the time.
const SUM_PAUSE_FACTOR: u32 = 200;

/// The scheduler's part on a server. One server leads, and the others wait.
pub struct Leader {
    /// The store, this server's name, and what else the server knows.
    pub admin: Admin,
    /// The way to the hosts' Engines.
    pub engines: Option<Arc<dyn Engines>>,
    /// Gets the figures of the fleet while this server leads.
    pub summary: watch::Sender<Option<Summary>>,
    /// Returns [`State::dead_host`](fleet_types::State::dead_host).
    pub dead_host: Box<dyn Fn() -> Option<String> + Send + Sync>,
}

/// Why a server has stopped leading.
#[derive(Debug, thiserror::Error)]
enum End {
    #[error(transparent)]
    Lease(#[from] LeaseError),
    #[error(transparent)]
    Store(#[from] Unavailable),
    #[error("the store has another leader, or was restored")]
    Replaced,
}

impl Leader {
    /// Runs until the shutdown. Nothing is written before the cluster has its first project.
    pub fn run(self, mut shutdown: Shutdown) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let mut held = None;
            tokio::select! {
                () = Box::pin(self.campaign(&mut held)) => {}
                () = shutdown.wait() => {}
            }
            // The next leader need not wait for the end of the lease.
            if let Some(lease) = held {
                drop(timeout(Duration::from_secs(1), lease.end()).await);
            }
        })
    }

    async fn campaign(&self, held: &mut Option<Lease>) {
        let mut projects = store::records::<Raw>(&self.admin.client, keys::PROJECT).watch();
        let mut transfers = store::records::<Raw>(&self.admin.client, keys::TRANSFER).watch();
        let mut standbys = store::records::<Raw>(&self.admin.client, keys::STANDBY).watch();
        while [&projects, &transfers, &standbys].iter().all(|kind| kind.records().is_empty()) {
            tokio::select! {
                _ = projects.next() => {}
                _ = transfers.next() => {}
                _ = standbys.next() => {}
            }
        }
        drop((projects, transfers, standbys));
        let mut last_problem = LastProblem::default();
        loop {
            let Err(why) = self.term(held).await;
            self.summary.send_replace(None);
            if last_problem.is_new(&why.to_string()) {
                tracing::info!(%why, "this server's scheduler begins anew");
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Each term has a new fence. So a write of the last one whose result is unknown can't take effect
    /// after the new term has read the records.
    async fn term(&self, held: &mut Option<Lease>) -> Result<Infallible, End> {
        let earlier = held.as_ref().map(Lease::id);
        let lease = &*held.insert(
            Lease::resume(
                &self.admin.client,
                earlier,
                LeaseOptions { purpose: "scheduler", node: &self.admin.name, ttl: LEASE_TTL },
            )
            .await?,
        );
        let lead = async {
            let record = store::records(&self.admin.client, keys::LEADER);
            let leadership = record.lead("", &Raw(self.admin.name.clone().into()), lease).await?;
            tracing::info!("this server leads the scheduler");
            let term = Term::new(self, leadership);
            tokio::select! {
                never = term.samples.fetch(self.admin.client.clone()) => match never {},
                ended = term.run() => ended,
            }
        };
        tokio::select! {
            () = lease.keep_alive(LEASE_TTL * 2, drop) => Err(LeaseError::Ended.into()),
            ended = lead => ended,
        }
    }
}

struct Term<'a> {
    leader: &'a Leader,
    leadership: Leadership<Raw>,
    all: Collection<Raw>,
    mirror: Mirror,
    samples: SampleFeed,
    chores: Chores,
    spare_images: SpareImages,
    addresses: Addresses,
    timers: Timers,
    slowdown: Slowdown,
    outcomes: Outcomes,
    incidents: IncidentLog,
    implied_singletons: ImpliedSingletons,
    ingress: Lead,
    volumes: crate::volumes::Lead,
    files: crate::files::Lead,
    /// The projects to plan again at the next tick.
    timed: BTreeSet<String>,
    /// Whether the summary has all changes.
    is_counted: bool,
    /// Before this time, the samples are not summed up again.
    next_sum: Instant,
}

impl<'a> Term<'a> {
    fn new(leader: &'a Leader, leadership: Leadership<Raw>) -> Self {
        Self {
            leader,
            ingress: Lead::new(
                leader.admin.for_ingress(),
                leadership.guard(),
                leader.engines.clone(),
            ),
            leadership,
            all: store::records(&leader.admin.client, ""),
            mirror: Mirror::new(&leader.admin.client),
            samples: SampleFeed::default(),
            chores: Chores::new(leader.admin.networks.clone(), leader.engines.clone()),
            spare_images: SpareImages::new(leader.engines.clone()),
            addresses: Addresses::new(leader.admin.networks.clone()),
            timers: Timers::new(),
            slowdown: Slowdown::default(),
            outcomes: Outcomes::default(),
            incidents: IncidentLog::default(),
            implied_singletons: ImpliedSingletons::default(),
            volumes: crate::volumes::Lead::new(leader.engines.clone()),
            files: crate::files::Lead::new(leader.engines.clone()),
            timed: BTreeSet::new(),
            is_counted: false,
            next_sum: time::now(),
        }
    }

    async fn run(mut self) -> Result<Infallible, End> {
        self.mirror.follow().await;
        let mut next_tick = time::now();
        loop {
            if self.mirror.version(keys::LEADER) != self.leadership.fence() {
                return Err(End::Replaced);
            }
            if self.samples.take(&mut self.mirror.state) {
                self.samples_changed();
            }
            if self.round().await? {
                continue;
            }
            let is_timed = !self.timed.is_empty() || self.mirror.has_undecided_hosts();
            next_tick = next_tick.min(time::now() + if is_timed { TICK } else { IDLE_TICK });
            tokio::select! {
                () = self.mirror.follow() => {}
                () = self.samples.arrived() => {}
                project = self.chores.finished() => drop(self.mirror.dirty.insert(project)),
                () = tokio::time::sleep_until(self.outcomes.next_due(self.timers.next_look)) => {}
                () = self.volumes.changed() => {}
                projects = self.files.changed() => self.mirror.dirty.extend(projects),
                () = tokio::time::sleep_until(next_tick) => {
                    next_tick = time::now() + IDLE_TICK;
                    self.tick();
                }
            }
        }
    }

    /// Follows a change of `State::samples`, which happens about once a second. A large fleet is summed up less often.
    fn samples_changed(&mut self) {
        let began = time::now();
        if began < self.next_sum {
            return;
        }

        let usage = Usage::of(&self.mirror.state);
        self.next_sum = began + began.elapsed() * SUM_PAUSE_FACTOR;
        self.leader.summary.send_modify(|summary| {
            if let Some(summary) = summary {
                summary.usage = usage;
            }
        });
    }

    fn tick(&mut self) {
        self.mirror.dirty.append(&mut self.timed);
        self.spare_images.review(&self.mirror.state);
        if !std::mem::replace(&mut self.is_counted, true) {
            let state = &self.mirror.state;
            let known = self.leader.summary.borrow().as_ref().map(|last| last.usage.clone());
            let usage = known.unwrap_or_else(|| Usage::of(state));
            self.leader.summary.send_replace(Some(Summary { usage, ..Summary::figures(state) }));
        }
    }

    /// Plans what has changed, and writes it. Returns whether there was something to write.
    async fn round(&mut self) -> Result<bool, End> {
        let servers = (self.leader.admin.servers)();
        if servers != self.mirror.state.servers {
            self.mirror.state.servers = servers;
            self.mirror.touch_all();
        }
        self.addresses.keep(&self.mirror, &self.leadership.guard()).await?;
        let began = time::now();
        self.mirror.read_clock();
        self.mirror.state.dead_host = (self.leader.dead_host)();
        self.timers.look(&mut self.mirror);
        self.mirror.dirty.extend(self.outcomes.take_due(time::now()));
        let losses = self.losses();
        let transfers = self.volumes.review(&self.mirror.state);
        self.mirror.dirty.extend(
            transfers
                .iter()
                .flat_map(|update| &update.decisions)
                .map(|decision| decision.0.clone()),
        );
        let steps = self.standby_steps();
        let mut plans = self.plans();
        let mut writes = Writes::new(&self.all, &self.mirror);
        for (project, step) in &steps {
            writes.add_standby(project, step);
        }
        if let Some(update) = &transfers {
            crate::volumes::explain(update, &self.mirror.state, &mut plans);
            writes.add_transfers(update);
        }
        writes.add_losses(&losses);
        let stored = |key: &str| self.mirror.stored(key).map(|stored| stored.value.clone());
        writes.add_ingress(self.ingress.review(&self.mirror.state, stored));
        for plan in &plans {
            writes.add_plan(plan, &self.leader.admin.client);
            if !plan.progress.is_busy && !plan.has_ended && plan.record.is_none() {
                writes.add_garbage(&plan.project);
            }
        }
        writes.add_incidents(self.incidents.due(&self.mirror));
        let (parts, took) = (writes.batch.parts, began.elapsed());
        let has_writes = !parts.is_empty();
        let mut written = Index(0);
        for part in parts {
            let marker = self.all.set(keys::ROUND, &Raw::default()).with_new_version();
            let operations = [self.leadership.guard(), marker].into_iter().chain(part);
            let Outcome::Applied(index) = self.leader.admin.client.transact(operations).await?
            else {
                // The copy is behind the store. Its next change may be the cause.
                drop(timeout(RETRY_PAUSE, self.mirror.follow()).await);
                self.mirror.touch_all();
                plans.clear();
                break;
            };
            written = index;
        }
        crate::project_store::follow_plans(&self.leader.admin.client, &plans).await;
        let echo = async {
            while self.mirror.version(keys::ROUND) < written {
                self.mirror.follow().await;
            }
        };
        timeout(ECHO_MAX, echo).await.map_err(|_elapsed| End::Replaced)?;
        // Reports that keep coming must not take more than a quarter of a processor. An occasion to rebalance is rare
        // and plans all projects, so a pause after it would only delay the next command.
        if took > Duration::from_millis(2) && self.mirror.state.occasion.projects.is_empty() {
            tokio::time::sleep_until(began + took * 4).await;
        }
        Ok(has_writes)
    }

    /// The hosts that are given up in this round, and those that are back.
    fn losses(&mut self) -> BTreeMap<String, Option<Loss>> {
        let state = &self.mirror.state;
        let was_slow = self.slowdown.is_on();
        let mut losses = find_losses(state);
        self.slowdown.limit(state, self.timers.elapsed(), &mut losses);

        if self.slowdown.is_on() && !was_slow {
            tracing::warn!(
                silent = state.silent_hosts().len(),
                "many hosts are silent at once; containers move from at most {} of them every {LOSS_STEP:?}",
                state.losses_a_step()
            );
        }
        losses
    }

    /// The next steps of the standbys that a change or the time concerns. Their projects are planned after the write.
    fn standby_steps(&mut self) -> Vec<(String, Step)> {
        let Mirror { state, dirty, .. } = &mut self.mirror;
        if state.standbys.is_empty() || !state.unreadable.is_empty() {
            return Vec::new();
        }
        self.spare_images.review(state);
        let awaiting_images = self.spare_images.awaited_hosts();
        let mut facts = Facts { random: 0, awaiting_images };

        let mut steps = Vec::new();
        for (project, record) in &state.standbys {
            if !dirty.contains(project) {
                continue;
            }
            facts.random = time::random();
            if let Some(step) = planner::standby::step(state, project, &facts) {
                super::standbys::log(state, project, &step);
                dirty.remove(project);
                steps.push((project.clone(), step));
            } else if planner::standby::waits_for_time(state, project, record) {
                self.timed.insert(project.clone());
            }
        }
        steps
    }

    fn plans(&mut self) -> Vec<Plan> {
        let (dirty, state) = (std::mem::take(&mut self.mirror.dirty), &self.mirror.state);
        self.is_counted &= dirty.is_empty();
        self.files.review(state, &dirty, |project, id| {
            Some(&self.mirror.stored(&format!("{}{project}/{id}", keys::BLOB))?.value)
        });
        let mut plans = plan(state, dirty.iter().map(String::as_str), time::random());
        for plan in &mut plans {
            self.implied_singletons.review(&self.mirror, plan);
            let unreadable = state.unreadable.first();
            let fault = unreadable
                .map(|key| {
                    format!("a newer version wrote {key}; upgrade {}", self.leader.admin.name)
                })
                .or_else(|| check(state, plan).first().map(ToString::to_string));
            if let Some(fault) = fault {
                let (project, mut progress) = (plan.project.clone(), plan.progress.clone());
                if state.progress.get(&project).is_none_or(|stored| !stored.errors.contains(&fault))
                {
                    tracing::error!(project, fault, "the scheduler leaves a project as it is");
                }
                progress.errors.insert(fault);
                *plan = Plan { project, progress, ..Plan::default() };
            }
            self.chores.review(state, plan);
            plan.progress.errors.extend(self.files.errors(&plan.project));
            self.outcomes.review(state, plan, time::now());
            self.timers.note(plan);
            self.incidents.review(&self.mirror, plan);
            if plan.waits_for_time {
                self.timed.insert(plan.project.clone());
            }
            log(plan);
        }
        plans
    }
}

fn log(plan: &Plan) {
    const LINES_MAX: usize = 50;
    let news = plan
        .decisions
        .iter()
        .filter(|decision| !matches!(decision.action, Action::Unplaced | Action::Stuck));
    for decision in news.take(LINES_MAX) {
        let fleet_types::api::Decision { action, name, host, reason } = decision;
        tracing::info!(
            project = plan.project,
            ?action,
            name,
            host,
            reason = reason.redacted(),
            "the scheduler decides"
        );
    }
}

//! One seed: routines under faults, and then four tests without other faults.
//!
//! 1. One fault that must stop nothing: a lost quorum, a stopped agent, a cut between the hosts, or a full disk.
//! 2. A planned move. One of the two copies may be damaged, and is replaced.
//! 3. A power cut of the active host. The project runs elsewhere in time, and the old host returns.
//! 4. The active host boots from an older image of its disk, or with an empty one. The standby's data wins.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use base::time;
use fleet_types::api::Change;
use fleet_types::standby::{Contact, Rule};
use fleet_types::{Phase, State};
use host::simulated::PoolImage;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::time::{Instant, sleep, sleep_until};

use super::super::link::{Link, Store};
use super::super::processes;
use super::super::project::{HOME, PROJECT, WEB};
use super::super::record::note_stored_ends;
use super::super::scenario::Findings;
use super::faults::Faults;
use super::operator::{File, Operator, PAUSE};
use super::oracle::Oracle;
use super::site::{Node, Site};
use crate::check;
use crate::nemesis::Nemesis;
use crate::plan::Plan;

/// How long the project may take to work when there are no more faults.
const CONVERGENCE_MAX: Duration = Duration::from_secs(150);
/// How long a failover may take beyond `after`.
const FAILOVER_MAX: Duration = Duration::from_secs(30);
/// How long a planned move may take, with two scrubs and a whole transfer.
const MOVE_MAX: Duration = Duration::from_secs(25);

/// Runs a seed on servers that have not started yet.
pub(in super::super) async fn run(plan: &Plan, store: &Store, nemesis: &mut Nemesis) -> Findings {
    let began = time::now();
    let mut rng = StdRng::seed_from_u64(plan.seed ^ 0x57a9_db11);
    let latency = Duration::from_millis([2, 40, 300][rng.random_range(0..3)]);
    let site = Site::new(store, rng.random_range(3..=4), latency);
    let mut scenario = Scenario::new(plan, store, &site, rng);
    let result = Box::pin(scenario.play(plan, store, nemesis)).await;
    store.tasks.stop_tasks().await;

    let runs = site.runs();
    let history = site.history.lock();
    let max_loss = scenario.operator.file.rule.max_loss();
    let oracle = Oracle { runs: &runs, history: &history, max_loss, began };
    let old_data: BTreeMap<_, _> =
        site.nodes.iter().map(|node| (node.name.clone(), node.disk.old_data())).collect();
    let losses = oracle.check(result.is_ok().then_some(&old_data));

    // The names of routines begin with "standby", and those of faults don't.
    let counts = site.counts.lock().clone().into_iter();
    let (mut exercised, mut faults): (BTreeMap<_, _>, BTreeMap<_, _>) =
        counts.partition(|(name, _)| name.starts_with("standby"));
    nemesis.counts.append(&mut faults);
    let automatic = history.failovers.iter().filter(|failover| !failover.was_confirmed).count();
    exercised.insert("standby_automatic_failovers".to_owned(), automatic as u64);
    exercised.insert("standby_lost_writes".to_owned(), losses.clone().unwrap_or(0) as u64);
    exercised.retain(|_, count| *count > 0);

    let violations = [losses.err(), store.record.lock().refused_plan.clone(), result.err()];
    Findings {
        violations: violations.into_iter().flatten().collect(),
        history: runs.iter().map(|run| oracle.describe(run)).collect(),
        commands: history.writes.len() as u64,
        exercised,
    }
}

/// Three seeds in four have `max_loss`.
fn any_rule(rng: &mut StdRng) -> Rule {
    let max_loss_ms = [None, Some(5_000), Some(10_000), Some(30_000)][rng.random_range(0..4)];
    let every_ms = match max_loss_ms {
        Some(5_000) => 1_000,
        Some(10_000) => [1_000, 2_000, 5_000][rng.random_range(0..3)],
        _ => 5_000,
    };
    let after_ms = [10_000, 15_000, 24_000][rng.random_range(0..3)];
    Rule { max_loss_ms, every_ms, after_ms, ..Rule::default() }
}

struct Scenario<'a> {
    site: &'a Site,
    operator: Operator<'a>,
    leaders: Vec<Link>,
    rng: StdRng,
}

impl<'a> Scenario<'a> {
    fn new(plan: &Plan, store: &Store, site: &'a Site, mut rng: StdRng) -> Self {
        let leaders = (1..=plan.servers).map(|n| processes::start_leader(store, n)).collect();
        let observer = Link::new(store, "observer", None).client();
        store.tasks.spawn_until_shutdown(note_stored_ends(observer, Arc::clone(&store.record)));

        let file = File {
            version: 0,
            has_standby: rng.random_ratio(3, 4),
            has_uploads: rng.random_ratio(3, 4),
            rule: any_rule(&mut rng),
            stops_after: Duration::from_millis(rng.random_range(1..2_500)),
        };
        tracing::info!(?file, "the first file");
        let operator = Operator {
            site,
            admin: processes::admin(&Link::new(store, HOME, None)),
            after: file.rule.after(),
            file,
            drained: None,
            rng: StdRng::from_rng(&mut rng),
        };
        Self { site, operator, leaders, rng }
    }

    async fn play(
        &mut self,
        plan: &Plan,
        store: &Store,
        nemesis: &mut Nemesis,
    ) -> Result<(), String> {
        nemesis.bootstrap().await?;
        check::wait_until_available(&store.shared, Duration::from_secs(20)).await?;
        for node in &self.site.nodes {
            node.start(&mut *node.process.lock().await);
        }
        sleep(Duration::from_secs(1)).await;
        self.deploy("at first").await?;

        Box::pin(self.work_under_faults(plan, store, nemesis)).await?;
        if self.operator.drained.is_some() {
            self.operator.drain_or_activate().await;
        }
        self.operator.file.has_standby = true;
        self.deploy("after the faults").await?;

        Box::pin(self.suffer_harmless_fault(nemesis)).await?;
        self.move_as_planned().await?;
        self.lose_active_host().await?;
        Box::pin(self.set_active_host_back()).await
    }

    async fn work_under_faults(
        &mut self,
        plan: &Plan,
        store: &Store,
        nemesis: &mut Nemesis,
    ) -> Result<(), String> {
        let end = time::now() + plan.fault_duration * 2;
        let record = Arc::clone(&store.record);
        let faults = Faults::new(self.site, &self.leaders, record, self.operator.after);
        let of_servers = async {
            nemesis.inject_faults().await?;
            nemesis.heal_all().await
        };
        let of_hosts = Box::pin(faults.run(end, StdRng::from_rng(&mut self.rng)));
        tokio::join!(of_servers, of_hosts, Box::pin(self.operator.run(end))).0
    }

    async fn suffer_harmless_fault(&mut self, nemesis: &mut Nemesis) -> Result<(), String> {
        let (active, standby) = self.roles()?;
        let before = self.site.runs().len();
        let rule = &self.operator.file.rule;
        let until = time::now() + rule.after() + Duration::from_secs(12);
        let either = if self.rng.random_ratio(2, 3) { active } else { standby };

        let kind = self.rng.random_range(0..6);
        tracing::info!(kind, host = either.name, "injecting a harmless fault");
        let fault = match kind {
            0 | 1 => {
                nemesis.kill(1).await;
                nemesis.kill(2).await;
                sleep_until(until).await;
                nemesis.heal_all().await?;
                "a lost quorum"
            }
            2 | 3 => {
                let mut process = either.process.lock().await;
                // The kernel of an active host whose agent stays dead ends the project's traffic.
                either
                    .stop_agent(&mut process, self.rng.random() || either.name == active.name)
                    .await;
                sleep_until(until).await;
                either.start(&mut process);
                "a stopped agent"
            }
            4 => {
                self.site.cut_from_peers(either, until);
                "a cut between the hosts"
            }
            _ => {
                either.disk.faults().full_until = Some(until);
                "a full disk"
            }
        };
        sleep_until(until + Duration::from_secs(5)).await;

        self.converge(&format!("after {fault}")).await?;
        if self.site.runs().len() != before {
            return Err(format!("{fault} alone has stopped the project"));
        }
        Ok(())
    }

    async fn move_as_planned(&mut self) -> Result<(), String> {
        let (_, standby) = self.roles()?;
        if self.rng.random_ratio(1, 3) {
            self.site.count("standby_damaged_copies");
            standby.disk.damage();
        }
        if !self.operator.send(&Change::Home(standby.name.clone())).await {
            return Err("a planned move is refused".to_owned());
        }
        self.await_service(standby, time::now() + MOVE_MAX, "a planned move").await?;
        if standby.disk.is_damaged() {
            return Err("a planned move has left the only good copy behind".to_owned());
        }
        self.converge("after a planned move").await
    }

    async fn lose_active_host(&mut self) -> Result<(), String> {
        sleep(Duration::from_millis(self.rng.random_range(0..5_000))).await;
        let (active, standby) = self.roles()?;
        let epoch = self.site.record().map_or(0, |record| record.epoch);
        let rule = &self.operator.file.rule;
        let deadline = time::now() + rule.after() + FAILOVER_MAX;
        let mut process = active.process.lock().await;
        active.cut_power(&mut process);

        // The wait gives the cluster the chance to fail over without being allowed to.
        if rule.max_loss().is_none() {
            sleep(rule.after() + Duration::from_secs(10)).await;
            if !self.operator.confirm(active, epoch).await {
                return Err("the confirmation of a failover is refused".to_owned());
            }
        }
        self.await_service(standby, deadline, "the last failover").await?;

        active.start(&mut process);
        sleep(Duration::from_secs(5)).await;
        self.converge("after the last failover").await
    }

    async fn set_active_host_back(&mut self) -> Result<(), String> {
        let (active, standby) = self.roles()?;
        let epoch = self.site.record().map_or(0, |record| record.epoch);
        let rule = self.operator.file.rule.clone();
        let is_empty = self.rng.random_ratio(1, 3);
        let image = if is_empty { PoolImage::default() } else { active.disk.image() };
        sleep(rule.every() * 2 + Duration::from_secs(3)).await;

        self.site.count("standby_disks_set_back");
        let mut process = active.process.lock().await;
        active.cut_power(&mut process);
        self.site.history.lock().lost_disk = Some((active.name.clone(), time::now()));
        active.disk.set_back(image);
        sleep(Duration::from_millis(self.rng.random_range(500..5_000))).await;
        active.start(&mut process);

        let deadline = time::now() + rule.after() + FAILOVER_MAX;
        if is_empty && rule.max_loss().is_none() {
            sleep(Duration::from_secs(12)).await;
            if !self.operator.confirm(active, epoch).await {
                return Err("a host without its data can't be replaced".to_owned());
            }
        }
        self.site.history.lock().may_fail_over_from = (!is_empty).then(|| active.name.clone());
        self.await_service(standby, deadline, "the handover").await?;
        self.converge("after the handover").await
    }

    /// The active host and the standby host.
    fn roles(&self) -> Result<(&'a Node, &'a Node), String> {
        self.site.active().zip(self.site.standby()).ok_or_else(|| "the standby is gone".to_owned())
    }

    /// Whether all containers with data run on this host, in the version of the file.
    fn serves(&self, node: &Node) -> bool {
        let file = &self.operator.file;
        let running = node.engine.contents().into_iter().filter(|(container, program)| {
            container.report.phase == Phase::Running
                && program.name != WEB
                && program.version == file.version
        });
        running.count() == file.writers()
    }

    async fn await_service(
        &self,
        node: &Node,
        deadline: Instant,
        what: &str,
    ) -> Result<(), String> {
        while !self.serves(node) {
            if time::now() > deadline {
                return Err(self.explain(&format!("{what} takes too long")).await);
            }
            sleep(PAUSE).await;
        }
        Ok(())
    }

    /// Repeats `up` until the project works. A conversion that a fault has spoilt needs another one.
    async fn deploy(&mut self, when: &str) -> Result<(), String> {
        let deadline = time::now() + CONVERGENCE_MAX;
        while time::now() < deadline {
            if self.operator.up().await && self.await_rest(CONVERGENCE_MAX / 5).await {
                return Ok(());
            }
            if self.site.record().is_none_or(|record| record.parts.is_empty()) {
                self.operator.follow_data();
            }
            sleep(PAUSE).await;
        }
        Err(self.explain(&format!("{when}, the project doesn't work")).await)
    }

    async fn converge(&self, when: &str) -> Result<(), String> {
        if self.await_rest(CONVERGENCE_MAX).await {
            return Ok(());
        }
        Err(self.explain(&format!("{when}, the project has no recent standby")).await)
    }

    /// Waits until the project has been at rest for several looks in a row. One look may see reports that are out of date.
    async fn await_rest(&self, patience: Duration) -> bool {
        let deadline = time::now() + patience;
        let mut looks = 0;
        while looks < 4 && time::now() < deadline {
            sleep(Duration::from_secs(1)).await;
            looks = if self.is_at_rest().await { looks + 1 } else { 0 };
        }
        looks == 4
    }

    async fn is_at_rest(&self) -> bool {
        if !self.site.nodes.iter().any(|node| self.serves(node)) {
            return false;
        }
        let Ok(state) = self.operator.admin.state().await else { return false };
        let is_done = self.operator.admin.project(PROJECT, None).await.is_ok_and(|view| {
            view.progress.revision == view.project.revision && !view.progress.is_busy
        });
        let file = &self.operator.file;
        is_done && (!file.has_standby || has_recent_standby(&state, file) == Some(true))
    }

    async fn explain(&self, why: &str) -> String {
        let view = self.operator.admin.project(PROJECT, None).await;
        let reports = self.operator.admin.state().await.map(|state| state.standby_reports);
        tracing::warn!(?view, ?reports, record = ?self.site.record(), "the project at the end");
        format!("{why}; {:?}", view.map(|view| view.progress))
    }
}

/// `None` if a record or a report is missing.
fn has_recent_standby(state: &State, file: &File) -> Option<bool> {
    let record = state.standby(PROJECT)?;
    let active = state.standby_report(PROJECT, &record.active)?;
    let standby = state.standby_report(PROJECT, record.standby.as_ref()?)?;

    let is_settled = record.parts.len() == file.writers()
        && record.conversion.is_none()
        && record.switch.is_none()
        && record.wanted.is_none()
        && record.candidate.is_none()
        && record.released.is_empty();
    let is_ready = standby.has_snapshot
        && standby.contact == Contact::Heard
        && standby.generation == record.generation
        && (file.rule.max_loss_ms.is_none() || standby.armed > Some(active.disarmed));
    Some(is_settled && is_ready && !active.is_late)
}

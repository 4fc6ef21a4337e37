//! The seeds in which hosts lose data, or are cut off while they do work that must not be done twice.
//!
//! Each seed has these mishaps in a random order:
//!
//! - A host boots with an empty disk, and later gets its own back.
//! - A host boots from an older image of its disk, and later gets its own back.
//! - The project is stopped, and all hosts are pruned. If that takes the volumes too, the operator gives them up.
//! - The host of a worker loses its power, and boots after the failover.
//! - The hosts of two jobs and of a worker are cut off during an update, while the servers suffer their faults.
//!
//! While data is missing, `status` must say so. After each mishap, the project must run again. `rules` judges the runs.

mod rules;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use base::time;
use controller::{Admin, AdminError};
use fleet_types::api::{Change, Deployment, Manner};
use fleet_types::volumes::VolumeChange;
use fleet_types::{Condition, Dependency, Restart, Volume};
use host::simulated::{DiskImage, Program, Run};
use rand::rngs::StdRng;
use rand::seq::SliceRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use tokio::time::{Instant, sleep};

use super::link::{Link, Store};
use super::oracle::Oracle;
use super::processes::{self, Host};
use super::project::{CACHE, DATABASE, HOME, MIGRATION, PROJECT, VOLUME, WEB};
use super::record::note_stored_ends;
use super::scenario::Findings;
use super::silence::wait;
use super::wall_clock;
use crate::check;
use crate::nemesis::Nemesis;
use crate::plan::Plan;

/// The only replica of a service that listens on no port.
const WORKER: &str = "worker";
/// The same without a restart policy. It runs to its end, and no service waits for that.
const IMPORT: &str = "import";
const JOBS: [&str; 2] = [MIGRATION, IMPORT];
const LASTING: [&str; 4] = [DATABASE, CACHE, WEB, WORKER];

const CONVERGENCE_MAX: Duration = Duration::from_mins(2);
/// The manual's age from which an older disk is noticed.
const NOTICED_AGE: Duration = Duration::from_mins(10);

#[derive(Clone, Copy, Debug)]
enum Mishap {
    EmptyDisk,
    OlderDisk,
    Prune,
    Cut,
    PowerCut,
}

/// What the operator has done.
#[derive(Default)]
struct Diary {
    /// When each command was sent that runs the jobs.
    starts: Vec<Instant>,
    /// When the data was given up.
    forgotten: Vec<Instant>,
}

/// Runs a seed on servers that have not started yet.
pub(super) async fn run(plan: &Plan, store: &Store, nemesis: &mut Nemesis) -> Findings {
    let began = time::now();
    let mut scenario = Scenario::new(plan, store);
    let result = Box::pin(scenario.play(store, nemesis)).await;
    store.tasks.stop_tasks().await;

    let runs = scenario.runs();
    let record = store.record.lock();
    let oracle = Oracle { runs: &runs, record: &record, began };
    let others = [record.refused_plan.clone(), result.err()];
    Findings {
        violations: rules::violations(&oracle, &scenario.diary)
            .into_iter()
            .chain(others)
            .flatten()
            .collect(),
        history: runs.iter().map(|run| oracle.describe(run)).collect(),
        commands: scenario.diary.starts.len() as u64,
        exercised: scenario.exercised,
    }
}

struct Scenario {
    hosts: Vec<Host>,
    admin: Admin,
    rng: StdRng,
    version: u32,
    diary: Diary,
    exercised: BTreeMap<String, u64>,
}

impl Scenario {
    fn new(plan: &Plan, store: &Store) -> Self {
        let mut rng = StdRng::seed_from_u64(plan.seed ^ 0x1055);
        let latency = Duration::from_millis([2, 40, 300][rng.random_range(0..3)]);
        let hosts = (1..=4).map(|number| Host::new(store, &format!("h{number}"), latency));
        for number in 1..=plan.servers {
            processes::start_leader(store, number);
        }
        let observer = Link::new(store, "observer", None).client();
        store.tasks.spawn_until_shutdown(note_stored_ends(observer, Arc::clone(&store.record)));
        Self {
            hosts: hosts.collect(),
            admin: processes::admin(&Link::new(store, HOME, None)),
            rng,
            version: 0,
            diary: Diary::default(),
            exercised: BTreeMap::new(),
        }
    }

    async fn play(&mut self, store: &Store, nemesis: &mut Nemesis) -> Result<(), String> {
        nemesis.bootstrap().await?;
        check::wait_until_available(&store.shared, Duration::from_secs(20)).await?;
        self.hosts.iter_mut().for_each(Host::start);
        sleep(Duration::from_secs(3)).await;
        self.update(Duration::from_secs(1)).await?;
        self.converge().await?;

        let mut mishaps =
            [Mishap::EmptyDisk, Mishap::OlderDisk, Mishap::Prune, Mishap::Cut, Mishap::PowerCut];
        mishaps.shuffle(&mut self.rng);
        for mishap in mishaps {
            // A host needs a moment to note what it has to guard.
            sleep(Duration::from_secs(2)).await;
            tracing::info!(?mishap, "the next mishap");
            let result = match mishap {
                Mishap::EmptyDisk => self.lose_disk().await,
                Mishap::OlderDisk => self.set_back().await,
                Mishap::PowerCut => self.cut_power_of_worker().await,
                Mishap::Prune => self.prune().await,
                Mishap::Cut => self.cut_during_jobs(nemesis).await,
            };
            result.map_err(|why| format!("{mishap:?}: {why}"))?;
            self.converge().await.map_err(|why| format!("after {mishap:?}: {why}"))?;
        }
        Ok(())
    }

    async fn lose_disk(&mut self) -> Result<(), String> {
        let host = self.choose_host_with_data();
        self.count("disks_lost");
        self.run_from(host, DiskImage::default()).await
    }

    async fn set_back(&mut self) -> Result<(), String> {
        let host = self.choose_host_with_data();
        let image = self.hosts[host].engine.disk_image();
        self.update(Duration::from_secs(1)).await?;
        self.converge().await?;
        wall_clock::skip(NOTICED_AGE);
        sleep(Duration::from_secs(95)).await;

        self.count("disks_set_back");
        self.run_from(host, image).await
    }

    /// Lets a host run from another disk for a while.
    async fn run_from(&mut self, host: usize, disk: DiskImage) -> Result<(), String> {
        let own = self.reboot(host, disk).await;
        self.await_alarms(1).await?;
        // An agent that restarts must not take what it finds for good.
        self.hosts[host].kill();
        self.hosts[host].start();
        sleep(Duration::from_secs(self.rng.random_range(3..15))).await;
        self.reboot(host, own).await;
        Ok(())
    }

    /// The host may stay off for long enough to be given up. Returns the disk that it had.
    async fn reboot(&mut self, host: usize, disk: DiskImage) -> DiskImage {
        let host = &mut self.hosts[host];
        host.kill();
        let before = host.engine.swap_disk(disk);
        sleep(Duration::from_secs([1, 4, 25][self.rng.random_range(0..3)])).await;
        host.start();
        before
    }

    async fn cut_power_of_worker(&mut self) -> Result<(), String> {
        let host = self.host_of(WORKER).ok_or("the worker doesn't run")?;
        self.hosts[host].kill();
        self.hosts[host].engine.cut_power();
        let deadline = time::now() + CONVERGENCE_MAX;
        while self.host_of(WORKER).is_none() {
            wait(deadline, "the worker never fails over").await?;
        }

        self.count("workers_rebooted");
        self.hosts[host].start();
        Ok(())
    }

    async fn prune(&mut self) -> Result<(), String> {
        self.send(&Change::Stop([].into())).await?;
        let deadline = time::now() + CONVERGENCE_MAX;
        while self.runs().iter().any(|run| run.ended.is_none()) {
            wait(deadline, "the project never stops").await?;
        }
        sleep(Duration::from_millis(self.rng.random_range(0..3_000))).await;

        let with_volumes = self.rng.random();
        for host in &self.hosts {
            host.engine.prune(with_volumes);
        }
        self.update(Duration::from_secs(1)).await?;
        if !with_volumes {
            self.count("containers_pruned");
            return Ok(());
        }

        let lost = self.await_alarms(2).await?;
        self.count("volumes_pruned");
        self.diary.forgotten.push(time::now());
        for name in lost {
            let deadline = time::now() + CONVERGENCE_MAX;
            while let Err(error) =
                self.admin.change_volumes(&VolumeChange::Forget(name.clone())).await
            {
                wait(deadline, &format!("{name} can't be given up: {error}")).await?;
            }
        }
        Ok(())
    }

    async fn cut_during_jobs(&mut self, nemesis: &mut Nemesis) -> Result<(), String> {
        let length = Duration::from_secs(self.rng.random_range(5..40));
        self.update(length).await?;
        let of_servers = async {
            nemesis.inject_faults().await?;
            nemesis.heal_all().await
        };
        let of_hosts = async {
            let mut names = [MIGRATION, IMPORT, WORKER];
            names.shuffle(&mut self.rng);
            for name in names {
                sleep(Duration::from_millis(self.rng.random_range(200..6_000))).await;
                let Some(host) = self.host_of(name) else { continue };
                let until = time::now() + Duration::from_secs(self.rng.random_range(20..50));
                self.hosts[host].link.state.lock().cut_until = Some(until);
                self.count(if name == WORKER { "workers_cut_off" } else { "jobs_cut_off" });
            }
        };
        tokio::join!(of_servers, of_hosts).0
    }

    /// Deploys a new version of all services, whose jobs take this long.
    async fn update(&mut self, job_length: Duration) -> Result<(), String> {
        self.version += 1;
        let mut deployment = Deployment::default();
        deployment.volumes.insert(VOLUME.to_owned(), Volume::default());
        for name in LASTING.into_iter().chain(JOBS) {
            let is_job = JOBS.contains(&name);
            let program = Program {
                name: name.to_owned(),
                version: self.version,
                is_on_overlay: true,
                has_no_port: is_job || name == WORKER,
                exits_after: is_job.then_some(job_length),
                stops_after: Duration::from_millis(self.rng.random_range(1..1_500)),
                restart: if is_job { Restart::Never } else { Restart::Always },
                volumes: (name == DATABASE).then(|| VOLUME.to_owned()).into_iter().collect(),
                anonymous: (name == CACHE).then(|| "/cache".to_owned()).into_iter().collect(),
                ..Program::default()
            };
            let mut definition = program.definition();
            if name == WEB {
                let completed =
                    Dependency { condition: Condition::Completed, ..Dependency::default() };
                definition.service.depends_on.insert(MIGRATION.to_owned(), completed);
            }
            deployment.services.insert(name.to_owned(), definition);
        }
        self.send(&Change::Up(Box::new(deployment))).await
    }

    async fn send(&mut self, change: &Change) -> Result<(), String> {
        let deadline = time::now() + CONVERGENCE_MAX;
        loop {
            // An attempt with an unknown outcome may have counted.
            self.diary.starts.extend(matches!(change, Change::Up(_)).then(time::now));
            match self.admin.change(PROJECT, change, Manner::default()).await {
                Ok(_) => return Ok(()),
                Err(error) => {
                    wait(deadline, &format!("a command is never accepted: {error}")).await?;
                }
            }
        }
    }

    /// Waits until `status` advises to give so many volumes up, and returns their names.
    async fn await_alarms(&self, count: usize) -> Result<BTreeSet<String>, String> {
        let deadline = time::now() + Duration::from_secs(45);
        loop {
            let problems = self.admin.summary().await.map(|summary| summary.problems);
            let names = problems.iter().flatten().filter_map(|problem| {
                let (_, rest) = problem.split_once("volume forget ")?;
                Some(rest.split_once('"')?.0.to_owned())
            });
            let names: BTreeSet<_> = names.collect();
            if names.len() >= count {
                return Ok(names);
            }
            wait(deadline, &format!("status doesn't say that data is lost: {problems:?}")).await?;
        }
    }

    /// Waits until the newest version of each service runs, each job has completed, and the store says so.
    async fn converge(&self) -> Result<(), String> {
        let deadline = time::now() + CONVERGENCE_MAX;
        loop {
            let runs = self.runs();
            let is_done = |name: &str| {
                let last = runs.iter().rfind(|run| run.program.name == name);
                let wanted = JOBS.contains(&name).then_some(0);
                last.is_some_and(|run| {
                    run.program.version == self.version && run.ended.map(|(_, code)| code) == wanted
                })
            };
            let open: Vec<_> =
                LASTING.into_iter().chain(JOBS).filter(|name| !is_done(name)).collect();
            let problems = self.problems().await;
            if open.is_empty() && problems.as_ref().is_ok_and(Vec::is_empty) {
                return Ok(());
            }
            wait(deadline, &format!("these are not as wanted: {open:?}; {problems:?}")).await?;
        }
    }

    async fn problems(&self) -> Result<Vec<String>, AdminError> {
        let view = self.admin.project(PROJECT, None).await?;
        let summary = self.admin.summary().await?;
        let mut problems = summary.problems;
        problems.retain(|problem| !summary.warnings.contains(problem));
        if view.progress.is_busy || view.progress.revision != view.project.revision {
            problems.push(format!("{:?}", view.progress));
        }
        if self.hosts.iter().any(|host| host.link.is_cut()) {
            problems.push("a host is cut off".to_owned());
        }
        Ok(problems)
    }

    fn choose_host_with_data(&mut self) -> usize {
        let name = if self.rng.random() { DATABASE } else { CACHE };
        self.host_of(name).expect("each mishap begins with a project that runs")
    }

    fn host_of(&self, service: &str) -> Option<usize> {
        let is_running = |run: &Run| run.program.name == service && run.ended.is_none();
        self.hosts.iter().position(|host| host.engine.runs().iter().any(is_running))
    }

    fn count(&mut self, what: &str) {
        *self.exercised.entry(what.to_owned()).or_default() += 1;
    }

    /// The runs of all hosts, in the order of their starts.
    fn runs(&self) -> Vec<Run> {
        let mut runs: Vec<_> = self.hosts.iter().flat_map(|host| host.engine.runs()).collect();
        runs.sort_by_key(|run| run.started);
        runs
    }
}

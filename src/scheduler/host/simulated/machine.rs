//! The containers and volumes of one simulated host. The caller supplies the time.

use std::collections::{BTreeMap, BTreeSet};

use engines::standby::Dataset;
use fleet_types::standby::{Part, Rule};
use fleet_types::volumes::AnonymousVolume;
use fleet_types::{ContainerUse, Health, HostUse, Phase, Report, Restart};
use tokio::time::Instant;

use super::pool::{Files, Pool};
use super::program::Program;
use super::volumes::{ANONYMOUS, Volume, Volumes, Write};
use crate::runtime::{
    Container, Containers, Creation, FoundDisks, Guarded, RuntimeError, by_project,
};
use crate::{Candidates, Lease, Leases};

/// The exit code of a container that a power cut has ended.
const FOUND_DEAD: i64 = 255;
/// The exit code of a container that was stopped.
const TERMINATED: i64 = 143;

/// The time from one start of a container to its end.
#[derive(Clone, Debug)]
pub struct Run {
    /// A text that no other run on any host has.
    pub id: String,
    /// The host.
    pub host: String,
    /// The name of the container's instance.
    pub instance: String,
    /// The incarnation of the instance.
    pub incarnation: String,
    /// What ran.
    pub program: Program,
    /// Each volume by name or path, with a text that only its copies share.
    pub data: BTreeMap<String, String>,
    /// What each volume contained at the start, by name or path.
    pub found: BTreeMap<String, BTreeSet<Write>>,
    /// The writes of clients that each volume and bind mount contained at the start.
    pub files: Files,
    /// When it started.
    pub started: Instant,
    /// When it became healthy.
    pub healthy: Option<Instant>,
    /// When the last lease for its traffic ends or has ended; `None` if it has none.
    pub leased_until: Option<Instant>,
    /// When it ended, and its exit code.
    pub ended: Option<(Instant, i64)>,
}

/// The containers and volumes of a host at one moment, as an image of its disk has them.
#[derive(Default)]
pub struct DiskImage {
    held: BTreeMap<String, Held>,
    volumes: BTreeMap<String, Volume>,
    guarded: Guarded,
}

#[derive(Clone)]
struct Held {
    container: Container,
    program: Program,
    /// The names of its anonymous volumes, by their paths.
    data: BTreeMap<String, String>,
    /// The place of its present run in [`Machine::runs`].
    run: Option<usize>,
    /// When its present run ends, and with which exit code.
    ends: Option<(Instant, i64)>,
    /// When it becomes healthy.
    recovers: Option<Instant>,
    /// The dataset to which its mounts lead. It starts only while that is open.
    dataset: Option<Dataset>,
    /// Whether its present run ends because its data was closed.
    is_closing: bool,
}

#[derive(Default)]
pub(super) struct Machine {
    pub host: String,
    /// Whether the engine is off. The disk works until the power is gone too.
    pub is_off: bool,
    pub lacks_power: bool,
    pub pool: Pool,
    pub images: BTreeSet<String>,
    pub volumes: Volumes,
    pub runs: Vec<Run>,
    /// What each container of a program uses, and what the host uses besides.
    pub uses: BTreeMap<String, ContainerUse>,
    pub own_use: HostUse,
    /// `None` while the agent doesn't know its assignments.
    pub candidates: Option<Candidates>,
    /// The ids of the containers whose present run an order has begun, and of those that shall hand their role over.
    pub ordered: BTreeSet<String>,
    pub handovers: BTreeSet<String>,
    pub guarded: Guarded,
    pub paths: FoundDisks,
    held: BTreeMap<String, Held>,
    /// The containers of `held`, in the order of their ids. Each change keeps this and `next_event` current, because a
    /// thousand hosts share the processors of one test.
    pub listing: Containers,
    /// When something next happens by itself.
    pub next_event: Option<Instant>,
    last_id: u64,
}

fn refusal<T>(why: &str) -> Result<T, RuntimeError> {
    Err(RuntimeError::Failed(why.to_owned()))
}

impl Machine {
    pub(super) fn new(host: &str) -> Self {
        Self { host: host.to_owned(), volumes: Volumes::new(host), ..Self::default() }
    }

    pub(super) fn containers(&self) -> impl Iterator<Item = (&Container, &Program)> {
        self.held.values().map(|held| (&held.container, &held.program))
    }

    /// The containers that have this volume, whether they run or not.
    pub(super) fn users(&self, volume: &str) -> impl Iterator<Item = &Container> {
        let users = self.held.values().filter(move |held| {
            held.program.volumes.contains(volume) || held.data.values().any(|name| name == volume)
        });
        users.map(|held| &held.container)
    }

    /// Follows a change of one container that has postponed none of its events.
    fn relist(&mut self, id: &str) {
        let Some(held) = self.held.get(id) else { return };
        self.next_event = held.events().chain(self.next_event).min();
        let container = held.container.clone();
        let list = self.listing.entry(container.project.as_str().into()).or_default();
        let mut all = list.to_vec();
        match all.binary_search_by_key(&id, |listed| listed.report.id.as_str()) {
            Ok(at) => all[at] = container,
            Err(at) => all.insert(at, container),
        }
        *list = all.into();
    }

    pub(super) fn edit_report(&mut self, id: &str, change: impl FnOnce(&mut Report)) {
        if let Some(held) = self.held.get_mut(id) {
            change(&mut held.container.report);
        }
        self.relist(id);
    }

    /// Follows any other change.
    fn relist_all(&mut self) {
        self.next_event = self.held.values().flat_map(Held::events).min();
        self.listing = by_project(self.held.values().map(|held| held.container.clone()));
    }

    /// Carries out what is due. Returns whether there was anything.
    pub(super) fn settle(&mut self, now: Instant) -> bool {
        if self.next_event.is_none_or(|at| at > now) {
            return false;
        }
        for held in self.held.values_mut() {
            let until = held.ends.map_or(now, |(at, _)| at.min(now));
            if let Some((run, at)) = held.run.zip(held.recovers.take_if(|at| *at <= until)) {
                let (report, works) = (&mut held.container.report, !held.program.is_broken);
                report.health = Some(if works { Health::Healthy } else { Health::Unhealthy });
                report.is_serving = works;
                self.runs[run].healthy = works.then_some(at);
            }
            if let Some(end) = held.ends.filter(|(at, _)| *at <= now) {
                held.end(&mut self.runs, &mut self.volumes, end);
            }
        }
        self.relist_all();
        true
    }

    fn new_id(&mut self) -> String {
        self.last_id += 1;
        format!("{}#{}", self.host, self.last_id)
    }

    fn is_taken(&self, name: &str) -> bool {
        self.containers()
            .any(|(container, _)| container.instance == name && !container.has_temporary_name)
    }

    pub(super) fn create(&mut self, creation: Creation<'_>) -> Result<String, RuntimeError> {
        let program = Program::of(creation.template)?.of_copy(creation.number);
        if !self.images.contains(&creation.template.image.id) {
            return Err(RuntimeError::NoImage("the host lacks the image".to_owned()));
        }
        let inherited = match creation.predecessor.map(|id| self.held.get(id)) {
            None if self.is_taken(creation.instance) => return refusal("the name is in use"),
            None => {
                let mut former = creation.former_volumes.clone();
                former.retain(|_, name| self.volumes.by_name.contains_key(name));
                former.extend(creation.luggage.map_or_default(|kept| kept.volumes.clone()));
                former
            }
            Some(None) => return refusal("the predecessor is gone"),
            Some(Some(predecessor)) => predecessor.data.clone(),
        };
        if inherited.values().any(|name| !self.volumes.by_name.contains_key(name)) {
            return refusal("an anonymous volume is gone");
        }
        let (mut data, mut anonymous) = (BTreeMap::new(), BTreeMap::new());
        for path in &program.anonymous {
            let name = inherited.get(path).cloned();
            let name = name.unwrap_or_else(|| format!("{ANONYMOUS}{}", self.new_id()));
            self.volumes.create(&name, None);
            data.insert(path.clone(), name.clone());
            // The image has files at that path, so the volume is never empty.
            anonymous.insert(path.clone(), AnonymousVolume { name, is_empty: false });
        }
        for name in &program.volumes {
            if !self.volumes.by_name.contains_key(name) {
                creation.allow_new_volume(name)?;
            }
            self.volumes.create(name, Some(creation.project));
        }
        let (id, keeps_data) = (self.new_id(), program.keeps_data());
        let container = Container {
            project: creation.project.to_owned(),
            instance: creation.instance.to_owned(),
            incarnation: creation.incarnation.to_owned(),
            has_temporary_name: creation.predecessor.is_some(),
            is_singleton: creation.is_singleton,
            was_interrupted: false,
            is_unknown: false,
            bound_paths: program.paths.clone(),
            report: Report {
                id: id.clone(),
                phase: Phase::Created,
                keeps_data,
                anonymous,
                ..Report::default()
            },
        };
        let dataset = program.parts().find_map(|part| self.pool.bound.get(&part).cloned());
        let held = Held {
            dataset,
            container,
            program,
            data,
            run: None,
            ends: None,
            recovers: None,
            is_closing: false,
        };
        self.held.insert(id.clone(), held);
        self.relist(&id);
        Ok(id)
    }

    pub(super) fn rename(&mut self, id: &str, name: &str) -> Result<(), RuntimeError> {
        let is_taken = self.is_taken(name);
        let Some(held) = self.held.get_mut(id) else { return refusal("no such container") };
        if is_taken && held.container.has_temporary_name {
            return refusal("the name is in use");
        }
        held.container.has_temporary_name = false;
        self.relist(id);
        Ok(())
    }

    pub(super) fn start(&mut self, id: &str, now: Instant) -> Result<(), RuntimeError> {
        let Some(held) = self.held.get_mut(id) else { return refusal("no such container") };
        if held.run.is_none() {
            if !held.can_mount(&self.pool) {
                return refusal("the source of a mount doesn't exist");
            }
            held.begin(&mut self.runs, &mut self.volumes, &mut self.pool, now);
            self.ordered.insert(id.to_owned());
        }
        self.relist(id);
        Ok(())
    }

    /// Sends the signal to stop, and returns when the container will have ended.
    pub(super) fn stop(&mut self, id: &str, timeout: Option<u32>, now: Instant) -> Instant {
        let Some(held) = self.held.get_mut(id).filter(|held| held.run.is_some()) else {
            return now;
        };
        let limit = timeout.map(|seconds| std::time::Duration::from_secs(seconds.into()));
        let takes = held.program.stops_after;
        let end = (now + limit.map_or(takes, |limit| limit.min(takes)), TERMINATED);
        let ends = held.ends.insert(held.ends.map_or(end, |earlier| earlier.min(end))).0;
        self.relist(id);
        ends
    }

    pub(super) fn remove(&mut self, id: &str) -> Result<(), RuntimeError> {
        if self.held.get(id).is_some_and(|held| held.run.is_some()) {
            return refusal("the container runs");
        }
        self.held.remove(id);
        self.relist_all();
        Ok(())
    }

    pub(super) fn delete_volumes(&mut self, names: &BTreeSet<String>) -> Result<(), RuntimeError> {
        if self.containers().any(|(_, program)| !program.volumes.is_disjoint(names)) {
            return refusal("the volume is in use");
        }
        self.volumes.by_name.retain(|name, _| !names.contains(name));
        Ok(())
    }

    /// Notes that no order has ended the present run of a container.
    pub(super) fn note_interruption(&mut self, id: &str) {
        if let Some(held) = self.held.get_mut(id) {
            held.is_closing |= held.run.is_some();
        }
    }

    /// Stops the containers of a project whose data is closed, and returns when they will have ended.
    pub(super) fn interrupt(&mut self, project: &str, now: Instant) -> Instant {
        let mut last = now;
        for held in self.held.values_mut() {
            if held.run.is_some() && held.container.project == project {
                let end = (now + held.program.stops_after.min(Rule::FENCE_GRACE), TERMINATED);
                last = last.max(held.ends.insert(held.ends.map_or(end, |own| own.min(end))).0);
                held.is_closing = true;
            }
        }
        self.relist_all();
        last
    }

    /// Removes the containers of these services. Returns false, and removes none, if one runs.
    pub(super) fn remove_services(&mut self, project: &str, services: &BTreeSet<String>) -> bool {
        if self.held.values().any(|held| held.is_of(project, services) && held.run.is_some()) {
            return false;
        }
        self.held.retain(|_, held| !held.is_of(project, services));
        self.relist_all();
        true
    }

    pub(super) fn is_in_use(&self, dataset: &Dataset) -> bool {
        self.held.values().any(|held| held.run.is_some() && held.dataset.as_ref() == Some(dataset))
    }

    /// See [`Runtime::lease_traffic`](crate::Runtime::lease_traffic).
    pub(super) fn lease_traffic(&mut self, leases: &Leases) -> BTreeSet<String> {
        let mut unleased = BTreeSet::new();
        for held in self.held.values() {
            let Some(run) = held.run.map(|run| &mut self.runs[run]) else { continue };
            match leases.of(
                &held.container.project,
                &held.container.instance,
                held.dataset.is_some(),
            ) {
                Some(Lease::Until(end)) => run.leased_until = Some(end),
                Some(Lease::Lifted) => run.leased_until = None,
                None => {}
            }
            if held.dataset.is_some() && run.leased_until.is_none() {
                unleased.insert(held.container.project.clone());
            }
        }
        unleased
    }

    /// Adds a client's write to each part of each container that it reaches, and returns these parts.
    pub(super) fn write(&mut self, number: u32, now: Instant) -> BTreeSet<Part> {
        let mut written = BTreeSet::new();
        let is_reached = |run: usize| self.runs[run].leased_until.is_none_or(|end| now < end);
        for held in self.held.values().filter(|held| held.run.is_some_and(is_reached)) {
            for part in held.program.parts() {
                let mounted = held.dataset.as_ref();
                if let Some(writes) = self.pool.writes(&mut self.volumes, mounted, &part) {
                    writes.insert(number);
                    written.insert(part);
                }
            }
        }
        written
    }

    /// An image has the running containers as a power cut leaves them.
    pub(super) fn image(&self) -> DiskImage {
        let mut held = self.held.clone();
        for held in held.values_mut().filter(|held| held.run.is_some()) {
            (held.run, held.ends, held.recovers) = (None, None, None);
            held.container.was_interrupted = true;
            let report = &mut held.container.report;
            (report.phase, report.exit_code, report.is_serving) =
                (Phase::Exited, FOUND_DEAD, false);
        }
        DiskImage { held, volumes: self.volumes.by_name.clone(), guarded: self.guarded.clone() }
    }

    /// Puts another disk into a host without power, and returns the one that it had.
    pub(super) fn swap_disk(&mut self, image: DiskImage) -> DiskImage {
        let held = std::mem::replace(&mut self.held, image.held);
        let volumes = std::mem::replace(&mut self.volumes.by_name, image.volumes);
        self.relist_all();
        DiskImage { held, volumes, guarded: std::mem::replace(&mut self.guarded, image.guarded) }
    }

    /// Removes the containers that don't run, and with `volumes` the volumes that no container has.
    pub(super) fn prune(&mut self, volumes: bool) {
        self.held.retain(|_, held| held.run.is_some());
        if volumes {
            let names =
                self.volumes.by_name.keys().filter(|name| self.users(name).next().is_some());
            let used: BTreeSet<_> = names.cloned().collect();
            self.volumes.by_name.retain(|name, _| used.contains(name));
        }
        self.relist_all();
    }

    pub(super) fn cut_power(&mut self, now: Instant) {
        self.shut_down(now);
        self.lacks_power = true;
        self.pool.gates.clear();
    }

    pub(super) fn shut_down(&mut self, now: Instant) {
        self.is_off = true;
        self.candidates = None;
        self.ordered.clear();
        for held in self.held.values_mut().filter(|held| held.run.is_some()) {
            held.end(&mut self.runs, &mut self.volumes, (now, FOUND_DEAD));
            held.container.was_interrupted = true;
        }
        self.relist_all();
    }

    pub(super) fn boot(&mut self, now: Instant) {
        self.is_off = false;
        self.lacks_power = false;
        for held in self.held.values_mut() {
            let name = &held.container.instance;
            let is_refused = held.program.is_on_overlay
                && (self.guarded.is_fenced(name) || self.guarded.with_data.contains(name));
            if held.container.was_interrupted
                && !is_refused
                && held.is_restarted_by_engine(&self.pool)
            {
                held.begin(&mut self.runs, &mut self.volumes, &mut self.pool, now);
            }
        }
        self.relist_all();
    }

    /// Makes the containers of a program fail, except for those that are about to end.
    pub(super) fn crash(&mut self, program: &str, now: Instant) {
        for held in self.held.values_mut().filter(|held| held.run.is_some() && held.ends.is_none())
        {
            if held.program.name == program {
                self.ordered.remove(&held.container.report.id);
                let leased_until = held.run.and_then(|run| self.runs[run].leased_until);
                held.end(&mut self.runs, &mut self.volumes, (now, 1));
                if held.is_restarted_by_engine(&self.pool) {
                    held.begin(&mut self.runs, &mut self.volumes, &mut self.pool, now);
                    // A real restart needs the agent, which then gives the container a lease.
                    let last = self.runs.len() - 1;
                    self.runs[last].leased_until = leased_until;
                }
            }
        }
        self.relist_all();
    }
}

impl Held {
    fn events(&self) -> impl Iterator<Item = Instant> {
        self.recovers.into_iter().chain(self.ends.map(|(at, _)| at))
    }

    fn is_of(&self, project: &str, services: &BTreeSet<String>) -> bool {
        self.container.project == project && services.contains(&self.program.name)
    }

    fn can_mount(&self, pool: &Pool) -> bool {
        self.dataset.as_ref().is_none_or(|dataset| pool.is_open(dataset))
    }

    fn is_restarted_by_engine(&self, pool: &Pool) -> bool {
        self.program.restart != Restart::Never
            && !self.container.is_singleton
            && self.can_mount(pool)
    }

    fn begin(&mut self, runs: &mut Vec<Run>, volumes: &mut Volumes, pool: &mut Pool, now: Instant) {
        let (Container { instance, incarnation, report, was_interrupted, .. }, program) =
            (&mut self.container, &self.program);
        let host = volumes.host.clone();
        tracing::debug!(host, instance, program.version, "a simulated container starts");
        *was_interrupted = false;
        (report.phase, report.exit_code) = (Phase::Running, 0);
        report.started_at = format!("run {}", runs.len());
        report.health =
            (program.elects || program.healthy_after.is_some()).then_some(Health::Starting);
        report.is_serving = report.health.is_none() && !program.has_no_port;
        report.has_no_port = report.health.is_some() && program.has_no_port;
        self.recovers = program.healthy_after.map(|after| now + after);
        self.ends = program.exits_after.map(|after| (now + after, 0));
        self.run = Some(runs.len());
        let id = format!("run {} on {host}", runs.len());
        let (mut data, mut found) = (BTreeMap::new(), BTreeMap::new());
        for (path, name) in &self.data {
            let files = &mut volumes.create(name, None).data;
            data.insert(path.clone(), files.origin.clone());
            found.insert(path.clone(), files.writes.clone());
            files.writes.insert(Write::First(id.clone()));
        }
        for name in &program.volumes {
            let files = &mut volumes.create(name, None).data;
            data.insert(name.clone(), files.origin.clone());
            found.insert(name.clone(), files.writes.clone());
            files.writes.insert(Write::First(id.clone()));
        }
        let files = program.parts().map(|part| {
            let writes = pool.writes(volumes, self.dataset.as_ref(), &part).cloned();
            (part, writes.unwrap_or_default())
        });
        runs.push(Run {
            id,
            host,
            instance: instance.clone(),
            incarnation: incarnation.clone(),
            program: program.clone(),
            data,
            found,
            files: files.collect(),
            started: now,
            healthy: None,
            leased_until: None,
            ended: None,
        });
    }

    fn end(&mut self, runs: &mut [Run], volumes: &mut Volumes, (at, code): (Instant, i64)) {
        let Some(run) = self.run.take().map(|run| &mut runs[run]) else { return };
        tracing::debug!(run.host, run.instance, code, "a simulated container has ended");
        run.ended = Some((at, code));
        for name in &self.program.volumes {
            volumes.create(name, None).data.writes.insert(Write::Last(run.id.clone()));
        }
        (self.ends, self.recovers) = (None, None);
        self.container.was_interrupted |= std::mem::take(&mut self.is_closing);
        let report = &mut self.container.report;
        (report.phase, report.exit_code) = (Phase::Exited, code);
        report.is_serving = false;
        report.role = None;
        report.claims_primary = false;
        report.health = report.health.map(|_| Health::Unhealthy);
    }
}

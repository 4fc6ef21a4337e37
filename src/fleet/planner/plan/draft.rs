//! A plan, and the changes that make it.

use std::collections::{BTreeMap, BTreeSet};

use model::api::{Action, Decision};
use model::{
    Assignment, Entry, Instance, Journal, Progress, Project, Standing, State, VolumeHost, Wanted,
};

use super::view::{Placed, mix};

/// The next step for one project.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// The project.
    pub project: String,
    /// Its new record, if an update has ended. The plan holds only if no command has come since.
    pub record: Option<Project>,
    /// Its new journal, if that changes.
    pub journal: Option<Journal>,
    /// The assignments that change, by host. An empty one is deleted.
    pub assignments: BTreeMap<String, Assignment>,
    /// The volumes that get a host, or with `None` are forgotten.
    pub volumes: BTreeMap<String, Option<VolumeHost>>,
    /// The hosts that lose containers without having been asked. The plan holds only while they are gone.
    pub abandoned: BTreeSet<String>,
    /// What the project waits for.
    pub progress: Progress,
    /// The changes in words.
    pub decisions: Vec<Decision>,
    /// Whether nothing is left of a project that ends.
    pub has_ended: bool,
    /// Whether the next plan may differ only because time has passed.
    pub waits_for_time: bool,
    /// When that is so at the latest, in seconds since 1970.
    pub due: Option<u64>,
}

impl Plan {
    /// Changes a state as the leader's write changes the store.
    pub fn apply_to(&self, state: &mut State) {
        state.projects.extend(self.record.clone().map(|record| (self.project.clone(), record)));
        state.journals.extend(self.journal.clone().map(|it| (self.project.clone(), it)));
        let assignments = state.assignments.entry(self.project.clone()).or_default();
        assignments.extend(self.assignments.clone());
        assignments.retain(|_, assignment| *assignment != Assignment::default());
        for (name, host) in &self.volumes {
            match host {
                Some(host) => state.volumes.insert(name.clone(), host.clone()),
                None => state.volumes.remove(name),
            };
        }
        state.progress.insert(self.project.clone(), self.progress.clone());
        if self.has_ended {
            state.projects.remove(&self.project);
            state.progress.remove(&self.project);
            state.journals.remove(&self.project);
            state.assignments.remove(&self.project);
        }
    }
}

/// A plan that grows.
pub(super) struct Draft<'a> {
    state: &'a State,
    pub plan: Plan,
    /// Whether all copies of a service may change at once.
    pub is_dry_run: bool,
    random: u64,
    /// The grace period of the command that is being carried out.
    timeout: Option<u32>,
}

impl<'a> Draft<'a> {
    pub(super) fn new(state: &'a State, project: &str, seed: u64, is_dry_run: bool) -> Self {
        let mut plan = Plan { project: project.to_owned(), ..Plan::default() };
        let (record, progress) = (state.projects.get(project), state.progress.get(project));
        let is_over = record.zip(progress).is_some_and(|(it, last)| {
            last.revision == it.revision && (!last.is_busy || last.is_past_timeout)
        });
        let mut timeout = record.and_then(|record| record.timeout);
        plan.progress.is_past_timeout = timeout.take_if(|_| is_over).is_some();
        Self { state, plan, is_dry_run, random: mix(seed, project), timeout }
    }

    /// A number that follows from the seed, and is never 0.
    pub(super) fn random(&mut self) -> u64 {
        self.random = mix(self.random, "next");
        // Other programs read JSON's numbers with 53 bits.
        (self.random >> 11).max(1)
    }

    /// The assignment of a host, to change it.
    pub(super) fn assignment(&mut self, host: &str) -> &mut Assignment {
        let stored = self.state.assignments.get(&self.plan.project).and_then(|all| all.get(host));
        let entry = self.plan.assignments.entry(host.to_owned());
        entry.or_insert_with(|| stored.cloned().unwrap_or_default())
    }

    /// Whether the plan has changed the instance of a container.
    pub(super) fn has_changed(&self, placed: &Placed<'_>) -> bool {
        let planned = self.plan.assignments.get(placed.host);
        planned.is_some_and(|it| it.instances.get(placed.name) != Some(placed.instance))
    }

    /// Gives a host a new order.
    pub(super) fn order(&mut self, host: &str, name: &str, instance: Instance) {
        let (order, has_run) = (self.random(), instance.has_run || instance.wanted == Wanted::Run);
        let resumes = instance.resumes && instance.wanted != Wanted::Run;
        self.note(
            host,
            name,
            Instance { order, has_run, resumes, timeout: self.timeout, ..instance },
        );
        self.plan.progress.is_busy = true;
    }

    /// Changes an instance in a way that gives its host nothing to do.
    pub(super) fn note(&mut self, host: &str, name: &str, instance: Instance) {
        self.assignment(host).instances.insert(name.to_owned(), instance);
    }

    /// Takes a container out of its assignment.
    pub(super) fn forget(&mut self, placed: &Placed<'_>) {
        self.assignment(placed.host).instances.remove(placed.name);
        if placed.standing != Standing::Up {
            self.plan.abandoned.insert(placed.host.to_owned());
        }
    }

    pub(super) fn decide(&mut self, action: Action, name: &str, host: &str, reason: &str) {
        let (name, host, reason) = (name.to_owned(), host.to_owned(), reason.to_owned());
        self.plan.decisions.push(Decision { action, name, host, reason });
    }

    /// The journal, to change it.
    pub(super) fn journal(&mut self) -> &mut Journal {
        let stored = self.state.journals.get(&self.plan.project);
        self.plan.journal.get_or_insert_with(|| stored.cloned().unwrap_or_default())
    }

    /// Records a decision that no command has asked for. `compose events` shows it.
    pub(super) fn tell(
        &mut self,
        action: Action,
        service: &str,
        (name, host): (&str, &str),
        reason: &str,
    ) {
        self.decide(action, name, host, reason);
        let entry = Entry {
            number: 0,
            at: self.state.now,
            action: action.to_string().replace(' ', "_"),
            service: service.to_owned(),
            name: name.to_owned(),
            host: host.to_owned(),
            reason: reason.to_owned(),
        };
        self.journal().add(entry);
    }

    /// Asks for another plan at this time.
    pub(super) fn wake_at(&mut self, time: u64) {
        self.plan.due = Some(self.plan.due.map_or(time, |due| due.min(time)));
    }

    /// Records that a container can't leave its host.
    pub(super) fn stuck(&mut self, placed: &Placed<'_>, reason: &str) {
        self.decide(Action::Stuck, placed.name, placed.host, reason);
        self.plan.progress.stuck.insert(placed.name.to_owned(), reason.to_owned());
    }

    /// Records that no host fits some containers of a service. Only the first few are named.
    pub(super) fn unplaced<'n>(
        &mut self,
        service: &str,
        names: impl Iterator<Item = &'n str>,
        reason: &str,
    ) {
        const NAMED_MAX: usize = 20;
        self.plan.progress.unplaced_services.insert(service.to_owned());
        for (at, name) in names.enumerate() {
            self.plan.progress.unplaced_count += 1;
            if at < NAMED_MAX {
                self.decide(Action::Unplaced, name, "", reason);
                self.plan.progress.unplaced.insert(name.to_owned(), reason.to_owned());
            }
        }
    }
}

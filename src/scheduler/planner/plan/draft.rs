//! A plan, and the changes that make it.

use std::collections::{BTreeMap, BTreeSet};

use fleet_types::api::{Action, Decision};
use fleet_types::reasons::{Explanation, Reason, Sentence};
use fleet_types::{
    Assignment, Entry, Instance, Journal, Placement, Progress, Project, Standing, State,
    VolumeHost, Wanted,
};

use super::peers::Peers;
use super::view::{Placed, mix};
use crate::reasons::{Awaited, Blocker, Cause, WhyHere, WhyStuck, WhyUnplaced};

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
        state.journals.extend(self.journal.clone().map(|journal| (self.project.clone(), journal)));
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
    /// Whether a dependency that is on its way counts as ready. A dry run of a long chain sets this.
    pub skips_waits: bool,
    /// The containers whose handover this plan has asked for or looked at.
    pub handovers: BTreeSet<String>,
    /// The hosts of the members of clusters, with those that this plan has chosen.
    pub peers: Peers<'a>,
    random: u64,
    /// The grace period of the command that is being carried out.
    timeout: Option<u32>,
}

impl<'a> Draft<'a> {
    pub(super) fn new(state: &'a State, project: &str, seed: u64, is_dry_run: bool) -> Self {
        let mut plan = Plan { project: project.to_owned(), ..Plan::default() };
        let (record, progress) = (state.projects.get(project), state.progress.get(project));
        let is_over = record.zip(progress).is_some_and(|(project, last)| {
            last.revision == project.revision && (!last.is_busy || last.is_past_timeout)
        });
        let mut timeout = record.and_then(|record| record.timeout);
        plan.progress.is_past_timeout = timeout.take_if(|_| is_over).is_some();
        Self {
            state,
            plan,
            is_dry_run,
            skips_waits: false,
            handovers: BTreeSet::new(),
            peers: Peers::default(),
            random: mix(seed, project),
            timeout,
        }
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
        planned.is_some_and(|assignment| {
            assignment.instances.get(placed.name) != Some(placed.instance)
        })
    }

    /// Stores the record of a container under a new order id, so that its host acts on it.
    pub(super) fn order(&mut self, host: &str, name: &str, mut instance: Instance) {
        instance.order = self.random();
        instance.options.timeout = self.timeout;
        instance.rollout.handover = None;
        instance.options.needs_pre_stop = false;
        instance.options.spares_content &= !instance.wanted.is_active();
        if instance.wanted == Wanted::Run {
            instance.history.has_run = true;
            instance.history.resumes = false;
        }
        self.store(host, name, instance);
        self.mark_busy();
    }

    /// Marks the order that a container has just got as the stop or restart of a command, which a failed `pre_stop` ends.
    pub(super) fn require_pre_stop(&mut self, placed: &Placed<'_>) {
        if let Some(instance) = self.assignment(placed.host).instances.get_mut(placed.name) {
            instance.options.needs_pre_stop = true;
        }
    }

    /// Calls [`Self::order`] with a changed copy of a container's present record.
    pub(super) fn edit_and_order(
        &mut self,
        placed: &Placed<'_>,
        change: impl FnOnce(&mut Instance),
    ) {
        let mut next = placed.instance.clone();
        change(&mut next);
        self.order(placed.host, placed.name, next);
    }

    /// Stores the record of a container under the same order id, so that its host has nothing new to do.
    pub(super) fn store(&mut self, host: &str, name: &str, mut instance: Instance) {
        if instance.host_id.is_none() && self.has_data(&instance.service) {
            instance.host_id = self.state.hosts.get(host).map(|record| record.id.clone());
        }
        self.assignment(host).instances.insert(name.to_owned(), instance);
    }

    /// Whether the containers of a service need the data of one machine.
    pub(super) fn has_data(&self, service: &str) -> bool {
        let project = self.state.projects.get(&self.plan.project);
        project.and_then(|project| project.services.get(service)).is_some_and(|service| {
            let Placement { home, stays, .. } = &service.placement;
            !service.is_global && (home.is_some() || stays.is_some() || service.has_volumes())
        })
    }

    /// Calls [`Self::store`] with a changed copy of a container's present record.
    pub(super) fn edit_and_store(
        &mut self,
        placed: &Placed<'_>,
        change: impl FnOnce(&mut Instance),
    ) {
        let mut next = placed.instance.clone();
        change(&mut next);
        self.store(placed.host, placed.name, next);
    }

    /// Takes a container out of its assignment.
    pub(super) fn forget(&mut self, placed: &Placed<'_>) {
        self.assignment(placed.host).instances.remove(placed.name);
        if placed.standing != Standing::Up {
            self.plan.abandoned.insert(placed.host.to_owned());
        }
    }

    /// Explains an action to the user.
    pub(super) fn decide(&mut self, action: Action, name: &str, host: &str, cause: &Cause<'_>) {
        self.plan.decisions.push(decision(action, name, host, cause.sentence()));
    }

    /// Explains why a new container gets its host.
    pub(super) fn decide_creation(&mut self, name: &str, host: &str, why: &WhyHere<'_>) {
        self.plan.decisions.push(decision(Action::Create, name, host, why.to_string().into()));
    }

    /// The journal, to change it.
    pub(super) fn journal(&mut self) -> &mut Journal {
        let stored = self.state.journals.get(&self.plan.project);
        self.plan.journal.get_or_insert_with(|| stored.cloned().unwrap_or_default())
    }

    /// Explains an action that no command has asked for, also in the journal. `compose events` shows it.
    pub(super) fn log(
        &mut self,
        action: Action,
        service: &str,
        (name, host): (&str, &str),
        cause: &Cause<'_>,
    ) {
        self.log_decision(service, decision(action, name, host, cause.sentence()));
    }

    pub(super) fn log_decision(&mut self, service: &str, decision: Decision) {
        let Decision { action, name, host, reason } = decision.clone();
        let (action, service) = (action.to_string().replace(' ', "_"), service.to_owned());
        let entry = Entry { number: 0, at: self.state.now, action, service, name, host, reason };
        self.journal().add(entry);
        self.plan.decisions.push(decision);
    }

    /// Asks for another plan at this time.
    pub(super) fn wake_at(&mut self, time: u64) {
        self.plan.due = Some(self.plan.due.map_or(time, |due| due.min(time)));
    }

    /// Records that the project will get further by itself.
    pub(super) fn mark_busy(&mut self) {
        self.plan.progress.is_busy = true;
    }

    /// Records what a service waits for.
    pub(super) fn wait(&mut self, service: &str, what: Awaited) {
        self.plan.progress.waiting.insert(service.to_owned(), Reason::of(what));
    }

    /// Records that a service won't get further without help.
    pub(super) fn block(&mut self, service: &str, why: Blocker) {
        self.plan.progress.blocked.insert(service.to_owned(), Reason::of(why));
    }

    /// Records that a container can't leave its host.
    pub(super) fn stuck(&mut self, placed: &Placed<'_>, why: &WhyStuck<'_>) {
        self.plan.decisions.push(decision(Action::Stuck, placed.name, placed.host, why.sentence()));
        self.plan.progress.stuck.insert(placed.name.to_owned(), why.stored());
    }

    /// Records that a container is kept in the place of one that doesn't work. `status` shows that as a problem.
    pub(super) fn hold_back(&mut self, placed: &Placed<'_>, why: &WhyStuck<'_>) {
        self.plan.progress.stuck.insert(placed.name.to_owned(), why.stored());
        self.plan.progress.held_back.insert(placed.name.to_owned());
    }

    /// Records that no host fits some containers of a service. Only the first few are named.
    pub(super) fn unplaced<'n>(
        &mut self,
        service: &str,
        names: impl Iterator<Item = &'n str>,
        why: &WhyUnplaced<'_>,
    ) {
        const NAMED_MAX: usize = 20;
        self.plan.progress.unplaced_services.insert(service.to_owned());
        for (at, name) in names.enumerate() {
            self.plan.progress.unplaced_count += 1;
            if at < NAMED_MAX {
                let why = why.stored();
                self.plan.decisions.push(decision(
                    Action::Unplaced,
                    name,
                    "",
                    why.sentence.clone(),
                ));
                self.plan.progress.unplaced.insert(name.to_owned(), why);
            }
        }
    }
}

fn decision(action: Action, name: &str, host: &str, reason: Sentence) -> Decision {
    Decision { action, name: name.to_owned(), host: host.to_owned(), reason }
}

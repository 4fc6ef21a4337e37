//! What all decisions about the containers of one service share. `update` explains the terms.

use fleet_types::reasons::Sentence;
use fleet_types::{Basis, Goal, Instance, RolloutCheck, Service, Spec, Wanted};

use super::dependencies::Gate;
use super::draft::Draft;
use super::pre_start::PreStart;
use super::progress::RolloutProgress;
use super::roles;
use super::view::{Placed, PlanningView};
use crate::reasons::Blocker;

/// Gives the containers of one service their next orders, in one plan.
pub(super) struct Updater<'s, 'a> {
    pub view: &'s PlanningView<'a>,
    /// The name of the service.
    pub name: &'a str,
    pub service: &'a Service,
    /// Whether its dependencies let it start.
    pub gate: Gate,
    pub pre_start: PreStart,
    /// Whether a service that depends on it has to stop first.
    pub has_running_dependents: bool,
    pub progress: RolloutProgress,
    /// Whether this plan has held a container back because the gate is not open.
    pub waits_at_gate: bool,
}

impl Updater<'_, '_> {
    /// The record of a new container. `reason` says why it is on its host.
    pub(super) fn new_instance(
        &self,
        number: u32,
        reason: Sentence,
        draft: &mut Draft<'_>,
    ) -> Instance {
        let version = &self.view.target(self.name).version;
        let incarnation = format!("{version}.{:08x}", draft.random() & 0xffff_ffff);
        let service = self.name.to_owned();
        let mut instance = Instance { service, number, incarnation, ..Instance::default() };
        instance.history.reason = reason;
        self.made_current(&instance)
    }

    /// The record of the same container, with the service's present settings and all commands so far.
    pub(super) fn made_current(&self, instance: &Instance) -> Instance {
        let (service, target) = (self.service, self.view.target(self.name));
        let mut next = instance.clone();
        next.spec = Spec {
            template: service.template.clone(),
            credentials: service.credentials.clone(),
            is_singleton: service.is_singleton,
            restart: service.restart,
            is_job: self.view.is_job(self.name),
            stop_seconds: service.stop_seconds,
            uses_standby: self
                .view
                .state
                .standby(self.view.name)
                .is_some_and(|standby| standby.is_user(self.name)),
            counts_connections: service
                .upkeep
                .autoscale
                .is_some_and(|rule| rule.connections.is_some()),
            route_ports: service
                .routes
                .iter()
                .filter_map(fleet_types::ingress::Route::needed_port)
                .collect(),
        };
        // While the containers that it uses are unknown, it still uses those with which it was created.
        let attachment_hash = match target.attachment_hash {
            0 => instance.basis.attachment_hash,
            known => known,
        };
        next.basis = Basis {
            revision: self.view.project.revision,
            restart_hash: target.restart_hash,
            attachment_hash,
        };
        next.history.ended = None;
        next.options.vacates = false;
        next
    }

    /// The rollout check of a container that takes the place of `old`. A job has none, because it is never
    /// rolled back.
    pub(super) fn new_rollout_check(
        &self,
        old: Option<&Placed<'_>>,
        draft: &mut Draft<'_>,
    ) -> Option<RolloutCheck> {
        let Self { view, name, service, .. } = *self;
        if service.goal != Goal::Running || service.one_off_of.is_some() || view.is_job(name) {
            return None;
        }
        // The new container has to do what the old one did, or what the old one still had to show.
        let old_check = old.and_then(|old| old.instance.rollout.check).unwrap_or_default();
        let has_served = old.is_some_and(|old| old.report.is_serving);
        let has_listened = has_served && old.is_some_and(|old| old.report.health.is_none());
        let has_other_copies = view.copies(name).len() > 1;
        // A single container that doesn't serve may be a task, which may finish sooner in its new version.
        let was_worker = has_other_copies && old.is_some_and(Placed::is_working);
        // A database may migrate its data for long before it listens. No other container waits for it meanwhile.
        let is_awaited = has_other_copies || service.why_exclusive().is_none();
        let policy = service.policy();
        Some(RolloutCheck {
            id: draft.random(),
            is_update: service.is_changing(),
            needs_port: (has_listened || old_check.needs_port) && is_awaited,
            must_run: has_served || was_worker || old_check.must_run,
            delay_ms: policy.delay_ms,
            monitor_ms: policy.monitor_ms.filter(|_| service.is_changing()),
        })
    }

    pub(super) fn are_dependencies_ready(&self) -> bool {
        self.gate.is_open()
    }

    /// Whether a copy that has moved has to wait until its container on the former host has ended.
    pub(super) fn waits_for_former_host(&self, copy: &Placed<'_>) -> bool {
        let mut namesakes = self.view.leaving.iter().filter(|old| old.name == copy.name);
        namesakes.any(|old| self.view.must_end_first(old, self.service))
    }

    /// Whether a container may start on this host now.
    pub(super) fn may_start(&mut self, host: &str) -> bool {
        if !self.are_dependencies_ready() {
            self.waits_at_gate = true;
            return false;
        }
        // A container that is being removed may still use the volume or the port, for example after a service
        // got another name.
        let placement = &self.service.placement;
        let may_collide =
            self.service.has_volumes() || !placement.ports.is_empty() || placement.home.is_some();
        !(may_collide && self.view.has_removals_on(host))
    }

    /// The first order of a new container: the furthest step that it may take now.
    pub(super) fn first_order(&mut self, host: &str) -> Wanted {
        // A container that uses the namespaces of another one can't be created before that one.
        let is_attached = self.service.depends_on.values().any(|dependency| dependency.is_attached);
        match (self.service.goal, self.may_start(host)) {
            (Goal::Running, true) => Wanted::Run,
            (Goal::Created, true) => Wanted::Prepare,
            (Goal::Running, false) if !is_attached => Wanted::Prepare,
            (Goal::Stopped, _) => Wanted::Stop,
            (_, false) => Wanted::Pull,
        }
    }

    /// Takes a turn for a copy that is to change. Returns false if it has to wait for one.
    pub(super) fn take_turn(&mut self, copy: &Placed<'_>, draft: &mut Draft<'_>) -> bool {
        if roles::is_handing_over(copy) && !roles::hand_over(self.view, self.service, copy, draft) {
            return false;
        }
        if roles::awaits_takeover(self.view, self.service, copy, draft) {
            return false;
        }
        // Nobody misses a copy that doesn't work.
        if !copy.is_working() || draft.is_dry_run {
            return true;
        }
        if self.progress.turns > 0 && !roles::comes_later(self.view, self.service, copy) {
            self.progress.turns -= 1;
            return roles::hand_over(self.view, self.service, copy, draft);
        }
        match &self.progress.failure {
            Some(failure) => draft.block(self.name, Blocker::OthersWait(failure.clone())),
            None => draft.mark_busy(),
        }
        false
    }
}

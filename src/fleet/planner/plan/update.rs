//! The next order for a container that stays on its host.

use model::api::Action;
use model::{
    Goal, Instance, Phase, Restart, RolloutCheck, RolloutStatus, Service, Standing, Wanted,
};

use super::dependencies::Gate;
use super::draft::Draft;
use super::progress::{RolloutProgress, breach};
use super::view::{Placed, PlanningView};

/// One service in one plan.
pub(super) struct Rollout<'s, 'a> {
    pub view: &'s PlanningView<'a>,
    pub name: &'a str,
    pub service: &'a Service,
    pub gate: Gate,
    /// Whether a dependent has to stop before this service does.
    pub is_needed: bool,
    pub progress: RolloutProgress,
    /// Whether a container waits for the gate.
    pub is_gated: bool,
}

impl Rollout<'_, '_> {
    /// An instance with all that the service has now, for a new container.
    pub(super) fn fresh(&self, number: u32, reason: String, draft: &mut Draft<'_>) -> Instance {
        let version = &self.view.target(self.name).version;
        let incarnation = format!("{version}.{:08x}", draft.random() & 0xffff_ffff);
        let service = self.name.to_owned();
        self.current(&Instance { service, number, incarnation, reason, ..Instance::default() })
    }

    /// The same container, with an order that includes all commands.
    fn current(&self, instance: &Instance) -> Instance {
        let service = self.service;
        Instance {
            template: service.template.clone(),
            credentials: service.credentials.clone(),
            is_singleton: service.is_singleton,
            restart: service.restart,
            stop_seconds: service.stop_seconds,
            counts_connections: service.upkeep.autoscale.is_some_and(|it| it.connections.is_some()),
            ended: None,
            vacates: false,
            attached_to: self.view.target(self.name).attached_to,
            revision: self.view.project.revision,
            follows: self.view.target(self.name).follows,
            ..instance.clone()
        }
    }

    /// The rollout check of a container that takes the place of `before`. A job has none, because it is never
    /// rolled back.
    pub(super) fn rollout_check(
        &self,
        before: Option<&Placed<'_>>,
        draft: &mut Draft<'_>,
    ) -> Option<RolloutCheck> {
        let Self { view, name, service, .. } = *self;
        if service.goal != Goal::Running
            || service.one_off_of.is_some()
            || view.project.is_job(name)
        {
            return None;
        }
        let has_listened = before.is_some_and(|Placed { instance, report, .. }| {
            report.is_serving && report.health.is_none()
                || instance.rollout_check.is_some_and(|it| it.needs_port)
        });
        // A task that was still under way may finish sooner in its new version.
        let must_run = before.is_some_and(|it| {
            it.report.is_serving
                || it.is_at_work() && view.copies(name).len() > 1
                || it.instance.rollout_check.is_some_and(|rollout_check| rollout_check.must_run)
        });
        // A database may migrate its data for long before it listens, and no other copy waits for it.
        let is_awaited = view.copies(name).len() > 1 || service.why_exclusive().is_none();
        let policy = service.policy();
        Some(RolloutCheck {
            id: draft.random(),
            is_update: service.is_changing(),
            needs_port: has_listened && is_awaited,
            must_run,
            delay_ms: policy.delay_ms,
            monitor_ms: policy.monitor_ms.filter(|_| service.is_changing()),
        })
    }

    /// Whether a container that has moved still waits for the end of its predecessor.
    fn is_preceded(&self, placed: &Placed<'_>) -> bool {
        let mut others = self.view.leaving.iter().filter(|it| it.name == placed.name);
        others.any(|it| self.view.must_end_first(it, self.service))
    }

    /// Whether a container on this host may start. One that leaves the host may still have its volume or
    /// its port, for example after a service got another name.
    fn may_start(&mut self, host: &str) -> bool {
        self.is_gated |= self.gate != Gate::Open;
        let placement = &self.service.placement;
        let shares = !placement.volumes.is_empty()
            || !placement.ports.is_empty()
            || placement.home.is_some();
        let unwanted = || {
            let staying = self.view.staying.values().flatten();
            staying.filter(|it| it.host == host).any(|it| !self.view.is_wanted(it))
        };
        let is_crowded = || self.view.leaving.iter().any(|it| it.host == host) || unwanted();
        self.gate == Gate::Open && !(shares && is_crowded())
    }

    /// The first order of a new container.
    pub(super) fn first_order(&mut self, host: &str) -> Wanted {
        let is_attached = self.service.depends_on.values().any(|it| it.is_attached);
        match (self.service.goal, self.may_start(host)) {
            (Goal::Running, true) => Wanted::Run,
            (Goal::Created, true) => Wanted::Prepare,
            (Goal::Running, false) if !is_attached => Wanted::Prepare,
            (Goal::Stopped, _) => Wanted::Stop,
            (_, false) => Wanted::Pull,
        }
    }

    /// Whether a container may be stopped for a change. If so, the next one has to wait.
    pub(super) fn disturb(&mut self, placed: &Placed<'_>, draft: &mut Draft<'_>) -> bool {
        if !placed.is_at_work() || draft.is_dry_run {
            return true;
        }
        let may = self.progress.room > 0;
        self.progress.room = self.progress.room.saturating_sub(1);
        match &self.progress.failure {
            _ if may => {}
            Some(why) => {
                let why = format!("{why}, so the other copies stay as they are");
                draft.plan.progress.blocked.insert(self.name.to_owned(), why);
            }
            None => draft.plan.progress.is_busy = true,
        }
        may
    }

    pub(super) fn update(&mut self, placed: &Placed<'_>, draft: &mut Draft<'_>) {
        let instance = placed.instance;
        if self.service.goal == Goal::Stopped {
            return self.stop(placed, draft);
        }
        if placed.standing != Standing::Up {
            return;
        }
        if self.service.one_off_of.is_some() && instance.wanted != Wanted::Pull {
            // The command line has started it, and nothing replaces it. At its end, it frees its ports.
            if instance.wanted == Wanted::Prepare && placed.report.phase == Phase::Exited {
                draft.note(placed.host, placed.name, kept(instance, placed.report.exit_code));
            }
        } else if self.view.is_outdated(instance)
            || placed.has_failed_update() && !self.view.is_current(self.service, instance)
        {
            self.replace(placed, draft);
        } else if instance.upcoming.is_some() {
            // A rollback has come first.
            draft.note(placed.host, placed.name, Instance { upcoming: None, ..instance.clone() });
            draft.plan.progress.is_busy = true;
        } else if self.service.goal == Goal::Created {
            if instance.wanted == Wanted::Pull && self.may_start(placed.host) {
                let prepared = Instance { wanted: Wanted::Prepare, ..self.current(instance) };
                draft.order(placed.host, placed.name, prepared);
            }
        } else if instance.wanted == Wanted::Keep && placed.report.phase.is_alive() {
            // Somebody has run `docker start`.
            self.start(placed, draft);
        } else if matches!(instance.wanted, Wanted::Run | Wanted::Keep)
            && self.view.is_current(self.service, instance)
        {
            keep_if_ended(placed, draft);
            self.review_rollout_check(placed, draft);
        } else {
            self.start(placed, draft);
        }
    }

    /// Ends a rollout check that is over, or holds the update up for it.
    fn review_rollout_check(&self, placed: &Placed<'_>, draft: &mut Draft<'_>) {
        let (instance, Some(rollout_status)) = (placed.instance, placed.rollout_status()) else {
            return;
        };
        let is_last = self.progress.is_judged;
        if *rollout_status == RolloutStatus::Passed && placed.is_done() {
            draft.note(
                placed.host,
                placed.name,
                Instance { rollout_check: None, relieves: None, ..instance.clone() },
            );
        } else if !placed.has_failed_update() {
            // A container that has only moved or restarted may recover.
            draft.plan.progress.is_busy |= placed.failure().is_none();
            let why = placed.failure().filter(|_| instance.relieves.is_some());
            draft.plan.progress.blocked.extend(why.map(|why| (self.name.to_owned(), why)));
            return;
        } else if let Some(why) = breach(self.view, self.name, self.service) {
            let what = if self.service.is_restoring { "rollback" } else { "update" };
            draft
                .plan
                .progress
                .blocked
                .insert(self.name.to_owned(), format!("{why}, so the {what} is paused"));
            return;
        } else if instance.relieves.is_some() || is_last {
            // The failure is tolerated. It counts until the last copy is judged.
            let rollout_check = instance.rollout_check.filter(|_| !is_last);
            draft.order(
                placed.host,
                placed.name,
                Instance { rollout_check, relieves: None, ..instance.clone() },
            );
        } else {
            return;
        }
        draft.plan.progress.is_busy = true;
    }

    fn stop(&self, placed: &Placed<'_>, draft: &mut Draft<'_>) {
        let instance = placed.instance;
        let is_back = instance.wanted != Wanted::Stop && placed.report.phase.is_alive();
        if !instance.wanted.is_active() && !is_back {
            return;
        }
        draft.plan.progress.is_busy = true;
        if !self.is_needed {
            draft.decide(Action::Stop, placed.name, placed.host, "a command stops it");
            draft.order(
                placed.host,
                placed.name,
                Instance { wanted: Wanted::Stop, ended: None, ..instance.clone() },
            );
        }
    }

    fn replace(&mut self, placed: &Placed<'_>, draft: &mut Draft<'_>) {
        let instance = placed.instance;
        let wanted = match self.first_order(placed.host) {
            Wanted::Run if self.is_preceded(placed) => Wanted::Prepare,
            wanted => wanted,
        };
        let is_untouched = matches!(instance.wanted, Wanted::Pull | Wanted::Prepare);
        let last = if self.service.goal == Goal::Running { Wanted::Run } else { Wanted::Prepare };
        if wanted != last && !is_untouched {
            draft.plan.progress.is_busy |= self.gate == Gate::Open;
            return;
        }
        let name = self.service.container(self.view.name, self.name, instance.number);
        if name != placed.name && self.view.names().any(|other| other == name) {
            let why = format!("another container still has the name {name}");
            draft.plan.progress.blocked.insert(self.name.to_owned(), why);
            return;
        }
        let may_start_first = wanted == Wanted::Run
            && name == placed.name
            && !(instance.is_singleton || placed.report.keeps_data.is_some())
            && self.service.placement.ports.is_empty()
            && self.view.may_overlap(self.name, self.service);
        if !self.disturb(placed, draft) {
            if may_start_first {
                self.announce(placed, draft);
            }
            return;
        }
        draft.decide(Action::Replace, &name, placed.host, self.why_replace(placed, &name));
        let is_renamed = name != placed.name;
        let former_name =
            is_renamed.then(|| placed.name.to_owned()).or_else(|| instance.former_name.clone());
        if is_renamed {
            draft.forget(placed);
        }
        let mut fresh = self.fresh(instance.number, instance.reason.clone(), draft);
        let is_tried =
            self.service.is_changing() || placed.is_at_work() || instance.relieves.is_some();
        fresh.rollout_check = self.rollout_check(Some(placed), draft).filter(|_| is_tried);
        if may_start_first && fresh.rollout_check.is_some() {
            if let Some(upcoming) = self.upcoming(instance) {
                fresh.incarnation.clone_from(&upcoming.incarnation);
            }
            // Until a replacement works, the container that it relieves is the one that serves.
            let serving = instance.relieves.as_ref().filter(|_| !placed.is_ready());
            let serving = serving.unwrap_or(&instance.incarnation);
            if *serving != instance.incarnation && self.view.target(self.name).has(serving) {
                fresh.incarnation.clone_from(serving);
            }
            fresh.relieves = Some(serving.clone());
        }
        draft.order(
            placed.host,
            &name,
            Instance { wanted, former_name, moved: instance.moved, ..fresh },
        );
    }

    fn why_replace(&self, placed: &Placed<'_>, name: &str) -> &'static str {
        let instance = placed.instance;
        if self.service.is_restoring {
            "it goes back to an earlier version"
        } else if !self.view.is_outdated(instance) {
            "it has failed, and a command tries again"
        } else if self.service.recreated > instance.revision {
            "a command replaces it"
        } else if instance.template == self.service.template && name == placed.name {
            "it shares a namespace or mounts with a container that is replaced"
        } else {
            "its image, its settings or its files have changed"
        }
    }

    /// The replacement that a container was promised, if it has the right version.
    fn upcoming<'i>(&self, instance: &'i Instance) -> Option<&'i Instance> {
        instance.upcoming.as_deref().filter(|it| self.view.target(self.name).has(&it.incarnation))
    }

    /// Lets the host of a copy that is next get the image and create the replacement.
    fn announce(&mut self, placed: &Placed<'_>, draft: &mut Draft<'_>) {
        let instance = placed.instance;
        let Some(rest) = self.progress.ahead.checked_sub(1) else { return };
        self.progress.ahead = rest;
        if self.upcoming(instance).is_none() {
            let relieves = Some(instance.incarnation.clone());
            let upcoming =
                Instance { relieves, ..self.fresh(instance.number, String::new(), draft) };
            draft.note(
                placed.host,
                placed.name,
                Instance { upcoming: Some(Box::new(upcoming)), ..instance.clone() },
            );
        }
    }

    /// Starts or restarts a container, as far as the commands ask for that.
    fn start(&mut self, placed: &Placed<'_>, draft: &mut Draft<'_>) {
        let Placed { instance, report, .. } = *placed;
        let restarts = self.view.needs_restart(self.service, instance);
        let current = Instance { wanted: Wanted::Run, ..self.current(instance) };
        let is_under_way = !placed.is_done() || report.phase.is_alive();
        if instance.wanted == Wanted::Run && is_under_way && !(restarts && report.phase.is_alive())
        {
            // A new order makes a host that has failed try again at once.
            return if report.error.is_some() {
                draft.order(placed.host, placed.name, current);
            } else {
                draft.note(placed.host, placed.name, current);
            };
        }
        let is_new = matches!(instance.wanted, Wanted::Pull | Wanted::Prepare);
        // Conditions hold for `up`. A container that has only moved doesn't wait for them again.
        let goes_on = is_new && instance.has_run && self.view.is_current(self.service, instance);
        let may_start = goes_on || self.may_start(placed.host);
        if !may_start || self.is_preceded(placed) || !is_new && !placed.is_done() {
            draft.plan.progress.is_busy |= goes_on || self.gate == Gate::Open;
            if is_new && !self.view.is_current(self.service, instance) {
                draft.order(placed.host, placed.name, self.current(instance));
            }
            return;
        }
        let takes_turns = restarts && !is_new && self.view.copies(self.name).len() > 1;
        if takes_turns && !self.disturb(placed, draft) {
            return;
        }
        let is_tried = takes_turns && placed.is_at_work();
        let rollout_check = match instance.rollout_check {
            _ if is_tried => self.rollout_check(Some(placed), draft).map(|it| RolloutCheck {
                is_update: it.is_update && instance.rollout_check.is_some(),
                ..it
            }),
            earlier => earlier.map(|it| RolloutCheck { id: draft.random(), ..it }),
        };
        let is_stale = !report.started_at.is_empty() && (restarts || !report.phase.is_alive());
        let stale_start = (is_stale && placed.is_done()).then(|| report.started_at.clone());
        if stale_start.is_some() {
            let (action, why) =
                match (report.phase.is_alive(), self.service.restarted > instance.revision) {
                    (true, true) => (Action::Restart, "a command restarts it"),
                    (true, false) => (Action::Restart, "it restarts with a dependency"),
                    (false, _) => (Action::Start, "it has stopped"),
                };
            draft.decide(action, placed.name, placed.host, why);
        }
        draft.order(placed.host, placed.name, Instance { stale_start, rollout_check, ..current });
    }
}

/// Stores the result of a container that has ended for good, so that nothing runs it again. Returns
/// whether it has.
pub(super) fn keep_if_ended(placed: &Placed<'_>, draft: &mut Draft<'_>) -> bool {
    let instance = placed.instance;
    let Some(code) = placed
        .exit_code()
        .filter(|_| instance.wanted == Wanted::Run && instance.rollout_check.is_none())
    else {
        return false;
    };
    let is_final =
        instance.restart == Restart::Never || instance.restart == Restart::OnFailure && code == 0;
    if is_final {
        draft.note(placed.host, placed.name, kept(instance, code));
    }
    is_final
}

pub(super) fn kept(instance: &Instance, code: i64) -> Instance {
    Instance {
        wanted: Wanted::Keep,
        ended: Some(code),
        is_singleton: false,
        // The record outlives the host, and a later host with its name must not get the secrets.
        template: String::new(),
        credentials: None,
        ..instance.clone()
    }
}

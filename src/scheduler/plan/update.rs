//! The next order for a container that stays on its host.

use super::draft::Draft;
use super::order::Gate;
use super::survey::{Placed, Survey};
use crate::api::Action;
use crate::records::{Goal, Instance, Phase, Restart, Service, Wanted};
use crate::state::Standing;

/// One service in one plan.
pub(super) struct Rollout<'s, 'a> {
    pub survey: &'s Survey<'a>,
    pub name: &'a str,
    pub service: &'a Service,
    pub gate: Gate,
    /// Whether a dependent has to stop before this service does.
    pub is_needed: bool,
    /// Whether a container that works may be stopped now. One at a time may.
    pub may_disturb: bool,
    /// Why a copy that has the new version doesn't work. The others keep the old one then.
    pub failure: Option<String>,
    /// Whether a container waits for the gate.
    pub is_gated: bool,
}

impl Rollout<'_, '_> {
    /// An instance with all that the service has now, for a new container.
    pub(super) fn fresh(&self, number: u32, reason: String, draft: &mut Draft<'_>) -> Instance {
        let version = &self.survey.target(self.name).version;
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
            ended: None,
            attached_to: self.survey.target(self.name).attached_to,
            revision: self.survey.project.revision,
            follows: self.survey.target(self.name).follows,
            ..instance.clone()
        }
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
            let staying = self.survey.staying.values().flatten();
            staying.filter(|it| it.host == host).any(|it| !self.survey.is_wanted(it))
        };
        let is_crowded = || self.survey.leaving.iter().any(|it| it.host == host) || unwanted();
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
        let works = placed.is_ready() && placed.report.phase == Phase::Running;
        let may = !works || draft.is_rehearsal || std::mem::take(&mut self.may_disturb);
        match &self.failure {
            _ if may => {}
            Some(why) => {
                draft.plan.progress.blocked.insert(self.name.to_owned(), why.clone());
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
        } else if self.survey.is_outdated(instance) {
            self.replace(placed, draft);
        } else if self.service.goal == Goal::Created {
            if instance.wanted == Wanted::Pull && self.may_start(placed.host) {
                let prepared = Instance { wanted: Wanted::Prepare, ..self.current(instance) };
                draft.order(placed.host, placed.name, prepared);
            }
        } else if instance.wanted == Wanted::Keep && placed.report.phase.is_alive() {
            // Somebody has run `docker start`.
            self.start(placed, draft);
        } else if matches!(instance.wanted, Wanted::Run | Wanted::Keep)
            && self.survey.is_current(self.service, instance)
        {
            keep_if_ended(placed, draft);
        } else {
            self.start(placed, draft);
        }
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
        let wanted = self.first_order(placed.host);
        let is_untouched = matches!(instance.wanted, Wanted::Pull | Wanted::Prepare);
        let last = if self.service.goal == Goal::Running { Wanted::Run } else { Wanted::Prepare };
        if wanted != last && !is_untouched {
            draft.plan.progress.is_busy |= self.gate == Gate::Open;
            return;
        }
        let name = self.service.container(self.survey.name, self.name, instance.number);
        if name != placed.name && self.survey.names().any(|other| other == name) {
            let why = format!("another container still has the name {name}");
            draft.plan.progress.blocked.insert(self.name.to_owned(), why);
            return;
        }
        if !self.disturb(placed, draft) {
            return;
        }
        let why = if self.service.recreated > instance.revision {
            "a command replaces it"
        } else if instance.template == self.service.template && name == placed.name {
            "it shares a namespace or mounts with a container that is replaced"
        } else {
            "its image, its settings or its files have changed"
        };
        draft.decide(Action::Replace, &name, placed.host, why);
        let is_watched = self.service.is_global || self.service.replicas > 1;
        let is_renamed = name != placed.name;
        let former_name =
            is_renamed.then(|| placed.name.to_owned()).or_else(|| instance.former_name.clone());
        if is_renamed {
            draft.forget(placed);
        }
        let fresh = self.fresh(instance.number, instance.reason.clone(), draft);
        draft.order(placed.host, &name, Instance { wanted, former_name, is_watched, ..fresh });
    }

    /// Starts or restarts a container, as far as the commands ask for that.
    fn start(&mut self, placed: &Placed<'_>, draft: &mut Draft<'_>) {
        let Placed { instance, report, .. } = *placed;
        let restarts = self.survey.needs_restart(self.service, instance);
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
        if !self.may_start(placed.host) || !is_new && !placed.is_done() {
            draft.plan.progress.is_busy |= self.gate == Gate::Open;
            if is_new && !self.survey.is_current(self.service, instance) {
                draft.order(placed.host, placed.name, self.current(instance));
            }
            return;
        }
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
        draft.order(placed.host, placed.name, Instance { stale_start, ..current });
    }
}

/// Stores the result of a container that has ended for good, so that nothing runs it again. Returns
/// whether it has.
pub(super) fn keep_if_ended(placed: &Placed<'_>, draft: &mut Draft<'_>) -> bool {
    let instance = placed.instance;
    let Some(code) = placed.exit_code().filter(|_| instance.wanted == Wanted::Run) else {
        return false;
    };
    let is_final =
        instance.restart == Restart::Never || instance.restart == Restart::OnFailure && code == 0;
    if is_final {
        draft.note(placed.host, placed.name, kept(instance, code));
    }
    is_final
}

fn kept(instance: &Instance, code: i64) -> Instance {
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

//! Decides from a project's view whether a command is done or has failed (pure).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use model::api::{ContainerView, ProjectView};
use model::{Health, Instance, Phase, RolloutStatus, Service, Setback, Trouble, Wanted};

/// How long an error must last. It may be one from before the command, or a race that the host wins next.
const ERROR_PATIENCE: Duration = Duration::from_millis(1500);
/// How long a container may keep restarting. Many programs exit until their database answers.
const RESTART_PATIENCE: Duration = Duration::from_secs(30);
/// How long a container waits for a host that has just gone down. It may move then.
const HOST_PATIENCE: Duration = Duration::from_secs(5);

/// What a command waits for.
#[derive(Clone, Debug, Default)]
pub(super) struct Expectation {
    /// The revision that the command has made.
    pub(super) revision: u64,
    /// The services that it concerns; empty for all.
    pub(super) services: BTreeSet<String>,
    /// The templates that it has sent, by service.
    pub(super) templates: BTreeMap<String, String>,
    /// Whether it removes the project.
    pub(super) ends_project: bool,
    /// Whether the containers must also be healthy.
    pub(super) needs_health: bool,
}

/// A reason to fail, if it lasts.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Obstacle {
    pub(super) text: String,
    pub(super) patience: Duration,
}

impl Expectation {
    pub(super) fn concerns(&self, service: &str) -> bool {
        self.services.is_empty() || self.services.contains(service)
    }

    pub(super) fn containers<'a>(
        &'a self,
        view: &'a ProjectView,
    ) -> impl Iterator<Item = &'a ContainerView> {
        // No command waits for the run of a job, unless it ends that.
        let is_own = |it: &Instance| {
            let is_job = view.project.services.get(&it.service).is_some_and(|it| it.cron.is_some());
            it.run.is_none() || !is_job || view.project.is_ending || it.wanted == Wanted::Stop
        };
        view.containers
            .iter()
            .filter(move |it| self.concerns(&it.instance.service) && is_own(&it.instance))
    }

    /// Whether all is done, provided that there is no obstacle.
    pub(super) fn is_met(&self, view: &ProjectView) -> bool {
        let is_ready = |container: &ContainerView| {
            let (instance, report) = (&container.instance, &container.report);
            instance.wanted != Wanted::Run
                || report.phase != Phase::Running
                || report.health.is_none_or(|health| health == Health::Healthy)
        };
        let is_healthy = || self.containers(view).filter(|it| it.is_host_up).all(is_ready);
        self.is_planned(view) && !self.is_busy(view) && (!self.needs_health || is_healthy())
    }

    /// Why this command's update of a service has failed.
    pub(super) fn setback<'a>(&self, service: &'a Service) -> Option<&'a Setback> {
        service.setback.as_ref().filter(|it| it.revision >= self.revision)
    }

    fn is_planned(&self, view: &ProjectView) -> bool {
        view.progress.revision >= self.revision
    }

    /// A service that the command doesn't concern may be busy for ever.
    fn is_busy(&self, view: &ProjectView) -> bool {
        let busy = &view.progress.busy_services;
        let is_own = self.services.is_empty() || busy.iter().any(|name| self.concerns(name));
        let is_undone = |it: &ContainerView| {
            let is_open =
                it.instance.wanted != Wanted::Keep && it.report.order != it.instance.order;
            it.is_host_up
                && (is_open || matches!(it.instance.wanted, Wanted::Remove | Wanted::Purge))
        };
        view.project.is_ending
            || view.progress.is_busy && is_own
            || self.containers(view).any(is_undone)
    }

    pub(super) fn obstacles(&self, view: &ProjectView) -> BTreeSet<Obstacle> {
        let (mut all, progress) = (BTreeSet::new(), &view.progress);
        if !self.is_planned(view) {
            return all;
        }
        let mut add = |text, patience| all.insert(Obstacle { text, patience });
        for (name, sent) in &self.templates {
            if view
                .project
                .services
                .get(name)
                .is_none_or(|it| it.template != *sent && self.setback(it).is_none())
            {
                add(format!("another command has changed the service {name}"), Duration::ZERO);
            }
        }
        let of_hosts = view.errors.iter().map(|(host, error)| format!("{host}: {error}"));
        for text in progress.errors.iter().cloned().chain(of_hosts) {
            add(text, ERROR_PATIENCE);
        }
        let is_idle = !progress.is_busy || !view.project.is_ending && !self.is_busy(view);
        all.extend(self.containers(view).filter_map(|it| self.obstacle(view, it, is_idle)));
        if is_idle {
            all.extend(
                self.verdicts(view)
                    .into_iter()
                    .map(|text| Obstacle { text, patience: Duration::ZERO }),
            );
        }
        // Without --wait, a container that has started may do what it likes.
        if !self.needs_health && self.is_met(view) {
            all.retain(|obstacle| obstacle.patience != RESTART_PATIENCE);
        }
        all
    }

    fn obstacle(
        &self,
        view: &ProjectView,
        container: &ContainerView,
        is_idle: bool,
    ) -> Option<Obstacle> {
        let ContainerView { name, host, instance, report, .. } = container;
        if !container.is_host_up {
            let is_running = instance.wanted.is_active() || instance.wanted.is_leaving();
            let is_global =
                view.project.services.get(&instance.service).is_some_and(|it| it.is_global);
            let may_wait = is_global && !instance.wanted.is_leaving() || !is_idle;
            let why =
                view.progress.stuck.get(name).cloned().unwrap_or_else(|| format!("{host} is down"));
            let counts = !may_wait && (is_running || report.order != instance.order);
            return counts
                .then(|| Obstacle { text: format!("{name}: {why}"), patience: HOST_PATIENCE });
        }
        let Some(trouble) = Trouble::of(instance, report) else {
            let is_halted = instance.wanted == Wanted::Stop || report.phase == Phase::Paused;
            let text = format!("{name} on {host} is stopped or paused");
            return (self.needs_health && is_idle && is_halted)
                .then_some(Obstacle { text, patience: Duration::ZERO });
        };
        let is_new = is_idle || instance.revision >= self.revision;
        let patience = match (&trouble, instance.rollout_status(report)) {
            // The leader decides what follows from a rollout check.
            (Trouble::Error(_), rollout_status)
                if rollout_status != Some(&RolloutStatus::Failing) =>
            {
                ERROR_PATIENCE
            }
            (_, Some(RolloutStatus::Failed(_))) if self.needs_health => ERROR_PATIENCE,
            (Trouble::Restarting, None) if is_new => RESTART_PATIENCE,
            (_, None) if self.needs_health && is_new => Duration::ZERO,
            _ => return None,
        };
        Some(Obstacle { text: format!("{name} on {host} {trouble}"), patience })
    }

    /// What the leader could not do. This is final when it has nothing else to do.
    fn verdicts(&self, view: &ProjectView) -> Vec<String> {
        let (mut all, progress) = (Vec::new(), &view.progress);
        let is_own = progress.unplaced_services.iter().any(|name| self.concerns(name));
        let unplaced = progress.unplaced.iter().filter(|_| is_own);
        all.extend(unplaced.map(|(name, why)| format!("{name} has no place: {why}")));
        let blocked = progress.blocked.iter().filter(|(name, _)| self.concerns(name));
        all.extend(blocked.map(|(name, why)| format!("{name} can't go on: {why}")));
        let is_container = |name: &String| view.containers.iter().any(|it| it.name == *name);
        let stuck = progress
            .stuck
            .iter()
            .filter(|(name, _)| progress.held_back.contains(*name) || !is_container(name));
        all.extend(stuck.map(|(name, why)| format!("{name}: {why}")));
        let mut undone = BTreeMap::<_, Vec<_>>::new();
        for (name, service) in view.project.services.iter().filter(|(name, _)| self.concerns(name))
        {
            if let Some(Setback { why, has_gone_on, .. }) = self.setback(service) {
                undone.entry((why, *has_gone_on)).or_default().push(name.as_str());
            }
        }
        all.extend(undone.into_iter().map(|((why, has_gone_on), names)| {
            let names = names.join(" and ");
            if has_gone_on {
                format!("{why}, but the update of {names} has gone on, as its failure_action says")
            } else {
                format!("{why}, so the update of {names} was rolled back")
            }
        }));
        all
    }
}

//! What a command waits for, and what stands in its way at one moment.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::observation::{Observation, ObservedContainer};
use super::obstacle::Obstacle;
use crate::api::Change;
use crate::records::{
    Health, Instance, Phase, Progress, Project, RolloutStatus, Service, Setback, Wanted,
};
use crate::summary::Trouble;

/// What a command waits for.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Expectation {
    /// The revision that the command has made.
    pub revision: u64,
    /// The services that it concerns; empty for all.
    pub services: BTreeSet<String>,
    /// Whether the containers must also be healthy (`--wait`).
    pub needs_health: bool,
    /// After how many seconds it fails (`--wait-timeout`).
    pub wait_seconds: Option<u64>,
    /// The templates that it has sent, by service. Only a client needs them, because a stored expectation ends
    /// with the next command.
    #[serde(skip)]
    pub templates: BTreeMap<String, String>,
}

/// How long an obstacle must last until the command fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Patience {
    /// The command fails at once.
    None,
    /// An error may be from before the command, or from a race that the host wins next.
    Error,
    /// A container may move away from a host that has just gone down.
    Host,
    /// Many programs exit until their database answers.
    Restart,
}

impl Patience {
    pub(super) fn duration(self) -> Duration {
        match self {
            Self::None => Duration::ZERO,
            Self::Error => Duration::from_millis(1500),
            Self::Host => Duration::from_secs(5),
            Self::Restart => Duration::from_secs(30),
        }
    }
}

pub(super) type Obstacles = BTreeSet<(Obstacle, Patience)>;

impl Expectation {
    /// What the sender of a change usually waits for. The revision is known only after it is stored.
    pub fn of(change: &Change) -> Self {
        let services = match change {
            Change::Up(deployment) => {
                let concerned = deployment.services.keys().chain(&deployment.orphans);
                return Self {
                    services: concerned.cloned().collect(),
                    needs_health: deployment.needs_health,
                    wait_seconds: deployment.wait_seconds,
                    ..Self::default()
                };
            }
            Change::Start(services)
            | Change::Stop(services)
            | Change::Restart(services)
            | Change::Remove { services, .. } => services.clone(),
            Change::Scale(counts) => counts.keys().cloned().collect(),
            Change::Rollback(_) | Change::Home(_) | Change::Down { .. } => BTreeSet::new(),
        };
        Self { services, ..Self::default() }
    }

    /// Whether the command concerns a service.
    pub fn concerns(&self, service: &str) -> bool {
        self.services.is_empty() || self.services.contains(service)
    }

    /// Whether the command waits for a container. No command waits for the run of a job, unless it ends that.
    pub fn waits_for(&self, project: &Project, instance: &Instance) -> bool {
        let service = project.services.get(&instance.service);
        let is_run = instance.run.is_some() && service.is_some_and(|job| job.cron.is_some());
        let is_ended = project.is_ending || instance.wanted == Wanted::Stop;
        self.concerns(&instance.service) && (!is_run || is_ended)
    }

    /// Whether the planner has seen the command.
    pub fn is_planned(&self, progress: &Progress) -> bool {
        progress.revision >= self.revision
    }

    /// Why this command's update of a service has failed.
    pub fn setback<'a>(&self, service: &'a Service) -> Option<&'a Setback> {
        service.setback.as_ref().filter(|setback| setback.revision >= self.revision)
    }

    pub(super) fn containers<'a>(
        &'a self,
        seen: &'a Observation<'_>,
    ) -> impl Iterator<Item = &'a ObservedContainer<'a>> {
        seen.containers.iter().filter(|container| self.waits_for(seen.project, container.instance))
    }

    /// Whether all is done, provided that there is no obstacle.
    pub(super) fn is_met(&self, seen: &Observation<'_>) -> bool {
        let is_ready = |container: &ObservedContainer<'_>| {
            let ObservedContainer { is_host_up, instance, report, .. } = *container;
            !is_host_up
                || instance.wanted != Wanted::Run
                || report.phase != Phase::Running
                || report.health.is_none_or(|health| health == Health::Healthy)
        };
        self.is_planned(seen.progress)
            && !self.is_busy(seen)
            && (!self.needs_health || self.containers(seen).all(is_ready))
    }

    /// Whether the fleet still works for this command. Another service may be busy for ever.
    fn is_busy(&self, seen: &Observation<'_>) -> bool {
        let busy = &seen.progress.busy_services;
        let is_own = self.services.is_empty() || busy.iter().any(|name| self.concerns(name));
        let has_work = |container: &ObservedContainer<'_>| {
            let ObservedContainer { is_host_up, instance, report, .. } = *container;
            let is_open = instance.wanted != Wanted::Keep && report.order != instance.order;
            is_host_up && (is_open || matches!(instance.wanted, Wanted::Remove | Wanted::Purge))
        };
        seen.project.is_ending
            || seen.progress.is_busy && is_own
            || self.containers(seen).any(has_work)
    }

    pub(super) fn obstacles(&self, seen: &Observation<'_>) -> Obstacles {
        let (mut all, Observation { project, progress, .. }) = (Obstacles::new(), seen);
        if !self.is_planned(progress) {
            return all;
        }
        for (name, sent) in &self.templates {
            let is_replaced =
                |service: &Service| service.template != *sent && self.setback(service).is_none();
            if project.services.get(name).is_none_or(is_replaced) {
                all.insert((Obstacle::Superseded { service: name.clone() }, Patience::None));
            }
        }
        for error in &progress.errors {
            all.insert((Obstacle::ControllerError { error: error.clone() }, Patience::Error));
        }
        for (host, error) in &seen.host_errors {
            let (host, error) = ((*host).to_owned(), (*error).to_owned());
            all.insert((Obstacle::HostError { host, error }, Patience::Error));
        }
        let is_idle = !progress.is_busy || !project.is_ending && !self.is_busy(seen);
        all.extend(self.containers(seen).filter_map(|container| {
            if container.is_host_up {
                self.of_container(container, is_idle)
            } else {
                of_missing_host(seen, container, is_idle)
            }
        }));
        // What the planner could not do is final only when it has nothing else to do.
        if is_idle {
            let finals = self.of_planner(seen).into_iter().chain(self.of_updates(project));
            all.extend(finals.map(|obstacle| (obstacle, Patience::None)));
        }
        // Without --wait, a container that has started may do what it likes.
        if !self.needs_health && self.is_met(seen) {
            all.retain(|(_, patience)| *patience != Patience::Restart);
        }
        all
    }

    /// The obstacle of a container whose host is up.
    fn of_container(
        &self,
        container: &ObservedContainer<'_>,
        is_idle: bool,
    ) -> Option<(Obstacle, Patience)> {
        let ObservedContainer { name, host, instance, report, .. } = *container;
        let Some(trouble) = Trouble::of(instance, report) else {
            let is_halted = instance.wanted == Wanted::Stop || report.phase == Phase::Paused;
            return (self.needs_health && is_idle && is_halted).then(|| {
                (Obstacle::Halted { container: name.into(), host: host.into() }, Patience::None)
            });
        };
        let is_new = is_idle || instance.basis.revision >= self.revision;
        // While a container is checked for a rollout, the planner decides what follows from its failure.
        let patience = match (&trouble, instance.rollout_status(report)) {
            (Trouble::Error(_), check) if check != Some(&RolloutStatus::Failing) => Patience::Error,
            (_, Some(RolloutStatus::Failed(_))) if self.needs_health => Patience::Error,
            (Trouble::Restarting, None) if is_new => Patience::Restart,
            (_, None) if self.needs_health && is_new => Patience::None,
            _ => return None,
        };
        Some((Obstacle::Container { container: name.into(), host: host.into(), trouble }, patience))
    }

    fn of_planner(&self, seen: &Observation<'_>) -> Vec<Obstacle> {
        let (mut all, progress) = (Vec::new(), seen.progress);
        if progress.unplaced_services.iter().any(|name| self.concerns(name)) {
            let unplaced = progress.unplaced.clone().into_iter();
            all.extend(unplaced.map(|(container, why)| Obstacle::Unplaced { container, why }));
        }
        for (service, why) in progress.blocked.iter().filter(|(name, _)| self.concerns(name)) {
            all.push(Obstacle::Blocked { service: service.clone(), why: why.clone() });
        }
        // A container that only stays on a drained host breaks no rule of its service.
        let mut stuck = progress.stuck.clone();
        for container in &seen.containers {
            if !progress.held_back.contains(container.name) {
                stuck.remove(container.name);
            }
        }
        all.extend(stuck.into_iter().map(|(name, why)| Obstacle::Stuck { name, why }));
        all
    }

    /// One obstacle for all services whose updates have failed for the same reason.
    fn of_updates(&self, project: &Project) -> Vec<Obstacle> {
        let mut failed = BTreeMap::<_, Vec<_>>::new();
        for (name, service) in project.services.iter().filter(|(name, _)| self.concerns(name)) {
            if let Some(Setback { why, has_gone_on, .. }) = self.setback(service) {
                failed.entry((why.clone(), *has_gone_on)).or_default().push(name.clone());
            }
        }
        let obstacle =
            |((why, has_gone_on), services)| Obstacle::UpdateFailed { services, why, has_gone_on };
        failed.into_iter().map(obstacle).collect()
    }
}

/// The obstacle of a container whose host is down.
fn of_missing_host(
    seen: &Observation<'_>,
    container: &ObservedContainer<'_>,
    is_idle: bool,
) -> Option<(Obstacle, Patience)> {
    let ObservedContainer { name, host, instance, report, .. } = *container;
    let service = seen.project.services.get(&instance.service);
    // A global service is complete without the hosts that are down.
    let is_excused = service.is_some_and(|own| own.is_global) && !instance.wanted.is_leaving();
    let needs_host = instance.wanted.is_active()
        || instance.wanted.is_leaving()
        || report.order != instance.order;
    if !is_idle || is_excused || !needs_host {
        return None;
    }
    let obstacle = match seen.progress.stuck.get(name) {
        Some(why) => Obstacle::Stuck { name: name.into(), why: why.clone() },
        None => Obstacle::HostDown { container: name.into(), host: host.into() },
    };
    Some((obstacle, Patience::Host))
}

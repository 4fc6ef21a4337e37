//! What a command waits for, and what stands in its way at one moment.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::observation::Observation;
use super::obstacle::Obstacle;
use super::patience::{Obstacles, Patience};
use crate::api::Change;
use crate::diagnosis::{Fault, Placed};
use crate::reasons::Trouble;
use crate::records::{
    Condition, Goal, Health, Instance, Phase, Progress, Project, RolloutStatus, Service, Setback,
    Wanted,
};

/// A host reports a container as crashing for at most this long after its last restart.
const CRASHING_MAX: Duration = Duration::from_secs(15);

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

/// The services that others wait for, each with whether it has to end. Otherwise it has to be healthy.
type Awaited<'a> = BTreeMap<&'a str, bool>;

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
            Change::Rollback(_)
            | Change::Home(_)
            | Change::Failover { .. }
            | Change::Down { .. } => BTreeSet::new(),
        };
        Self { services, ..Self::default() }
    }

    /// Whether the command concerns a service.
    pub fn concerns(&self, service: &str) -> bool {
        self.services.is_empty() || self.services.contains(service)
    }

    /// Whether the command has asked for a service to run. A rollback doesn't ask that of the unchanged ones.
    pub(super) fn starts(&self, project: &Project, name: &str) -> bool {
        project.services.get(name).is_some_and(|service| {
            let is_meant = self.services.contains(name)
                || self.services.is_empty() && service.started >= self.revision;
            is_meant && service.goal == Goal::Running && !project.is_ending
        })
    }

    /// Whether it asks for all that another one does.
    pub(super) fn covers(&self, other: &Self) -> bool {
        let has_services = self.services.is_empty()
            || !other.services.is_empty() && self.services.is_superset(&other.services);
        has_services && (self.needs_health || !other.needs_health)
    }

    /// Makes it ask for all that another one does too.
    pub(super) fn include(&mut self, other: Self) {
        self.needs_health |= other.needs_health;
        if self.services.is_empty() || other.services.is_empty() {
            self.services.clear();
        } else {
            self.services.extend(other.services);
        }
    }

    /// The conditions of `depends_on` that the command waits for. The planner holds only those dependents back
    /// that have to start, but Docker Compose also waits for the conditions of one that keeps running.
    fn awaited<'a>(&self, project: &'a Project) -> Awaited<'a> {
        let mut all = Awaited::new();
        for (name, service) in &project.services {
            for (other, dependency) in &service.depends_on {
                let must_end = dependency.condition == Condition::Completed;
                let is_required = self.starts(project, name)
                    && dependency.condition != Condition::Started
                    && !dependency.is_optional
                    && !service.skipped.contains(other);
                if (is_required || must_end && self.needs_health) && self.starts(project, other) {
                    *all.entry(other).or_default() |= must_end;
                }
            }
        }
        all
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
    ) -> impl Iterator<Item = &'a Placed<'a>> {
        seen.containers.iter().filter(|container| self.waits_for(seen.project, container.instance))
    }

    /// Whether all is done, provided that there is no obstacle.
    pub(super) fn is_met(&self, seen: &Observation<'_>) -> bool {
        self.is_planned(seen.progress) && !self.is_busy(seen) && self.unready(seen).next().is_none()
    }

    /// The containers that are not yet healthy, or have not yet ended, although the command waits for that.
    pub(super) fn unready<'a>(
        &'a self,
        seen: &'a Observation<'_>,
    ) -> impl Iterator<Item = &'a Placed<'a>> {
        let awaited = self.awaited(seen.project);
        self.containers(seen).filter(move |container| {
            let Placed { instance, report, .. } = **container;
            let is_healthy = report.health.is_none_or(|health| health == Health::Healthy);
            let is_ready = match awaited.get(instance.service.as_str()) {
                _ if !container.is_host_up() || instance.wanted != Wanted::Run => true,
                Some(true) => !report.phase.is_alive(),
                Some(false) => {
                    !report.phase.is_alive() || report.phase == Phase::Running && is_healthy
                }
                None => !self.needs_health || report.phase != Phase::Running || is_healthy,
            };
            !is_ready
        })
    }

    /// Whether the fleet still works for this command. Another service may be busy for ever.
    fn is_busy(&self, seen: &Observation<'_>) -> bool {
        let busy = &seen.progress.busy_services;
        let is_own = self.services.is_empty() || busy.iter().any(|name| self.concerns(name));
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
            let service = project.services.get(name);
            if service
                .is_none_or(|service| service.template != *sent && self.setback(service).is_none())
            {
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
        let awaited = self.awaited(project);
        all.extend(self.containers(seen).filter_map(|container| {
            if container.is_host_up() {
                let must_end = awaited.get(container.instance.service.as_str()).copied();
                self.of_container(container, must_end, is_idle)
            } else {
                of_missing_host(seen, container, is_idle)
            }
        }));
        all.extend(self.of_unplaced(seen, is_idle));
        all.extend(self.of_primaries(seen, &awaited));
        all.extend(self.of_ports(seen));
        all.extend(self.of_routes(seen));
        // What else the planner could not do is final only when it has nothing else to do.
        if is_idle {
            let finals = self.of_planner(seen).into_iter().chain(self.of_updates(project));
            all.extend(finals.map(|obstacle| (obstacle, Patience::None)));
        }
        // Without --wait, a container that has started may do what it likes.
        if !self.needs_health && self.is_met(seen) {
            all.retain(|(_, patience)| !matches!(patience, Patience::Restart(_)));
        }
        all
    }

    /// The obstacle of a container whose host is up. `must_end` is its service's entry in [`Awaited`].
    fn of_container(
        &self,
        container: &Placed<'_>,
        must_end: Option<bool>,
        is_idle: bool,
    ) -> Option<(Obstacle, Patience)> {
        let Placed { name, host, instance, report, .. } = *container;
        let must_work = self.needs_health || must_end.is_some();
        let fault = container.diagnosis().fault;
        let trouble = match fault {
            // A migration may have the health check of the application's image, which it never passes.
            Some(Fault::Trouble(Trouble::Unhealthy)) if must_end == Some(true) => None,
            Some(Fault::Trouble(ref trouble)) => Some(trouble.clone()),
            _ => None,
        };
        let Some(trouble) = trouble else {
            let is_paused = fault == Some(Fault::Paused) && report.order == instance.order;
            // A dependent would wait for a paused container for ever, so the planner need not be idle.
            let is_halted = is_paused || is_idle && instance.wanted == Wanted::Stop;
            let patience = if is_idle { Patience::None } else { Patience::Remedy };
            return (must_work && is_halted).then(|| {
                (Obstacle::Halted { container: name.into(), host: host.into() }, patience)
            });
        };

        let is_new = is_idle || instance.basis.revision >= self.revision;
        // While a container is checked for a rollout, the planner decides what follows from its failure.
        let patience = match (&trouble, instance.rollout_status(report)) {
            // The report keeps the error of a failed start until the host has begun to stop or remove it.
            (Trouble::Error(_), _) if !instance.wanted.is_active() => Patience::NewOrder,
            (Trouble::Error(_), check) if check != Some(&RolloutStatus::Failing) => Patience::Error,
            (_, Some(RolloutStatus::Failed(_))) if must_work => Patience::Error,
            (Trouble::Restarting, None) if is_new => {
                // One that runs may have come up in time.
                let lag =
                    if report.phase == Phase::Running { CRASHING_MAX } else { Duration::ZERO };
                Patience::Restart(report.start_allowance() + lag)
            }
            // A primary may be unhealthy until the replicas that this command starts have joined it.
            (Trouble::Unhealthy, None) if self.needs_health && report.is_primary() => {
                Patience::Election
            }
            (_, None) if self.needs_health && is_new => Patience::None,
            // If a dependent has to start, the planner reports the failure as the reason why that can't.
            // It does so once the dependent is created, which takes a slow host some seconds.
            (_, None) if must_work && is_idle => Patience::Error,
            (_, None) if must_work && is_new => Patience::Remedy,
            _ => return None,
        };
        Some((Obstacle::Container { container: name.into(), host: host.into(), trouble }, patience))
    }

    /// The containers without a host. They don't wait for the other services, which may be busy for ever.
    fn of_unplaced(&self, seen: &Observation<'_>, is_idle: bool) -> Obstacles {
        if !seen.progress.unplaced_services.iter().any(|name| self.concerns(name)) {
            return Obstacles::new();
        }
        let patience = if is_idle {
            Patience::None
        } else if seen.has_leaving_containers() {
            Patience::Remedy
        } else {
            Patience::Error
        };
        let unplaced = seen.progress.unplaced.clone().into_iter().filter(|(container, _)| {
            seen.service_of_unplaced(container).is_none_or(|service| self.concerns(service))
        });
        unplaced
            .map(|(container, why)| {
                (Obstacle::Unplaced { container, why: why.to_string() }, patience)
            })
            .collect()
    }

    /// The services that lack a primary. The time counts from when all their copies are healthy.
    fn of_primaries(&self, seen: &Observation<'_>, awaited: &Awaited<'_>) -> Obstacles {
        let mut all = Obstacles::new();
        for (name, service) in &seen.project.services {
            let must_work = self.needs_health || awaited.contains_key(name.as_str());
            if service.primary.is_none() || !must_work || !self.starts(seen.project, name) {
                continue;
            }
            let mut copies = seen
                .containers
                .iter()
                .filter(|copy| copy.is_host_up() && copy.instance.service == *name)
                .peekable();
            if copies.peek().is_some() && copies.all(is_no_primary) {
                all.insert((Obstacle::NoPrimary { service: name.clone() }, Patience::Election));
            }
        }
        all
    }

    fn of_planner(&self, seen: &Observation<'_>) -> Vec<Obstacle> {
        let (mut all, progress) = (Vec::new(), seen.progress);
        for (service, why) in progress.blocked.iter().filter(|(name, _)| self.concerns(name)) {
            all.push(Obstacle::Blocked { service: service.clone(), why: why.sentence.clone() });
        }
        // A container that only stays on a drained host breaks no rule of its service.
        let mut stuck = progress.stuck.clone();
        for container in &seen.containers {
            let is_concerned = self.concerns(&container.instance.service);
            if !is_concerned || !progress.held_back.contains(container.name) {
                stuck.remove(container.name);
            }
        }
        all.extend(
            stuck.into_iter().map(|(name, why)| Obstacle::Stuck { name, why: why.sentence }),
        );
        all
    }

    /// One obstacle for all services whose updates have failed for the same reason.
    fn of_updates(&self, project: &Project) -> Vec<Obstacle> {
        let mut failed = BTreeMap::<_, Vec<_>>::new();
        for (name, service) in &project.services {
            if let Some(Setback { why, has_gone_on, .. }) = self.setback(service) {
                failed.entry((why.clone(), *has_gone_on)).or_default().push(name.clone());
            }
        }
        failed.retain(|_, services| services.iter().any(|name| self.concerns(name)));

        let kept = project.history.last().map_or_default(|last| last.kept.clone());
        let obstacles = failed.into_iter().map(|((why, has_gone_on), services)| {
            Obstacle::UpdateFailed { services, why, has_gone_on, kept: kept.clone() }
        });
        obstacles.collect()
    }
}

/// Whether a replica has had its chance to become the primary, and is not.
fn is_no_primary(replica: &Placed<'_>) -> bool {
    let report = replica.report;
    report.phase == Phase::Running
        && report.health != Some(Health::Starting)
        && !report.is_primary()
        || report.phase == Phase::Exited
}

/// Whether a host that is up has yet to carry out the order of a container.
fn has_work(container: &Placed<'_>) -> bool {
    let is_removed = matches!(container.instance.wanted, Wanted::Remove | Wanted::Purge);
    container.is_host_up() && (!container.is_order_done() || is_removed)
}

/// The obstacle of a container whose host is down.
fn of_missing_host(
    seen: &Observation<'_>,
    container: &Placed<'_>,
    is_idle: bool,
) -> Option<(Obstacle, Patience)> {
    let Placed { name, host, instance, report, .. } = *container;
    let service = seen.project.services.get(&instance.service);
    // A global service is complete without the hosts that are down.
    let is_excused =
        service.is_some_and(|service| service.is_global) && !instance.wanted.is_leaving();
    let needs_host = container.diagnosis().fault == Some(Fault::HostDown { is_missed: true })
        || instance.wanted.is_active()
        || instance.wanted.is_leaving()
        || report.order != instance.order;
    if !is_idle || is_excused || !needs_host {
        return None;
    }
    let obstacle = match seen.progress.stuck.get(name) {
        Some(why) => Obstacle::Stuck { name: name.into(), why: why.sentence.clone() },
        None => Obstacle::HostDown {
            container: name.into(),
            host: host.into(),
            why: container.host_problem.map(str::to_owned),
        },
    };
    Some((obstacle, Patience::Host))
}

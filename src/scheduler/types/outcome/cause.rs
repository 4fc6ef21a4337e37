//! Which service has made a deployment fail.
//!
//! A failure has all obstacles of its moment. Some only follow from others, as when a service waits for a migration that has
//! failed, and some concern services that the version has not changed. The history has room for one reason, so the cause goes first.

use std::collections::BTreeSet;

use super::expectation::Expectation;
use super::observation::Observation;
use super::obstacle::Obstacle;
use crate::diagnosis::Placed;

/// How well an obstacle explains a failure. The best comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    /// The planner has given an update up.
    Update,
    /// A service that the version has changed doesn't work.
    Changed,
    /// Another service doesn't.
    Unchanged,
    /// A service waits for one that doesn't work, or the obstacle has no service.
    Indirect,
}

impl Expectation {
    /// Puts the obstacles that explain a failure first, and returns the services that have failed.
    pub(super) fn find_cause(
        &self,
        seen: &Observation<'_>,
        obstacles: &mut [Obstacle],
    ) -> BTreeSet<String> {
        // A service may fail because its dependency does, so that one is named first.
        let order = seen.project.in_order();
        obstacles.sort_by_cached_key(|obstacle| {
            let service = seen.service_of(obstacle);
            (seen.rank(obstacle), order.iter().position(|name| Some(*name) == service))
        });
        let Some(best) = obstacles.first().map(|obstacle| seen.rank(obstacle)) else {
            return BTreeSet::new();
        };

        let causes = obstacles.iter().take_while(|obstacle| seen.rank(obstacle) == best);
        let mut services: BTreeSet<_> = causes.filter_map(|cause| seen.culprit(cause)).collect();
        if services.is_empty() && best != Rank::Update {
            services = self.late_services(seen);
        }
        services.into_iter().map(str::to_owned).collect()
    }

    /// The services that are not ready, without those that only wait for one of them.
    fn late_services<'a>(&'a self, seen: &'a Observation<'_>) -> BTreeSet<&'a str> {
        let busy = seen.progress.busy_services.iter().filter(|name| self.concerns(name));
        let unready = self.unready(seen).map(|container| &container.instance.service);
        let late: BTreeSet<_> = busy.chain(unready).map(String::as_str).collect();

        let waiting = &seen.progress.waiting;
        let first = late.iter().copied().filter(|name| {
            !waiting.contains_key(*name) || !seen.dependencies(name).any(|on| late.contains(on))
        });
        first.collect()
    }
}

impl Observation<'_> {
    fn rank(&self, obstacle: &Obstacle) -> Rank {
        if matches!(obstacle, Obstacle::UpdateFailed { .. }) {
            return Rank::Update;
        }

        let changes = self.project.history.last().map(|version| &version.changes);
        match self.service_of(obstacle) {
            None => Rank::Indirect,
            service if service != self.culprit(obstacle) => Rank::Indirect,
            Some(service) if changes.is_some_and(|all| all.contains_key(service)) => Rank::Changed,
            Some(_) => Rank::Unchanged,
        }
    }

    /// The service of an obstacle, or else the dependency whose failure blocks that service.
    fn culprit<'a>(&'a self, obstacle: &'a Obstacle) -> Option<&'a str> {
        let mut service = self.service_of(obstacle)?;
        // Dependencies have no cycle, and the limit keeps a damaged record from making one.
        let mut is_blocked = matches!(obstacle, Obstacle::Blocked { .. });
        for _ in 0..self.project.services.len() {
            match self.dependencies(service).find(|name| self.is_failing(name)) {
                Some(dependency) if is_blocked => service = dependency,
                _ => break,
            }
            is_blocked = self.progress.blocked.contains_key(service);
        }
        Some(service)
    }

    fn dependencies(&self, service: &str) -> impl Iterator<Item = &str> {
        let record = self.project.services.get(service);
        record.into_iter().flat_map(|record| record.depends_on.keys()).map(String::as_str)
    }

    fn is_failing(&self, service: &str) -> bool {
        let mut replicas = self.containers.iter().filter(|one| one.instance.service == service);
        self.progress.blocked.contains_key(service)
            || self.progress.unplaced_services.contains(service)
            || replicas.any(is_failing)
    }

    /// The service that an obstacle is about. A failed update has all services that went back, so the planner notes the cause.
    fn service_of<'a>(&'a self, obstacle: &'a Obstacle) -> Option<&'a str> {
        match obstacle {
            Obstacle::Superseded { service }
            | Obstacle::Blocked { service, .. }
            | Obstacle::PortClosed { service, .. }
            | Obstacle::NoPrimary { service } => Some(service),
            Obstacle::HostDown { container, .. }
            | Obstacle::Halted { container, .. }
            | Obstacle::Container { container, .. }
            | Obstacle::RouteRefused { container, .. }
            | Obstacle::Stuck { name: container, .. } => self.service_of_placed(container),
            Obstacle::Unplaced { container, .. } => self.service_of_unplaced(container),
            Obstacle::RouteUnserved { url, .. } => {
                let route = self.unreachable.routes.iter().find(|route| route.url == *url)?;
                Some(&route.service)
            }
            Obstacle::ControllerError { .. }
            | Obstacle::HostError { .. }
            | Obstacle::UpdateFailed { .. }
            | Obstacle::TimedOut => None,
        }
    }

    fn service_of_placed(&self, name: &str) -> Option<&str> {
        let container = self.containers.iter().find(|container| container.name == name)?;
        Some(&container.instance.service)
    }

    /// A container without a host has no record, so only its name tells its service.
    pub(super) fn service_of_unplaced(&self, container: &str) -> Option<&str> {
        let stem = container.rsplit_once('-').map_or(container, |(stem, _number)| stem);
        let candidates = self.progress.unplaced_services.iter().filter(|name| {
            let service = self.project.services.get(*name);
            if let Some(fixed) = service.and_then(|service| service.container_name.as_deref()) {
                return fixed == container;
            }
            let project = stem.strip_suffix(name.as_str());
            project.is_some_and(|project| project.is_empty() || project.ends_with('-'))
        });
        candidates.max_by_key(|name| name.len()).map(String::as_str)
    }
}

fn is_failing(container: &Placed<'_>) -> bool {
    // A container that has yet to start is not missed, but its dependents wait for it.
    let is_stranded = !container.is_host_up() && container.instance.wanted.is_active();
    is_stranded || container.diagnosis().is_failing()
}

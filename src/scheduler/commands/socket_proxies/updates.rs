//! Finds the updates that lose requests although the host redirects new connections.

use std::collections::BTreeMap;
use std::fmt;

use fleet_types::template::Template;
use fleet_types::{Goal, Phase, Project, Report, Service};

use super::marks::{labels_of, proxied_networks};
use super::view::View;

/// Why requests can be lost.
#[derive(Debug, PartialEq, Eq)]
enum Gap<'a> {
    /// All replicas of a host stop before their replacements start, for this reason.
    StopsFirst(&'a str),
    /// The proxy may reach the service outside of the overlay networks.
    LocalNetwork(Option<&'a str>),
    NoServiceAddress,
    /// Traefik drops a router, service or middleware while its containers disagree about it.
    ChangedLabels(String),
    NoHealthCheck,
}

impl fmt::Display for Gap<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::StopsFirst(why) => write!(
                f,
                "its old container stops before the new one starts, because {why}; if two can run at once, \
                 remove that cause and set deploy.update_config.order to start-first"
            ),
            Self::LocalNetwork(Some(name)) => write!(
                f,
                "the network {name} is not an overlay network; create it with \"portolan network create\", \
                 or use x-ingress"
            ),
            Self::LocalNetwork(None) => {
                f.write_str("it has a network_mode; put it and the proxy in a network of the file")
            }
            Self::NoServiceAddress => f.write_str(
                "it has no virtual IP address; remove endpoint_mode: dnsrr, and use a subnet of at least /26",
            ),
            Self::ChangedLabels(name) => write!(
                f,
                "Traefik drops {name:?} while old and new containers define it differently; give the new \
                 definition a new name, or use x-ingress"
            ),
            Self::NoHealthCheck => f.write_str(
                "the proxy uses a new container before that listens; add a healthcheck",
            ),
        }
    }
}

/// A service behind a proxy whose containers a deployment replaces.
pub(super) struct Update<'a> {
    pub(super) view: &'a View<'a>,
    pub(super) name: &'a str,
    pub(super) before: &'a Project,
    pub(super) service: &'a Service,
    pub(super) old: Template,
    pub(super) new: Template,
}

pub(super) fn is_replaced(old: &Service, new: &Service) -> bool {
    let is_changed = old.template != new.template
        || old.recreated != new.recreated
        || old.container_name != new.container_name;
    is_changed && new.goal == Goal::Running
}

impl Update<'_> {
    pub(super) fn warning(&self) -> Option<String> {
        let name = self.name;
        let gap = self.gap()?;
        Some(format!(
            "behind a proxy that reads docker.sock, this update of {name} can lose requests: {gap}"
        ))
    }

    /// The reports on the running containers, for each host that has any.
    fn running_by_host(&self) -> Vec<Vec<&Report>> {
        let View { state, project, .. } = *self.view;
        let assignments = state.assignments.get(project).into_iter().flatten();
        let by_host = assignments.map(|(host, assignment)| {
            let status = state.statuses.get(project).and_then(|statuses| statuses.get(host));
            let replicas =
                assignment.instances.iter().filter(|(_, instance)| instance.service == self.name);
            let reports = replicas.filter_map(|(name, _)| status?.reports.get(name));
            reports.filter(|report| report.phase == Phase::Running).collect::<Vec<_>>()
        });
        by_host.filter(|reports| !reports.is_empty()).collect()
    }

    /// The gap that loses the most requests.
    fn gap(&self) -> Option<Gap<'_>> {
        let fewest = self.running_by_host().iter().map(Vec::len).min()?;
        let parallelism = self.service.update.parallelism as usize;
        if let Some(why) = self.why_stops_first()
            && (parallelism == 0 || fewest <= parallelism)
        {
            return Some(Gap::StopsFirst(why));
        }
        if let Some(name) = self.changed_definition() {
            return Some(Gap::ChangedLabels(name));
        }
        self.gap_of_network().or((!self.has_health_check()).then_some(Gap::NoHealthCheck))
    }

    fn why_stops_first(&self) -> Option<&str> {
        let service = self.service;
        let is_shared = self.view.after.services.values().any(|other| {
            other.depends_on.get(self.name).is_some_and(|dependency| dependency.is_attached)
        });
        let reasons = [
            (!service.placement.ports.is_empty(), "it publishes a fixed port"),
            (is_shared, "another service uses its namespaces or volumes"),
            (service.update.stops_first, "its order is stop-first"),
        ];
        let reason = reasons.into_iter().find_map(|(holds, why)| holds.then_some(why));
        service.why_exclusive().or(reason)
    }

    fn gap_of_network(&self) -> Option<Gap<'_>> {
        let reach = &self.service.reach;
        if reach.networks.is_empty() {
            return Some(Gap::LocalNetwork(None));
        }

        let used = proxied_networks(self.service, &self.new);
        if let Some(name) = used.iter().find(|name| self.before.local_networks.contains(**name)) {
            return Some(Gap::LocalNetwork(Some(*name)));
        }

        let mut networks = used.iter().filter_map(|name| self.view.after.networks.get(*name));
        let is_small = networks.any(|network| !network.has_service_addresses());
        (reach.is_dnsrr || is_small).then_some(Gap::NoServiceAddress)
    }

    /// A router, service or middleware that the old and the new labels define differently.
    fn changed_definition(&self) -> Option<String> {
        let [old, new] = [&self.old, &self.new].map(definitions);
        let mut changed =
            new.into_iter().filter(|(name, new)| old.get(name).is_some_and(|old| old != new));
        changed.next().map(|(name, _)| name)
    }

    /// The image may have a health check too, which only the running containers show.
    fn has_health_check(&self) -> bool {
        let [old, new] = [&self.old, &self.new]
            .map(|template| template.request.get("Healthcheck")?.pointer("/Test/0")?.as_str());
        match new {
            Some(kind) => kind != "NONE",
            None if old.is_some() => false,
            None => self.running_by_host().iter().flatten().any(|report| report.health.is_some()),
        }
    }
}

/// The settings of each of Traefik's objects, by a name such as `http.routers.web`.
fn definitions(template: &Template) -> BTreeMap<String, BTreeMap<String, &str>> {
    let mut all = BTreeMap::<_, BTreeMap<_, _>>::new();
    for (label, value) in labels_of(template) {
        let parts: Vec<_> = label.splitn(5, '.').collect();
        if let ["traefik", protocol, kind, name, setting] = parts[..] {
            let object = format!("{}.{}.{name}", protocol.to_lowercase(), kind.to_lowercase());
            all.entry(object).or_default().insert(setting.to_lowercase(), value);
        }
    }
    all
}

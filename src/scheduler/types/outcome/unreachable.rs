//! Whether clients reach the services of a command: at their published ports, and through their routes.

use serde::{Deserialize, Serialize};

use super::expectation::Expectation;
use super::observation::Observation;
use super::obstacle::Obstacle;
use super::patience::{Obstacles, Patience};
use crate::diagnosis::Placed;
use crate::records::{Health, Wanted};

/// What hosts report about the ways to a project's services. A server derives it from the records for each use.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Unreachable {
    /// The published ports that are not known to be open.
    pub ports: Vec<ClosedPort>,
    /// The routes that no entry host serves.
    pub routes: Vec<UnservedRoute>,
}

/// A host that should have the published ports of a service, and doesn't.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ClosedPort {
    /// The service.
    pub service: String,
    /// The host.
    pub host: String,
    /// What the host reports; `None` if it has not looked at the ports yet.
    pub why: Option<String>,
}

/// A route that no entry host serves.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct UnservedRoute {
    /// Its service.
    pub service: String,
    /// The address for a browser.
    pub url: String,
    /// The state of the entry host that is closest to serving it.
    pub state: EntryState,
    /// That state in a sentence.
    pub why: String,
}

/// Why an entry host doesn't serve a route. The most hopeful state comes first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum EntryState {
    /// It pulls Caddy's image, or starts Caddy.
    Starting,
    /// It can't pull that image. The leader looks for it on the other hosts.
    LacksImage,
    /// It is down, or needs help.
    #[default]
    #[serde(other)]
    Failing,
}

impl Expectation {
    /// The published ports that something else has.
    pub(super) fn of_ports(&self, seen: &Observation<'_>) -> Obstacles {
        let mut all = Obstacles::new();
        for ClosedPort { service, host, why } in &seen.unreachable.ports {
            let mut copies = seen.containers.iter().filter(|container| {
                container.instance.service == *service && container.instance.wanted == Wanted::Run
            });
            let is_published = self.starts(seen.project, service)
                && !seen.progress.busy_services.contains(service)
                && copies.clone().next().is_some();
            // Docker opens the ports of a copy, and refuses to start it if one is taken.
            if !is_published || copies.any(|copy| copy.host == host) {
                continue;
            }
            let is_final = why.is_some() && !seen.has_leaving_containers();
            let (service, host, why) = (service.clone(), host.clone(), why.clone());
            let patience = if is_final { Patience::Host } else { Patience::Remedy };
            all.insert((Obstacle::PortClosed { service, host, why }, patience));
        }
        all
    }

    /// The routes that don't answer. Only `--wait` waits for them.
    pub(super) fn of_routes(&self, seen: &Observation<'_>) -> Obstacles {
        if !self.needs_health {
            return Obstacles::new();
        }
        let unserved = seen.unreachable.routes.iter();
        let unserved = unserved.filter(|route| self.starts(seen.project, &route.service));
        let of_entries = unserved.map(|UnservedRoute { url, state, why, .. }| {
            let patience = match state {
                EntryState::Starting => Patience::Pull,
                EntryState::LacksImage => Patience::Remedy,
                EntryState::Failing => Patience::EntryHost,
            };
            (Obstacle::RouteUnserved { url: url.clone(), why: why.clone() }, patience)
        });
        of_entries.chain(self.containers(seen).filter_map(|copy| of_copy(seen, copy))).collect()
    }
}

/// The obstacle of a copy that is not known to listen on the port of a route.
fn of_copy(seen: &Observation<'_>, copy: &Placed<'_>) -> Option<(Obstacle, Patience)> {
    let Placed { name, host, instance, report, .. } = *copy;
    let service = seen.project.services.get(&instance.service)?;
    let is_started = copy.is_host_up()
        && instance.wanted == Wanted::Run
        && instance.order == report.order
        && instance.spec.template == service.template
        && report.health.is_none_or(|health| health == Health::Healthy);
    let listens = report.route_ports.as_ref().filter(|_| is_started)?;
    let route =
        service.routes.iter().filter(|route| route.needed_port().is_some()).find(|route| {
            instance.spec.route_ports.contains(&route.port)
                && listens.get(&route.port) != Some(&true)
        })?;
    let (url, container, host) = (route.url(), name.to_owned(), host.to_owned());
    let patience = if report.is_serving { Patience::NextPort } else { Patience::FirstPort };
    Some((Obstacle::RouteRefused { url, container, host, port: route.port }, patience))
}

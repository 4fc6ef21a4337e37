//! Keeps the addresses and the published ports of services equal to the projects.
//!
//! The leader does this before it plans a changed project, so an address exists before any container
//! that could ask for it. It reads only the records of the projects and their home hosts, so a rollback needs no call.

use std::collections::BTreeMap;

use base::model::{Index, Unavailable};
use client::Operation;
use fleet_types::{Goal, Project, State, keys};
use overlay::{
    Directory, DirectoryError, PortRecord, WantedService, WantedServices, replicas_id, service_id,
};

use super::mirror::Mirror;

pub(super) struct Addresses {
    directory: Option<Directory>,
    /// The source of each project whose services the store has. `None` before the first round.
    stored: Option<BTreeMap<String, Source>>,
}

/// All that the addresses and the ports of a project depend on.
#[derive(PartialEq, Eq)]
struct Source {
    version: Index,
    /// For each service, whether the home host and the former ones have its ports. That changes with their labels and roles.
    are_open_at_home: Vec<bool>,
}

impl Source {
    /// `None` if there is no such project.
    fn of(mirror: &Mirror, name: &str) -> Option<Self> {
        let project = mirror.state.projects.get(name)?;
        let (services, homes) =
            (project.services.values(), project.former_homes.iter().chain([&project.home]));
        Some(Self {
            version: mirror.version(&format!("{}{name}", keys::PROJECT)),
            are_open_at_home: services
                .flat_map(|service| {
                    homes.clone().map(|host| mirror.state.keeps_ports_open(host, project, service))
                })
                .collect(),
        })
    }
}

impl Addresses {
    pub(super) fn new(directory: Option<Directory>) -> Self {
        Self { directory, stored: None }
    }

    /// Asks the store only if the source of a project has changed.
    pub(super) async fn keep(
        &mut self,
        mirror: &Mirror,
        guard: &Operation,
    ) -> Result<(), Unavailable> {
        let Some(directory) = &self.directory else { return Ok(()) };
        let state = &mirror.state;
        let is_current = self.stored.as_ref().is_some_and(|stored| {
            mirror.dirty.iter().all(|name| stored.get(name) == Source::of(mirror, name).as_ref())
        });
        // The services of an unreadable project would lose their addresses.
        if is_current || !state.unreadable.is_empty() {
            return Ok(());
        }
        let missing = match directory.keep_services(&wanted(state), guard).await {
            Ok(missing) => missing,
            Err(DirectoryError::Unavailable(error)) => return Err(error),
            Err(DirectoryError::Refused(why)) => {
                tracing::warn!(why, "the scheduler will try again");
                self.stored = None;
                return Ok(());
            }
        };
        // The networks of a project that is taken over come later.
        let waits = |project: &Project| {
            let mut own = project.networks.iter().filter(|(_, network)| !network.is_external);
            project.taken_over.is_some() && own.any(|(name, _)| missing.contains(name))
        };
        let complete = state.projects.iter().filter(|(_, project)| !waits(project));
        let sources =
            complete.filter_map(|(name, _)| Some((name.clone(), Source::of(mirror, name)?)));
        self.stored = Some(sources.collect());
        Ok(())
    }
}

fn wanted(state: &State) -> WantedServices {
    let mut wanted = WantedServices::default();
    for (project_name, project) in &state.projects {
        for (name, service) in
            project.services.iter().filter(|(_, service)| service.one_off_of.is_none())
        {
            let (id, reach) = (service_id(project_name, name), &service.reach);
            for (network, presence) in &reach.networks {
                let in_network = WantedService {
                    names: presence.names.clone(),
                    is_single: !service.is_global
                        && service.primary.is_none()
                        && service.replicas <= 1
                        && service.upkeep.autoscale.is_none(),
                    is_balanced: reach.wants_address(presence),
                    fixed: presence.fixed.clone(),
                };
                let all = wanted.networks.entry(network.clone()).or_default();
                if service.primary.is_some() {
                    let names =
                        presence.names.iter().map(|name| format!("{name}-replicas")).collect();
                    all.insert(replicas_id(&id), WantedService { names, ..in_network.clone() });
                }
                all.insert(id.clone(), in_network);
            }
            // A stopped service leaves its ports to others, as under Docker Compose.
            if !reach.ports.is_empty() && !project.is_ending && service.goal != Goal::Stopped {
                let host = if reach.is_on_all_hosts {
                    None
                } else if state.keeps_ports_open(&project.home, project, service) {
                    Some(project.home.clone())
                } else {
                    // The hosts of the replicas still need the record, to balance and to find a primary.
                    Some(PortRecord::NO_HOST.to_owned())
                };
                let ports = reach.ports.clone();
                let mut former_hosts = project.former_homes.clone();
                former_hosts.retain(|former| state.keeps_ports_open(former, project, service));
                let record =
                    PortRecord { ports, host, former_hosts, is_balanced: reach.balances_ports };
                wanted.ports.insert(id, record);
            }
        }
    }
    wanted
}

#[cfg(test)]
mod tests {
    use fleet_types::{Host, HostSettings};
    use serde_json::json;

    use super::*;

    #[test]
    fn a_former_home_host_keeps_a_port_if_the_service_may_run_there() {
        let not_h2 = json!({"attribute": "hostname", "is_equal": false, "value": "h2"});
        let db =
            json!({"reach": {"ports": [["tcp", 5432]]}, "placement": {"constraints": [not_h2]}});
        let project = json!({"home": "h3", "former_homes": ["h1", "h2"], "services": {"db": db}});
        let mut state = State::default();
        state.hosts.extend(["h1", "h2", "h3"].map(|name| (name.to_owned(), Host::default())));
        state.projects.insert("p".to_owned(), serde_json::from_value(project).unwrap());

        let record = wanted(&state).ports.into_values().next().unwrap();
        assert_eq!(Vec::from_iter(record.former_hosts), ["h1"]);
    }

    #[test]
    fn the_home_host_has_a_port_only_if_the_service_may_run_there() {
        let private = json!({"attribute": {"label": "zone"}, "is_equal": true, "value": "private"});
        for (zone, is_on_all_hosts, expected) in [
            ("private", false, Some("h1")),
            ("public", false, Some(PortRecord::NO_HOST)),
            ("public", true, None),
        ] {
            let reach = json!({"ports": [["tcp", 5432]], "is_on_all_hosts": is_on_all_hosts});
            let db = json!({"reach": reach, "placement": {"constraints": [private]}});
            let project = json!({"home": "h1", "services": {"db": db}});
            let labels = [("zone".to_owned(), zone.to_owned())].into();

            let mut state = State::default();
            state.projects.insert("p".to_owned(), serde_json::from_value(project).unwrap());
            state.hosts.insert("h1".to_owned(), Host::default());
            state
                .settings
                .insert("h1".to_owned(), HostSettings { labels, ..HostSettings::default() });
            assert_eq!(wanted(&state).ports[&service_id("p", "db")].host.as_deref(), expected);
        }
    }
}

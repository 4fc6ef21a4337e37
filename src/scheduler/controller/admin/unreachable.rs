//! Finds the published ports and the routes of a project that don't lead to their services (pure).

use fleet_types::outcome::{ClosedPort, Unreachable};
use fleet_types::{Project, Standing, State};
use overlay::service_id;

/// The leader and a client's view both use this, so that they come to the same outcome.
pub(crate) fn unreachable(state: &State, name: &str, project: &Project) -> Unreachable {
    let mut ports = Vec::new();
    for (service, record) in project.services.iter().filter(|(_, own)| !own.reach.ports.is_empty())
    {
        let (id, reach) = (service_id(name, service), &record.reach);
        let hosts = state.hosts.iter().filter(|(host, _)| {
            state.keeps_ports_open(host, project, record) && state.standing(host) == Standing::Up
        });
        for (host, reported) in hosts {
            let is_checked = reported
                .checked_ports
                .as_ref()
                .is_none_or(|all| all.get(&id) == Some(&reach.ports));
            let why = reported.closed_ports.get(&id).and_then(|all| all.first());
            if !is_checked || why.is_some() {
                let (service, host) = (service.clone(), host.clone());
                ports.push(ClosedPort { service, host, why: why.filter(|_| is_checked).cloned() });
            }
        }
    }
    Unreachable { ports, routes: ingress::unserved(state, name, project) }
}

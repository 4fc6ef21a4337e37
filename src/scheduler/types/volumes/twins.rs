//! Finds volumes that only have the name of a project's volume (pure).
//!
//! An Engine creates an empty volume for `docker run -v NAME:…` if it has none. So a backup script on the wrong
//! host saves nothing, and succeeds.

use std::collections::{BTreeMap, BTreeSet};

use crate::problem::Problem;
use crate::state::{Standing, State};

/// A problem for each host that has a twin of a volume in use.
pub(crate) fn twins(state: &State) -> Vec<Problem> {
    let (mut projects, mut excused) = (BTreeMap::new(), BTreeSet::new());
    for (name, project) in &state.projects {
        for service in project.services.values() {
            for volume in service.all_volumes() {
                projects.entry(volume.clone()).or_insert(name);
                // Each host has its own volume for a global service, and reaches that of a file server.
                let is_remote = project.volumes.get(&volume).is_some_and(|own| own.is_remote);
                excused.extend((service.is_global || is_remote).then_some(volume));
            }
        }
    }
    excused.extend(state.transfers.open().flat_map(|transfer| transfer.volumes.clone()));
    let mut problems = Vec::new();
    for (host, record) in
        state.hosts.iter().filter(|(host, _)| state.standing(host) == Standing::Up)
    {
        for volume in record.volumes.keys().filter(|volume| !excused.contains(*volume)) {
            let Some((project, real)) = projects.get(volume).zip(state.volumes.get(volume)) else {
                continue;
            };
            if real.host != *host
                && state.has_volume(&real.host, volume)
                && state.has_volume(host, volume)
                && !is_retiring(state, project, host)
            {
                problems.push(Problem::VolumeTwin {
                    project: (*project).clone(),
                    volume: volume.clone(),
                    host: real.host.clone(),
                    twin_host: host.clone(),
                });
            }
        }
    }
    problems
}

/// Whether the host may be a former active host of the project. It turns its volumes into old data by itself.
fn is_retiring(state: &State, project: &str, host: &str) -> bool {
    state.standby(project).is_some_and(|record| {
        let mut hosts = record.released.iter().chain(&record.standby).chain(&record.candidate);
        hosts.any(|machine| machine.name == host)
    })
}

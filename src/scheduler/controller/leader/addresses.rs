//! Keeps the addresses and the published ports of services equal to the projects.
//!
//! The leader does this before it plans a changed project, so an address exists before any container
//! that could ask for it. It reads only the records of the projects, so a rollback needs no call.

use std::collections::BTreeMap;

use base::model::{Index, Unavailable};
use client::Operation;
use fleet_types::{Goal, Project, keys};
use overlay::{
    Directory, DirectoryError, PortRecord, WantedService, WantedServices, replicas_id, service_id,
};

use super::mirror::Mirror;

pub(super) struct Addresses {
    directory: Option<Directory>,
    /// The version of each project whose services the store has. `None` before the first round.
    stored: Option<BTreeMap<String, Index>>,
}

impl Addresses {
    pub(super) fn new(directory: Option<Directory>) -> Self {
        Self { directory, stored: None }
    }

    /// Costs nothing unless the record of a project has changed.
    pub(super) async fn keep(
        &mut self,
        mirror: &Mirror,
        guard: &Operation,
    ) -> Result<(), Unavailable> {
        let Some(directory) = &self.directory else { return Ok(()) };
        let state = &mirror.state;
        let version = |name: &String| mirror.version(&format!("{}{name}", keys::PROJECT));
        let is_current = self.stored.as_ref().is_some_and(|stored| {
            mirror
                .dirty
                .iter()
                .all(|project| stored.get(project).copied().unwrap_or(Index(0)) == version(project))
        });
        // The services of an unreadable project would lose their addresses.
        if is_current || !state.unreadable.is_empty() {
            return Ok(());
        }
        let missing = match directory.keep_services(&wanted(&state.projects), guard).await {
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
        self.stored = Some(complete.map(|(name, _)| (name.clone(), version(name))).collect());
        Ok(())
    }
}

fn wanted(projects: &BTreeMap<String, Project>) -> WantedServices {
    let mut wanted = WantedServices::default();
    for (project_name, project) in projects {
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
                let host = (!reach.is_on_all_hosts).then(|| project.home.clone());
                let ports = reach.ports.clone();
                let record = PortRecord { ports, host, is_balanced: reach.balances_ports };
                wanted.ports.insert(id, record);
            }
        }
    }
    wanted
}

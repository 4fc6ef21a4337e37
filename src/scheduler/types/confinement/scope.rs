//! The projects of a token, and what it sees of the fleet.

use std::collections::BTreeMap;

use crate::api::{FleetView, HostView};
use crate::overview::FleetOverview;
use crate::records::{Host, HostFiles};

/// What a token may do with a project.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Access {
    /// It sees the state and the logs.
    Read,
    /// It also deploys, and enters containers.
    Write,
}

/// The projects of a token that may not deploy all.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Scope(pub BTreeMap<String, Access>);

impl Scope {
    /// Whether the token may do that with the project.
    pub fn allows(&self, project: &str, wanted: Access) -> bool {
        self.0.get(project).is_some_and(|access| *access >= wanted)
    }

    /// The projects that the token only reads, so that it may see none of their secrets.
    pub fn only_read(&self) -> impl Iterator<Item = &str> {
        self.0.iter().filter(|(_, access)| **access == Access::Read).map(|(name, _)| name.as_str())
    }

    /// Whether the token may deploy any project.
    pub fn deploys(&self) -> bool {
        self.0.values().any(|access| *access == Access::Write)
    }

    /// What a deployment needs to know of the hosts, without anything of other projects.
    pub fn fleet(&self, mut all: FleetView) -> FleetView {
        all.standbys.retain(|project, _| self.0.contains_key(project));
        all.recent_standbys.retain(|project| self.0.contains_key(project));
        all.blocked_standbys.retain(|project| self.0.contains_key(project));
        let FleetView { server, hosts, mut volumes, mut data_homes, mut networks, .. } = all;
        let narrow = |(name, view): (String, HostView)| {
            (name, HostView { host: self.host(view.host), ..view })
        };
        let hosts: BTreeMap<_, _> = hosts.into_iter().map(narrow).collect();
        volumes
            .retain(|name, on| hosts.get(on).is_some_and(|on| on.host.volumes.contains_key(name)));
        data_homes.retain(|project, _| self.0.contains_key(project));
        networks.retain(|_, of| of.as_ref().is_some_and(|of| self.0.contains_key(of)));
        FleetView { server, hosts, volumes, data_homes, networks, is_confined: true, ..all }
    }

    fn host(&self, mut all: Host) -> Host {
        all.volumes.retain(|_, of| of.as_ref().is_some_and(|of| self.0.contains_key(of)));
        all.foreign_projects.retain(|project, _| self.0.contains_key(project));
        Host {
            id: all.id,
            address: all.address,
            platform: all.platform,
            capacity: all.capacity,
            volumes: all.volumes,
            files: all.files.map(|_| HostFiles::default()),
            foreign_projects: all.foreign_projects,
            problem: all.problem,
            is_away: all.is_away,
            agent_version: all.agent_version,
            knows_forward_auth: all.knows_forward_auth,
            knows_pre_start: all.knows_pre_start,
            knows_balanced_ports: all.knows_balanced_ports,
            ..Host::default()
        }
    }

    /// The overview without other projects.
    pub fn overview(&self, all: FleetOverview) -> FleetOverview {
        let FleetOverview { mut problems, mut projects, mut events } = all;
        problems.retain(|finding| self.0.contains_key(&finding.project));
        projects.retain(|project, _| self.0.contains_key(project));
        events.retain(|(project, _)| self.0.contains_key(project));
        FleetOverview { problems, projects, events }
    }
}

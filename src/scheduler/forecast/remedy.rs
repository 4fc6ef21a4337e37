//! Chooses the advice for a service that the loss of a host would stop.
//!
//! The advice must be safe for any application, and `up` must accept it. So it never names `x-per-replica`: nothing here
//! tells a database that replicates its data from a folder of uploads, which that key would split.

use std::fmt;

use fleet_types::{Project, Service, State, Volume, peers};
use planner::mounts::needs_home;

/// What prevents the outage of a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Remedy {
    Standby,
    /// The project has a service with `x-per-replica`, beside which `x-standby` is refused.
    StandbyInOwnProject,
    MaxLoss,
    ReadyStandby,
    /// Other projects may use the volume, so `x-standby` can't keep it.
    FileServer,
    SharedPlugin,
    Replicas,
    /// It is one of two peers, which have no majority without it.
    ThirdPeer,
    /// Half of its peers or more share its host.
    PeersApart,
    /// A majority of its peers is on other hosts. Only the user knows whether they do its work.
    PeersGoOn,
    Constraints,
    AnotherHost,
    ThreeServers,
}

impl Remedy {
    /// The advice for a service that no other host takes from `host`. `None` if no key helps, as for a service with a device.
    pub(crate) fn for_outage(state: &State, project: &str, name: &str, host: &str) -> Option<Self> {
        let record = state.projects.get(project)?;
        let service = record.services.get(name)?;
        if follows_standby(state, project, (name, service)) {
            return Some(Self::ReadyStandby);
        }
        if service.has_copy_volumes() {
            return Some(Self::Replicas);
        }
        if let Some(remedy) = Self::for_peer(state, (project, record), name, host) {
            return Some(remedy);
        }

        // No key of the data helps while no other host may run the service.
        let mut others = state.hosts.keys().filter(|other| *other != host).peekable();
        if others.peek().is_none() {
            return Some(Self::AnotherHost);
        }
        let constraints = &service.placement.constraints;
        if !others.any(|other| constraints.iter().all(|own| state.meets(other, own))) {
            return Some(Self::Constraints);
        }

        // A service also waits for the host of those with which it has to stay.
        let companions =
            service.placement.with.keys().filter_map(|other| record.services.get(other));
        let group: Vec<_> = [service].into_iter().chain(companions).collect();
        let mut for_data =
            group.iter().filter_map(|own| Self::for_data(state, (project, record), own));
        if let Some(remedy) = for_data.next() {
            Some(remedy)
        } else if group.iter().any(|own| own.placement.home.is_some() || own.is_global) {
            None
        } else {
            Some(Self::AnotherHost)
        }
    }

    fn for_peer(state: &State, project: (&str, &Project), name: &str, host: &str) -> Option<Self> {
        let set = peers::of(project.1).into_iter().find(|set| set.contains(&name))?;
        let assignments = state.assignments.get(project.0)?;
        let elsewhere = assignments.iter().filter(|(other, _)| *other != host);
        let instances: Vec<_> = elsewhere.flat_map(|(_, own)| own.instances.values()).collect();
        let left = set.iter().filter(|peer| instances.iter().any(|own| own.service == **peer));

        Some(if left.count() * 2 > set.len() {
            Self::PeersGoOn
        } else if set.len() == 2 {
            Self::ThirdPeer
        } else if state.hosts.len() < 3 {
            Self::AnotherHost
        } else {
            Self::PeersApart
        })
    }

    fn for_data(
        state: &State,
        (name, project): (&str, &Project),
        service: &Service,
    ) -> Option<Self> {
        let volumes: Vec<_> = local_volumes(project, service).collect();
        if volumes.iter().any(|(_, volume)| volume.has_plugin) {
            return Some(Self::SharedPlugin);
        }
        let is_shared = volumes.iter().any(|(volume, record)| {
            let mut others = state.projects.iter().filter(|(other, _)| *other != name);
            record.is_external || others.any(|(_, other)| other.volumes.contains_key(*volume))
        });
        if is_shared {
            return Some(Self::FileServer);
        }

        // The standby host becomes the home host, so the services that need that one follow the data of any other.
        let has_written_paths = state.data_homes.contains_key(name);
        let follows_data = needs_home(service)
            && (has_written_paths
                || project.services.values().any(|other| has_data(project, other)));
        if !has_data(project, service) && !follows_data {
            None
        } else if project.services.values().any(Service::has_copy_volumes) {
            Some(Self::StandbyInOwnProject)
        } else {
            Some(Self::Standby)
        }
    }

    /// Whether the failover that it brings is decided by a quorum of the servers.
    pub(crate) fn is_standby(self) -> bool {
        matches!(self, Self::Standby | Self::StandbyInOwnProject | Self::MaxLoss)
    }
}

impl fmt::Display for Remedy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Standby => "x-standby: {max_loss: 30s}, added with \"up -d --convert\"",
            Self::StandbyInOwnProject => {
                "x-standby: {max_loss: 30s}, in a project without x-per-replica"
            }
            Self::MaxLoss => "x-standby: {max_loss: 30s}",
            Self::ReadyStandby => "a standby that is ready; \"portolan status\" says what it lacks",
            Self::FileServer => {
                "an NFS volume, or x-standby for a volume that only this project has"
            }
            Self::SharedPlugin => "x-shared: true on its volume, if all hosts reach that storage",
            Self::Replicas => "deploy: {replicas: 3, placement: {max_replicas_per_node: 1}}",
            Self::ThirdPeer => {
                "a third peer, or x-standby: {max_loss: 30s} if the two are not one cluster"
            }
            Self::PeersApart => "a host for each peer; \"portolan status\" says how",
            Self::PeersGoOn => "its peers on the other hosts, if they are members of one cluster",
            Self::Constraints => "deploy.placement.constraints that a second host meets",
            Self::AnotherHost => "portolan node add USER@HOST",
            Self::ThreeServers => {
                "three servers (portolan node promote HOST, or node add USER@HOST)"
            }
        })
    }
}

/// Whether a service runs wherever the data of its project's standby is.
pub(crate) fn follows_standby(state: &State, project: &str, service: (&str, &Service)) -> bool {
    state.standby(project).is_some_and(|record| record.is_user(service.0) || needs_home(service.1))
}

fn local_volumes<'a>(
    project: &'a Project,
    service: &'a Service,
) -> impl Iterator<Item = (&'a String, &'a Volume)> {
    let all = service.placement.volumes.iter();
    all.filter_map(|name| project.volumes.get_key_value(name))
        .filter(|(_, volume)| !volume.is_remote)
}

/// Whether a standby would keep data of this service.
fn has_data(project: &Project, service: &Service) -> bool {
    let placement = &service.placement;
    let has_any = local_volumes(project, service).next().is_some()
        || placement.stays.is_some()
        || placement.is_home_for_project_path();
    has_any && !service.is_global
}

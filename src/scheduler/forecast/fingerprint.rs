//! Tells whether anything has changed that the risks of a project depend on, so that an unchanged `up` needs no dry run.
//!
//! The hash may differ between releases, which only costs one more review. It has nothing of the templates, which have secrets.

use std::fmt::Debug;
use std::hash::{DefaultHasher, Hasher as _};

use fleet_types::{Phase, Project, Resources, Service, State};

use crate::single_points::Site;

/// Whether the containers of other projects can keep a service of this one off a host.
#[must_use]
pub fn needs_room(project: &Project) -> bool {
    project.services.values().any(takes_room)
}

pub(crate) fn takes_room(service: &Service) -> bool {
    service.placement.reserved != Resources::default() || !service.placement.ports.is_empty()
}

/// A hash of what [`review`](crate::review) depends on. The state needs no assignments of other projects.
#[must_use]
pub fn fingerprint(state: &State, name: &str, sites: &[Site]) -> u64 {
    let Some(project) = state.projects.get(name) else { return 0 };
    let mut hash = Hash::default();
    hash.add(&(sites, &state.servers, &state.settings));
    for (host, record) in &state.hosts {
        hash.add(&(host, state.standing(host), record.is_cut_off));
        hash.add(&(&record.platform, &record.local_networks));
    }

    hash.add_project(project);
    hash.add_containers(state, name);
    let standby = state.standby(name);
    hash.add(&standby.map(|record| (&record.rule, &record.users, record.misfit.is_some())));
    if needs_room(project) {
        hash.add_room(state);
    }

    // Other programs read JSON's numbers with 53 bits.
    hash.0.finish() >> 11
}

#[derive(Default)]
struct Hash(DefaultHasher);

impl Hash {
    fn add(&mut self, value: &impl Debug) {
        self.0.write(format!("{value:?}").as_bytes());
    }

    fn add_project(&mut self, project: &Project) {
        self.add(&(&project.home, &project.volumes, project.jobs()));
        for (name, service) in &project.services {
            self.add(&(name, service.goal, service.replicas, service.is_global));
            self.add(&(&service.placement, &service.image.platforms));
            self.add(&(&service.image.name, &service.peer_traits, service.has_no_peers));
        }
    }

    fn add_containers(&mut self, state: &State, project: &str) {
        for (host, assignment) in state.assignments.get(project).into_iter().flatten() {
            let status = state.statuses.get(project).and_then(|all| all.get(host));
            for (name, instance) in &assignment.instances {
                let report = status.and_then(|status| status.reports.get(name));
                let is_running = report.is_some_and(|report| report.phase == Phase::Running);
                let has_data = state.has_own_data(project, host, name);
                self.add(&(host, name, instance.wanted, is_running, has_data));
            }
        }
    }

    /// The records of the projects stand for their containers, which cost more to decode.
    fn add_room(&mut self, state: &State) {
        for record in state.hosts.values() {
            self.add(&(record.capacity, &record.foreign_ports));
        }

        let services = state.projects.values().flat_map(|project| project.services.values());
        for service in services.filter(|service| takes_room(service)) {
            self.add(&(service.goal, service.replicas, &service.placement));
        }
    }
}

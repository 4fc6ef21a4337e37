//! What an administrator sees of projects and hosts (pure).

use std::collections::BTreeMap;

use crate::api::{ContainerView, FleetView, HostView, ProjectView};
use crate::state::{Standing, State};

pub(super) fn project(state: &State, name: &str, index: u64) -> Option<ProjectView> {
    let mut view = ProjectView {
        index,
        name: name.to_owned(),
        project: state.projects.get(name)?.clone(),
        progress: state.progress.get(name).cloned().unwrap_or_default(),
        ..ProjectView::default()
    };
    view.project.salt.clear();
    view.project.kept_blobs.clear();
    for (host, assignment) in state.assignments.get(name).into_iter().flatten() {
        let status = state.statuses.get(name).and_then(|all| all.get(host));
        let address =
            state.hosts.get(host).map(|record| record.address.as_str()).unwrap_or_default();
        let is_host_up = state.standing(host) == Standing::Up;
        view.errors
            .extend(status.and_then(|it| it.error.clone()).map(|error| (host.clone(), error)));
        view.containers.extend(assignment.instances.iter().map(|(name, instance)| ContainerView {
            name: name.clone(),
            host: host.clone(),
            address: address.to_owned(),
            is_host_up,
            instance: instance.clone(),
            report: status.and_then(|it| it.reports.get(name)).cloned().unwrap_or_default(),
        }));
    }
    view.containers.sort_by(|one, other| {
        let (one, other) = (&one.instance, &other.instance);
        (&one.service, one.number).cmp(&(&other.service, other.number))
    });
    Some(view)
}

pub(super) fn fleet(state: &State, server: &str) -> FleetView {
    let mut counts = BTreeMap::<_, usize>::new();
    for (host, assignment) in state.assignments.values().flatten() {
        let active = assignment.instances.values().filter(|instance| instance.wanted.is_active());
        *counts.entry(host).or_default() += active.count();
    }
    let hosts = state.hosts.iter().map(|(name, host)| {
        let view = HostView {
            is_up: state.standing(name) == Standing::Up,
            is_server: state.servers.contains(name),
            host: host.clone(),
            settings: state.settings.get(name).cloned().unwrap_or_default(),
            containers: counts.get(name).copied().unwrap_or_default(),
        };
        (name.clone(), view)
    });
    let volumes = state.volumes.iter().map(|(name, record)| (name.clone(), record.host.clone()));
    FleetView { server: server.to_owned(), hosts: hosts.collect(), volumes: volumes.collect() }
}

//! What an administrator sees of projects and hosts (pure).

use std::collections::BTreeMap;

use client::{Raw, Stored};
use fleet_types::api::{FleetView, HostView, ProjectView};
use fleet_types::saved_logs::LogSources;
use fleet_types::standby::{Condition, condition};
use fleet_types::{PROBLEMS_MAX, Problem, Standing, State, Summary, keys};

use super::unreachable::unreachable;
use crate::alerts;

/// A project without its containers.
pub(crate) fn outline(state: &State, name: &str, index: u64) -> Option<ProjectView> {
    let mut view = ProjectView {
        index,
        name: name.to_owned(),
        project: state.projects.get(name)?.clone(),
        progress: state.progress.get(name).cloned().unwrap_or_default(),
        journal: state.journals.get(name).map_or_default(|journal| journal.entries.clone()),
        saved_logs: Some(Box::new(LogSources::of(state, name))),
        ..ProjectView::default()
    };
    view.project.salt.clear();
    add_ports(state, &mut view);
    view.project.kept_blobs.clear();
    Some(view)
}

pub(crate) fn project(state: &State, name: &str, index: u64) -> Option<ProjectView> {
    let mut view = outline(state, name, index)?;
    view.unreachable = unreachable(state, name, &view.project);
    view.names = ingress::names(state, Some(name));
    for host in state.assignments.get(name).into_iter().flat_map(BTreeMap::keys) {
        if let Some(error) = state.host_error(name, host) {
            view.errors.insert(host.clone(), error.to_owned());
        }
    }

    view.containers =
        state.containers(name).map(|container| state.container_view(&container)).collect();
    view.containers.sort_by(|one, other| {
        let (one, other) = (&one.instance, &other.instance);
        (&one.service, one.number).cmp(&(&other.service, other.number))
    });
    Some(view)
}

/// The figures of the fleet, and what is wrong in it.
pub(crate) fn summary(
    state: &State,
    records: &BTreeMap<String, Stored<Raw>>,
) -> (Summary, Vec<Problem>) {
    let (summary, mut problems) = Summary::count(state);
    let of_ingress = ingress::problems(state, state.now).into_iter().take(PROBLEMS_MAX);
    problems.extend(of_ingress.map(Problem::Ingress).chain(alerts::problems(records)));
    if !state.projects.is_empty() && !records.contains_key(keys::LEADER) {
        problems.insert(0, Problem::NoLeader);
    }
    (summary, problems)
}

fn add_ports(state: &State, view: &mut ProjectView) {
    for (name, host) in state.hosts.iter().filter(|(name, _)| state.standing(name) == Standing::Up)
    {
        let problems =
            host.port_problems(name).filter(|problem| problem.project() == Some(&view.name));
        view.closed_ports.extend(problems.map(|problem| problem.to_string()));

        if *name == view.project.home {
            let services = view.project.services.iter();
            let open = services.filter(|(name, service)| {
                state.keeps_ports_open(&view.project.home, &view.project, service)
                    && !host.closed_ports.contains_key(&overlay::service_id(&view.name, name))
            });
            view.entrances = open.map(|(name, _)| (name.clone(), host.address.clone())).collect();
        }
    }
}

pub(crate) fn fleet(state: &State, server: &str) -> FleetView {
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
    FleetView {
        server_version: 0,
        knows_route_options: true,
        knows_compose_steps: false,
        knows_standby: false,
        standbys: state.standbys.clone(),
        is_traffic_encrypted: false,
        knows_replication: state.hosts.values().all(|host| host.knows_replication),
        networks: [].into(),
        server: server.to_owned(),
        hosts: hosts.collect(),
        volumes: volumes.collect(),
        data_homes: state.data_homes.clone(),
        is_confined: false,
        blocked_standbys: state
            .standbys
            .keys()
            .filter(|name| is_blocked(state, name))
            .cloned()
            .collect(),
        recent_standbys: state
            .standbys
            .keys()
            .filter(|name| is_recent(state, name))
            .cloned()
            .collect(),
    }
}

fn is_blocked(state: &State, project: &str) -> bool {
    matches!(condition(state, project), Some(Condition::StillRuns { host }) if !state.live.contains(&host))
}

fn is_recent(state: &State, project: &str) -> bool {
    let Some(record) = state.standby(project) else { return false };
    let report = state.standby_report(project, &record.active);
    report.is_some_and(|report| report.revision == record.revision && !report.is_late)
        && record.standby.as_ref().is_some_and(|host| state.standing_of(host) == Standing::Up)
}

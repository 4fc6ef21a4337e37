//! Makes the answers from the records (pure). Only the containers of one page are copied.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use fleet_types::diagnosis::Placed;
use fleet_types::overview::{
    Finding, FleetOverview, Focus, HostLine, HostOverview, Listing, PAGE_ROWS, ProjectLine,
    ProjectOverview, Row, Tally,
};
use fleet_types::reasons::Explanation as _;
use fleet_types::standby::{StandbyLine, lost_writes};
use fleet_types::{ContainerUse, Instance, Phase, Problem, Resources, State};

use crate::admin;

/// The number of events of all projects together.
const EVENTS_MAX: usize = 12;

/// The containers of a project, on one host or with an empty name on all.
fn containers<'a>(
    state: &'a State,
    project: &'a str,
    on: &'a str,
) -> impl Iterator<Item = Placed<'a>> {
    let assignments = state.assignments.get(project).into_iter().flatten();
    let chosen = assignments.filter(move |(host, _)| on.is_empty() || *host == on);
    chosen.flat_map(move |(host, assignment)| state.join(project, host, assignment))
}

fn count(container: &Placed<'_>, tally: &mut Tally) {
    tally.wanted += usize::from(container.instance.wanted.is_active());
    tally.running +=
        usize::from(container.is_host_up() && container.report.phase == Phase::Running);
    tally.failing += usize::from(container.diagnosis().is_failing());
}

fn used<'a>(state: &'a State, container: &Placed<'_>) -> Option<&'a ContainerUse> {
    state.samples.get(container.host)?.containers.get(container.project)?.get(container.name)
}

pub(crate) fn fleet(state: &State, problems: &[Problem]) -> FleetOverview {
    let mut overview = FleetOverview::default();
    for (name, project) in &state.projects {
        let (progress, last) = (
            state.progress.get(name),
            project.history.iter().rfind(|version| version.own_failure().is_none()),
        );
        let mut line = ProjectLine {
            unplaced: progress.map_or(0, |progress| progress.unplaced_count),
            services: project.services.len(),
            version: last.map_or(0, |version| version.number),
            changed_at: last.map_or(0, |version| version.at),
            is_busy: progress.is_none_or(|progress| progress.is_busy),
            is_blocked: progress.is_some_and(|progress| !progress.blocked.is_empty()),
            has_setback: project.services.values().any(|service| service.setback.is_some()),
            deployment: project.last_deployment().unwrap_or_default(),
            ..ProjectLine::default()
        };
        for container in containers(state, name, "") {
            count(&container, &mut line.tally);
        }
        overview.projects.insert(name.clone(), line);
    }
    overview.problems = problems.iter().map(finding).collect();
    let journals = state.journals.iter();
    let mut events: Vec<_> = journals
        .flat_map(|(name, journal)| journal.entries.iter().map(move |entry| (name, entry)))
        .collect();
    events.sort_by_key(|(_, entry)| Reverse((entry.at, entry.number)));
    let events = events.into_iter().take(EVENTS_MAX);
    overview.events = events.map(|(name, entry)| (name.clone(), entry.clone())).collect();
    overview
}

fn finding(problem: &Problem) -> Finding {
    Finding {
        text: problem.sentence(),
        project: problem.project().unwrap_or_default().to_owned(),
        container: problem.failing_container().unwrap_or_default().to_owned(),
    }
}

pub(crate) fn project(state: &State, focus: &Focus) -> Option<ProjectOverview> {
    let mut view = admin::outline(state, &focus.project, 0)?;
    let statuses = state.statuses.get(&focus.project).into_iter().flatten();
    let errors = statuses.filter_map(|(host, status)| Some((host.clone(), status.error.clone()?)));
    view.errors = errors.take(PAGE_ROWS).collect();
    let mut services: BTreeMap<_, _> =
        view.project.services.keys().map(|name| (name.clone(), Tally::default())).collect();
    for container in containers(state, &focus.project, "") {
        let Instance { service, spec, wanted, .. } = container.instance;
        let template = &spec.template;
        let Some(tally) = services.get_mut(service) else { continue };
        count(&container, tally);
        let is_old =
            view.project.services.get(service).is_some_and(|record| record.template != *template);
        tally.outdated += usize::from(is_old && wanted.is_active());
        if let Some(used) = used(state, &container) {
            tally.used.millicpus = tally.used.millicpus.saturating_add(used.millicpus);
            tally.used.memory = tally.used.memory.saturating_add(used.memory);
        }
    }
    let listing = listing(state, containers(state, &focus.project, &focus.host), focus);
    let mut primary_problems = BTreeMap::new();
    for service in services.keys() {
        if let Some(problem) = fleet_types::primary_problem(state, &focus.project, service) {
            primary_problems.insert(service.clone(), problem.to_string());
        }
    }
    let standby = StandbyLine::of(state, &focus.project);
    let lost_writes = lost_writes(state, &focus.project).iter().map(Problem::to_string).collect();
    Some(ProjectOverview { view, services, primary_problems, standby, lost_writes, listing })
}

fn listing<'a>(state: &State, all: impl Iterator<Item = Placed<'a>>, focus: &Focus) -> Listing {
    let mut all: Vec<_> = all.filter(|container| is_selected(container, focus)).collect();
    all.sort_by_cached_key(|placed| {
        let Instance { service, number, wanted, .. } = placed.instance;
        (!placed.diagnosis().is_failing(), placed.project, service, *number, wanted.is_leaving())
    });

    let page = all.iter().skip(focus.page.saturating_mul(PAGE_ROWS)).take(PAGE_ROWS);
    Listing { count: all.len(), rows: page.map(|container| row(state, container)).collect() }
}

fn is_selected(container: &Placed<'_>, focus: &Focus) -> bool {
    let mut names = [container.name, container.host].into_iter();
    (focus.service.is_empty() || focus.service == container.instance.service)
        && (focus.container.is_empty() || focus.container == container.name)
        && (focus.search.is_empty()
            || names.any(|name| name.to_lowercase().contains(&focus.search)))
}

fn row(state: &State, container: &Placed<'_>) -> Row {
    Row {
        project: container.project.to_owned(),
        container: state.container_view(container),
        stuck: container.progress.stuck.get(container.name).map(|why| why.sentence.clone()),
        used: used(state, container).cloned(),
    }
}

pub(super) fn hosts(state: &State) -> BTreeMap<String, HostLine> {
    let lines = admin::fleet(state, "").hosts.into_iter().map(|(name, view)| {
        let sampled = state.samples.get(&name).map(|sample| &sample.host);
        let used =
            sampled.map(|usage| Resources { millicpus: usage.millicpus, memory: usage.memory });
        let line = HostLine {
            is_up: view.is_up,
            is_drained: view.settings.is_drained,
            containers: view.containers,
            address: view.host.address,
            capacity: view.host.capacity,
            used: used.unwrap_or(view.host.used),
            labels: view.settings.labels,
            problem: view.host.problem,
        };
        (name, line)
    });
    lines.collect()
}

pub(super) fn host(state: &State, focus: &Focus) -> Option<HostOverview> {
    let view = admin::fleet(state, "").hosts.remove(&focus.host)?;
    let all = state.projects.keys().flat_map(|project| containers(state, project, &focus.host));
    let used = state.samples.get(&focus.host).map(|sample| sample.host.clone());
    Some(HostOverview { view, used, listing: listing(state, all, focus) })
}

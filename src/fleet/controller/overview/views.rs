//! Makes the answers from the records (pure). Only the containers of one page are copied.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::LazyLock;

use model::api::ContainerView;
use model::overview::{
    Finding, FleetOverview, Focus, HostLine, HostOverview, Listing, PAGE_ROWS, ProjectLine,
    ProjectOverview, Row, Tally,
};
use model::{
    ContainerUse, Instance, Phase, Problem, Report, Resources, Standing, State, Trouble, Wanted,
};

use crate::admin;

/// The number of events of all projects together.
const EVENTS_MAX: usize = 12;

/// A container in the records.
#[derive(Clone, Copy)]
struct Placed<'a> {
    project: &'a String,
    host: &'a String,
    name: &'a String,
    is_host_up: bool,
    instance: &'a Instance,
    report: &'a Report,
}

impl Placed<'_> {
    fn is_failing(&self) -> bool {
        if self.is_host_up || self.instance.wanted == Wanted::Keep {
            Trouble::of(self.instance, self.report).is_some()
        } else {
            self.instance.wanted == Wanted::Run
        }
    }

    fn used<'s>(&self, state: &'s State) -> Option<&'s ContainerUse> {
        state.samples.get(self.host)?.containers.get(self.project)?.get(self.name)
    }

    fn count(&self, tally: &mut Tally) {
        tally.wanted += usize::from(self.instance.wanted.is_active());
        tally.running += usize::from(self.is_host_up && self.report.phase == Phase::Running);
        tally.failing += usize::from(self.is_failing());
    }
}

/// The containers of a project, on one host or with an empty name on all.
fn containers<'a>(
    state: &'a State,
    project: &'a String,
    on: &'a str,
) -> impl Iterator<Item = Placed<'a>> {
    static ABSENT: LazyLock<Report> = LazyLock::new(Report::default);
    let hosts = state.assignments.get(project).into_iter().flatten();
    hosts.filter(move |(host, _)| on.is_empty() || *host == on).flat_map(
        move |(host, assignment)| {
            let status = state.statuses.get(project).and_then(|all| all.get(host));
            let is_host_up = state.standing(host) == Standing::Up;
            assignment.instances.iter().map(move |(name, instance)| {
                let report = status.and_then(|it| it.reports.get(name)).unwrap_or(&ABSENT);
                Placed { project, host, name, is_host_up, instance, report }
            })
        },
    )
}

pub(super) fn fleet(state: &State, problems: &[Problem]) -> FleetOverview {
    let mut overview = FleetOverview::default();
    for (name, project) in &state.projects {
        let (progress, last) =
            (state.progress.get(name), project.history.iter().rfind(|it| it.failure.is_none()));
        let mut line = ProjectLine {
            unplaced: progress.map_or(0, |it| it.unplaced_count),
            services: project.services.len(),
            version: last.map_or(0, |it| it.number),
            changed_at: last.map_or(0, |it| it.at),
            is_busy: progress.is_none_or(|it| it.is_busy),
            is_blocked: progress.is_some_and(|it| !it.blocked.is_empty()),
            has_setback: project.services.values().any(|it| it.setback.is_some()),
            deployment: project.last_deployment().unwrap_or_default(),
            ..ProjectLine::default()
        };
        for container in containers(state, name, "") {
            container.count(&mut line.tally);
        }
        overview.projects.insert(name.clone(), line);
    }
    overview.problems = problems.iter().map(finding).collect();
    let journals = state.journals.iter();
    let mut events: Vec<_> =
        journals.flat_map(|(name, it)| it.entries.iter().map(move |it| (name, it))).collect();
    events.sort_by_key(|(_, it)| Reverse((it.at, it.number)));
    let events = events.into_iter().take(EVENTS_MAX);
    overview.events = events.map(|(name, it)| (name.clone(), it.clone())).collect();
    overview
}

fn finding(problem: &Problem) -> Finding {
    Finding {
        text: problem.to_string(),
        project: problem.project().unwrap_or_default().to_owned(),
        container: problem.failing_container().unwrap_or_default().to_owned(),
    }
}

pub(super) fn project(state: &State, focus: &Focus) -> Option<ProjectOverview> {
    let mut view = admin::outline(state, &focus.project, 0)?;
    let statuses = state.statuses.get(&focus.project).into_iter().flatten();
    let errors = statuses.filter_map(|(host, it)| Some((host.clone(), it.error.clone()?)));
    view.errors = errors.take(PAGE_ROWS).collect();
    let mut services: BTreeMap<_, _> =
        view.project.services.keys().map(|name| (name.clone(), Tally::default())).collect();
    for container in containers(state, &focus.project, "") {
        let Instance { service, template, wanted, .. } = container.instance;
        let Some(tally) = services.get_mut(service) else { continue };
        container.count(tally);
        let is_old = view.project.services.get(service).is_some_and(|it| it.template != *template);
        tally.outdated += usize::from(is_old && wanted.is_active());
        if let Some(used) = container.used(state) {
            tally.used.millicpus = tally.used.millicpus.saturating_add(used.millicpus);
            tally.used.memory = tally.used.memory.saturating_add(used.memory);
        }
    }
    let listing = listing(state, containers(state, &focus.project, &focus.host), focus);
    Some(ProjectOverview { view, services, listing })
}

fn listing<'a>(state: &State, all: impl Iterator<Item = Placed<'a>>, focus: &Focus) -> Listing {
    let is = |wanted: &String, own: &String| wanted.is_empty() || wanted == own;
    let has =
        |text: &String| focus.search.is_empty() || text.to_lowercase().contains(&focus.search);
    let is_selected = |it: &Placed<'_>| {
        is(&focus.service, &it.instance.service)
            && is(&focus.container, it.name)
            && (has(it.name) || has(it.host))
    };
    let mut all: Vec<_> = all.filter(is_selected).collect();
    all.sort_by_cached_key(|it| {
        let Instance { service, number, wanted, .. } = it.instance;
        (!it.is_failing(), it.project, service, *number, wanted.is_leaving())
    });
    let row = |it: &Placed<'_>| Row {
        project: it.project.clone(),
        used: it.used(state).cloned(),
        stuck: state.progress.get(it.project).and_then(|all| all.stuck.get(it.name)).cloned(),
        container: ContainerView {
            name: it.name.clone(),
            host: it.host.clone(),
            address: state.hosts.get(it.host).map(|it| it.address.clone()).unwrap_or_default(),
            is_host_up: it.is_host_up,
            instance: it.instance.clone(),
            report: it.report.clone(),
        },
    };
    let rows = all.iter().skip(focus.page.saturating_mul(PAGE_ROWS)).take(PAGE_ROWS);
    Listing { count: all.len(), rows: rows.map(row).collect() }
}

pub(super) fn hosts(state: &State) -> BTreeMap<String, HostLine> {
    let lines = admin::fleet(state, "").hosts.into_iter().map(|(name, it)| {
        let sampled = state.samples.get(&name).map(|it| &it.host);
        let used = sampled.map(|it| Resources { millicpus: it.millicpus, memory: it.memory });
        let line = HostLine {
            is_up: it.is_up,
            is_drained: it.settings.is_drained,
            containers: it.containers,
            address: it.host.address,
            capacity: it.host.capacity,
            used: used.unwrap_or(it.host.used),
            labels: it.settings.labels,
            problem: it.host.problem,
        };
        (name, line)
    });
    lines.collect()
}

pub(super) fn host(state: &State, focus: &Focus) -> Option<HostOverview> {
    let view = admin::fleet(state, "").hosts.remove(&focus.host)?;
    let all = state.projects.keys().flat_map(|project| containers(state, project, &focus.host));
    let used = state.samples.get(&focus.host).map(|it| it.host.clone());
    Some(HostOverview { view, used, listing: listing(state, all, focus) })
}

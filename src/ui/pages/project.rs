//! The list of projects, and one project with its services and containers.

use fleet_types::outcome::DeploymentState;
use fleet_types::overview::{FleetOverview, ProjectLine, ProjectOverview, Tally};
use fleet_types::{Fate, Goal, Resources, Service};

use super::table::Made;
use super::{container, history, logs, notices};
use crate::api::{ApiError, Visit};
use crate::text::{Text, ago, bytes, named, processor, url, without_colours};
use crate::view::{Body, Cell, Link, Page, ROWS_MAX, Table, Tone};

pub(super) const COLUMNS: &[&str] =
    &["Project", "State", "Running", "Services", "Version", "Deployed"];

pub(super) fn none() -> Body {
    let how = "Run this on a server, in a folder with a compose.yaml:";
    Body::Empty("No project is deployed", how.into(), "sudo portolan compose up -d")
}

pub(super) async fn list(visit: &Visit<'_>) -> Made {
    let fleet: FleetOverview = visit.overview("fleet", &[]).await?;
    let found = fleet.projects.iter().filter(|(name, _)| visit.finds([name.as_str()])).collect();
    let mut page = Page::section("Projects");
    page.list(visit, "Name of a project", Table::paged(visit, COLUMNS, found, row), none());
    Ok(page)
}

pub(super) fn condition(line: &ProjectLine) -> (Tone, String) {
    match line {
        ProjectLine { tally: Tally { failing: failing @ 1.., .. }, .. } => {
            (Tone::Bad, format!("{failing} failing"))
        }
        ProjectLine { unplaced: unplaced @ 1.., .. } => {
            (Tone::Bad, format!("{unplaced} without a place"))
        }
        ProjectLine { is_blocked: true, .. } => (Tone::Warn, "can't go on".to_owned()),
        ProjectLine { has_setback: true, .. } => (Tone::Warn, "update has failed".to_owned()),
        ProjectLine { deployment, .. } if deployment.state == DeploymentState::Failed => {
            (Tone::Warn, "deployment has failed".to_owned())
        }
        ProjectLine { is_busy: true, .. } => (Tone::Busy, "changing".to_owned()),
        ProjectLine { tally: Tally { running: 0, .. }, .. } => {
            (Tone::Off, "not running".to_owned())
        }
        _ => (Tone::Good, "running".to_owned()),
    }
}

pub(super) fn row((name, line): (&String, &ProjectLine)) -> Vec<Cell> {
    let (tone, state) = condition(line);
    vec![
        Cell::link(name, named("project", name)),
        Cell::badge(tone, state),
        Cell::new(format!("{} of {}", line.tally.running, line.tally.wanted + line.unplaced)),
        Cell::new(line.services.to_string()),
        Cell::new(line.version.to_string()),
        Cell::new(ago(line.changed_at)),
    ]
}

/// Reads a project with the containers that the parameters of the page select.
pub(super) async fn read(
    visit: &Visit<'_>,
    name: &str,
    search: &str,
) -> Result<ProjectOverview, ApiError> {
    let (page, service) = (visit.page_number().to_string(), visit.param("service"));
    visit
        .overview(
            "project",
            &[("project", name), ("service", service), ("search", search), ("page", &page)],
        )
        .await
}

pub(super) async fn show(visit: &Visit<'_>) -> Made {
    let (name, view, service) = (visit.param("name"), visit.param("view"), visit.param("service"));
    let overview =
        read(visit, name, if view.is_empty() { visit.param("q").trim() } else { "" }).await?;
    let mut page = Page::below("Projects", if service.is_empty() { name } else { service });
    page.crumbs.extend((!service.is_empty()).then(|| Link::new(name, named("project", name))));
    let tab = |(text, own)| {
        let to = url("project", &[("name", name), ("service", service), ("view", own)]);
        Link::new(text, to).current_if(own == view)
    };
    page.tabs =
        [("Containers", ""), ("Logs", "logs"), ("History", "history"), ("Events", "events")]
            .map(tab)
            .into();
    let (tone, state) = condition(&line(&overview, service));
    page.badge = Some(Cell::badge(tone, state));
    page.actions
        .push(Link::new("Restart", url("restart", &[("project", name), ("service", service)])));
    let mut versions = overview.view.project.history.iter();
    if let Some(earlier) = versions
        .rfind(|version| {
            matches!(overview.view.fate(version), Fate::Replaced | Fate::PartlyBack)
                && !version.has_failed()
        })
        .filter(|_| service.is_empty())
    {
        page.actions.push(history::rollback(name, earlier.number));
    }
    match view {
        "logs" => {
            logs::add(&mut page, visit, &overview, logs::Scope { service, number: None }, "").await;
        }
        "history" => history::add(&mut page, visit, &overview.view).await?,
        "events" => history::add_events(&mut page, visit, &overview.view, service).await?,
        _ => add_containers(&mut page, visit, &overview),
    }
    Ok(page)
}

/// One service, or with an empty name all, as if that were a project.
fn line(ProjectOverview { view, services, .. }: &ProjectOverview, service: &str) -> ProjectLine {
    let (progress, is) = (&view.progress, |name: &String| service.is_empty() || name == service);
    let mut line = ProjectLine {
        unplaced: if progress.unplaced_services.iter().any(is) {
            progress.unplaced_count
        } else {
            0
        },
        is_busy: progress.busy_services.iter().any(is),
        is_blocked: progress.blocked.keys().any(is),
        has_setback: view
            .project
            .services
            .iter()
            .any(|(name, record)| is(name) && record.setback.is_some()),
        deployment: view
            .project
            .last_deployment()
            .filter(|_| service.is_empty())
            .unwrap_or_default(),
        ..ProjectLine::default()
    };
    for (_, Tally { running, failing, used, .. }) in services.iter().filter(|(name, _)| is(name)) {
        let sum = &mut line.tally;
        (sum.running, sum.failing) = (sum.running + running, sum.failing + failing);
        sum.used = Resources {
            millicpus: sum.used.millicpus.saturating_add(used.millicpus),
            memory: sum.used.memory.saturating_add(used.memory),
        };
    }
    line
}

fn add_containers(page: &mut Page, visit: &Visit<'_>, overview: &ProjectOverview) {
    let (view, only) = (&overview.view, visit.param("service"));
    page.add("", Body::Notices(notices::of_project(overview)));
    let setbacks = view
        .project
        .services
        .iter()
        .filter_map(|(name, record)| Some((name, record.setback.as_ref()?)));
    for (name, setback) in setbacks.filter(|(_, setback)| !setback.last_lines.is_empty()).take(3) {
        let lines = without_colours(&setback.last_lines.join("\n"));
        page.add(
            format!("The last lines of the version of {name} that has failed"),
            Body::Pre(Text::lines(&lines, 4000)),
        );
    }
    let used = line(overview, only).tally.used;
    if used.memory > 0 {
        page.add("", visit.plots.show(format!("project {} {only}", view.name), used));
    }
    let services =
        view.project.services.iter().filter(|(name, _)| only.is_empty() || *name == only);
    let rows = services.take(ROWS_MAX).map(|(name, service)| service_row(overview, name, service));
    let columns = &["Service", "State", "Running", "Image", "CPU", "Memory", "Actions"];
    let all = view.project.services.len();
    let title = if all > ROWS_MAX && only.is_empty() {
        format!("The first {ROWS_MAX} of {all} services")
    } else {
        "Services".to_owned()
    };
    page.add(title, Body::Table(Table::new(columns, rows)));
    let rows = overview.listing.rows.iter().map(|row| {
        let it = &row.container;
        let mut cells = container::cells(row, &view.placed(it));
        cells.insert(2, Cell::link(&it.host, named("host", &it.host)));
        cells.extend([Cell::code(view.ports(it)), Cell::default().note(view.reason(it))]);
        cells
    });
    let columns = &["Container", "State", "Host", "CPU", "Memory", "Ports", "Why there"];
    let table = Body::Table(Table::new(columns, rows).of(visit, overview.listing.count));
    if overview.listing.count > ROWS_MAX || !visit.param("q").is_empty() {
        page.search(visit, "Containers", "Name of a container or a host").add("", table);
    } else {
        page.add("Containers", table);
    }
}

fn service_row(overview: &ProjectOverview, name: &String, service: &Service) -> Vec<Cell> {
    let (project, progress) = (overview.view.name.as_str(), &overview.view.progress);
    let tally = overview.services.get(name).cloned().unwrap_or_default();
    let state = match condition(&line(overview, name)) {
        _ if tally.failing == 0 && progress.unplaced_services.contains(name) => {
            Cell::badge(Tone::Bad, "lacks a place")
        }
        (Tone::Good, _) if overview.primary_problems.contains_key(name) => {
            Cell::badge(Tone::Bad, "needs one primary")
        }
        (Tone::Off, _) if service.goal == Goal::Stopped => Cell::badge(Tone::Off, "stopped"),
        (Tone::Off, _) if service.cron.is_some() => Cell::badge(Tone::Off, "scheduled")
            .note(progress.scheduled.get(name).map_or("", String::as_str)),
        (Tone::Off, _) if overview.view.project.is_job(name) => Cell::badge(Tone::Off, "completed"),
        (tone, state) => Cell::badge(tone, state),
    };
    let wanted = if service.is_global || service.cron.is_some() {
        tally.wanted
    } else {
        service.replicas as usize
    };
    let copies = if service.is_changing() {
        let new = tally.wanted.saturating_sub(tally.outdated).min(wanted);
        Cell::share(new as u64, wanted as u64, format!("{new} of {wanted} new"))
    } else {
        let rule = service
            .upkeep
            .autoscale
            .map(|autoscale| format!("scales from {} to {}", autoscale.min, autoscale.max));
        Cell::new(format!("{} of {wanted}", tally.running)).note(rule.unwrap_or_default())
    };
    let action = |text, page| {
        Link::new(text, url(page, &[("project", project), ("service", name)])).on(name)
    };
    let is_scalable = !service.is_global && service.cron.is_none();
    let measured =
        |text: String| Cell::new(if tally.used.memory > 0 { text } else { String::new() });
    vec![
        Cell::link(name, url("project", &[("name", project), ("service", name)])),
        state,
        copies,
        Cell::code(&service.image.name),
        measured(processor(tally.used.millicpus)),
        measured(bytes(tally.used.memory)),
        Cell::actions(
            is_scalable
                .then(|| action("Scale", "scale"))
                .into_iter()
                .chain(service.cron.is_none().then(|| action("Restart", "restart")))
                .collect(),
        ),
    ]
}

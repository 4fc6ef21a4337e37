//! The first page: is everything well, and if not, what?

use std::cmp::Reverse;

use fleet_types::overview::{Finding, FleetOverview};
use fleet_types::{Entry, Summary};
use serde::de::DeserializeOwned;
use status::{Cause, DatacenterView, Problem, Report, Source, Subject, Urgency};

use super::table::Made;
use super::{container, project};
use crate::api::{ApiError, Visit};
use crate::text::{ago, count, list, named, url};
use crate::view::{Body, Cell, Link, Notice, Page, Table, Tone};

/// Maximum number of problems, of projects and of events on this page.
const PROBLEMS_MAX: usize = 20;
const PROJECTS_MAX: usize = 8;
const EVENTS_MAX: usize = 10;

impl Source for Visit<'_> {
    async fn json<T: DeserializeOwned>(
        &self,
        route: &'static str,
        query: &[(&str, &str)],
    ) -> anyhow::Result<T> {
        Ok(self.get(route, "", query).await?)
    }

    fn status_of(error: &anyhow::Error) -> Option<u16> {
        error.downcast_ref().map(|error: &ApiError| error.status)
    }

    /// The page has them from its overview, with their links.
    fn projects(&self) -> impl Future<Output = anyhow::Result<Option<Summary>>> + Send {
        std::future::ready(Ok(None))
    }
}

pub(super) async fn show(visit: &Visit<'_>) -> Made {
    let (report, fleet) =
        futures::join!(Report::read(visit), visit.overview::<FleetOverview>("fleet", &[]));
    let report = match report {
        Ok(report) => Ok(report),
        Err(error) => match error.downcast_ref::<ApiError>() {
            Some(refusal) if refusal.status == 403 && fleet.is_ok() => Err(refusal.text.clone()),
            Some(error) => return Err(error.clone()),
            None => return Err(ApiError::unreachable(error)),
        },
    };
    let mut problems: Vec<_> = report.iter().flat_map(Report::problems).collect();
    // A host reports a container that restarts, and so does its project, with the better link.
    for Finding { container, .. } in fleet.iter().flat_map(|fleet| &fleet.problems) {
        problems.retain(|problem| !problem.cause.is_restart_loop_of(container));
    }
    let mut notices: Vec<_> = problems.iter().map(of_cluster).collect();
    notices.extend(fleet.iter().flat_map(of_projects));
    let has_leader = report.as_ref().is_ok_and(|report| report.leader().is_some());
    if let Some(error) = fleet.as_ref().err().filter(|error| !error.is_withheld() && has_leader) {
        let cause = Cause::ProjectsUnreadable { why: error.to_string() };
        notices.push(Notice::new(Tone::Bad, &cause.to_string()));
    }
    notices.sort_by_key(|notice| Reverse(notice.tone));
    let unchecked = match (&report, &fleet) {
        (Err(why), _) => format!("Hosts and services are not checked here. {why}"),
        (_, Err(error)) if error.status == 403 => {
            "Compose projects are not checked here: run \"sudo portolan ui\" on a server."
                .to_owned()
        }
        // 409 means that this cluster can have no projects.
        (_, Err(error)) if error.status != 409 => {
            "Compose projects are not checked here.".to_owned()
        }
        _ => String::new(),
    };
    let unlisted = fleet.as_ref().map_or(0, unlisted);
    let mut page = Page::section("Overview");
    let summary = report.as_ref().map_or_default(Report::summary);
    page.add("", headline(&notices, unlisted, &summary, &unchecked));
    let more = notices.len().saturating_sub(PROBLEMS_MAX) + unlisted;
    notices.truncate(PROBLEMS_MAX);
    notices.extend((more > 0).then(|| {
        Notice::new(
            Tone::Off,
            &format!("and {more} more, on the pages of projects, services and hosts"),
        )
    }));
    let notes = report
        .as_ref()
        .map_or_default(|report| [report.healings(), report.slow_servers()].concat());
    notices.extend(notes.iter().map(|note| Notice::new(Tone::Off, note)));
    page.add("", Body::Notices(notices));
    page.add("", Body::Tiles(tiles(report.as_ref().ok(), fleet.as_ref().ok())));
    if let Some(others) =
        report.as_ref().ok().map(Report::datacenters).filter(|all| !all.is_empty())
    {
        page.add("Other datacenters", datacenters(others));
    }
    if let Ok(fleet) = fleet {
        let mut projects: Vec<_> = fleet.projects.iter().collect();
        projects.sort_by_key(|(_, line)| Reverse(project::condition(line).0));
        let rows = projects.into_iter().take(PROJECTS_MAX).map(project::row);
        let table = Body::Table(Table::new(project::COLUMNS, rows));
        page.add("Projects", if fleet.projects.is_empty() { project::none() } else { table });
        page.add("Recent events", events(&fleet));
    }
    Ok(page)
}

fn headline(notices: &[Notice], unlisted: usize, summary: &str, unchecked: &str) -> Body {
    let of = |tone| notices.iter().filter(|notice| notice.tone == tone).count();
    let (tone, text) = match (of(Tone::Bad) + unlisted, of(Tone::Warn)) {
        (0, 0) if unchecked.is_empty() => (Tone::Good, "All is well".to_owned()),
        (0, 0) => (Tone::Off, "Nothing is wrong in what you may see".to_owned()),
        (0, warnings) => (Tone::Warn, count(warnings, "warning")),
        (problems, 0) => (Tone::Bad, count(problems, "problem")),
        (problems, warnings) => (
            Tone::Bad,
            format!("{} and {}", count(problems, "problem"), count(warnings, "warning")),
        ),
    };
    let detail = [summary, unchecked]
        .into_iter()
        .filter(|part| !part.is_empty())
        .collect::<Vec<_>>()
        .join(". ");
    Body::Verdict(tone, text.into(), detail.into())
}

fn of_cluster(problem: &Problem) -> Notice {
    let link = match problem.subject() {
        Subject::Cluster => None,
        Subject::Host(name) => Some(Link::new("Open the host", named("host", &name))),
        Subject::Service(name) => Some(Link::new("Open the service", named("service", &name))),
    };
    let tone = if problem.urgency == Urgency::Critical { Tone::Bad } else { Tone::Warn };
    Notice { link, ..Notice::new(tone, &problem.cause.to_string()) }
}

fn of_projects(fleet: &FleetOverview) -> impl Iterator<Item = Notice> {
    let is_named = |name: &String| fleet.problems.iter().any(|finding| finding.project == *name);
    let unnamed = fleet.projects.iter().filter(move |(name, _)| !is_named(name));
    let failed = unnamed.filter_map(|(name, line)| {
        let of_update = line.has_setback.then(|| format!("the last update of {name} has failed"));
        Some(Notice {
            link: Some(Link::new("Open the project", named("project", name))),
            ..Notice::new(Tone::Warn, &of_update.or_else(|| line.deployment.failure(name))?)
        })
    });
    fleet.problems.iter().map(of_project).chain(failed)
}

/// The number of failing containers that the list of problems had no room for.
fn unlisted(fleet: &FleetOverview) -> usize {
    let failing: usize = fleet.projects.values().map(|line| line.tally.failing).sum();
    failing.saturating_sub(
        fleet.problems.iter().filter(|finding| !finding.container.is_empty()).count(),
    )
}

fn of_project(Finding { text, project, container }: &Finding) -> Notice {
    let link = match (project.as_str(), container.as_str()) {
        ("", _) => None,
        (_, "") => Some(Link::new("Open the project", named("project", project))),
        _ => Some(Link::new("Open the container", container::link(project, container))),
    };
    Notice { link, ..Notice::new(Tone::Bad, text) }
}

fn tiles(report: Option<&Report>, fleet: Option<&FleetOverview>) -> Vec<(&'static str, Cell)> {
    let tile = |figure: usize, page| Cell::link(figure.to_string(), url(page, &[]));
    let mut tiles = Vec::new();
    if let Some(report) = report {
        let ((alive, failed), versions) = (report.hosts(), report.versions());
        let state = if failed == 0 {
            "all answer".to_owned()
        } else {
            format!("and {failed} without an answer")
        };
        let servers = report.server_names();
        let by_role = Cell::link(servers.len().to_string(), url("hosts", &[("q", "server")]));
        let version = Cell::link(list(versions.keys()), url("hosts", &[]));
        tiles.extend([
            ("Hosts", tile(alive, "hosts").note(state)),
            ("Servers", by_role.note(format!("leader: {}", report.leader_name()))),
            (
                "Services",
                tile(report.services(), "services").note(format!("in {}", report.datacenter())),
            ),
            (
                "Version",
                version.note(if versions.len() > 1 { "hosts differ" } else { "on all hosts" }),
            ),
        ]);
    }
    if let Some(etcd) = report.and_then(|report| report.etcd.as_ref()) {
        let [used, quota, v2] =
            [etcd.used_bytes, etcd.quota_bytes, etcd.v2_bytes].map(fleet_types::backups::size);
        let v2 = if etcd.v2_bytes == 0 { String::new() } else { format!("; v2: {v2}") };
        tiles.push((
            "Keys in etcd",
            Cell::new(etcd.keys.to_string()).note(format!("{used} of {quota}{v2}")),
        ));
    }
    if let Some(tree) = report.and_then(|report| report.zookeeper) {
        let [used, quota] = [tree.used_bytes, tree.quota_bytes].map(fleet_types::backups::size);
        let nodes = Cell::new(tree.nodes.to_string());
        tiles.push(("Nodes in ZooKeeper", nodes.note(format!("{used} of {quota}"))));
    }
    if let Some(FleetOverview { projects, .. }) = fleet {
        let running = projects.values().map(|line| line.tally.running).sum();
        let note = format!("running in {}", count(projects.len(), "project"));
        tiles.insert(0, ("Containers", tile(running, "projects").note(note)));
    }
    tiles
}

fn datacenters(others: &[DatacenterView]) -> Body {
    let row = |other: &DatacenterView| {
        let tone = if other.is_up() { Tone::Good } else { Tone::Bad };
        let way =
            other.via.as_ref().map_or_else(|| other.way(), |middle| format!("through {middle}"));
        let holder = other.holder.as_ref().map(|server| format!("from {server}"));
        vec![
            Cell::new(&other.name),
            Cell::badge(tone, other.state_word()).note(format!("for {}", other.since())),
            Cell::new(other.round_trip()),
            Cell::new(way).note(holder.unwrap_or_default()),
            Cell::new(other.last_error.as_deref().unwrap_or_default()),
        ]
    };
    let columns = &["Datacenter", "State", "Round trip", "Way", "Last error"];
    Body::Table(Table::new(columns, others.iter().map(row)))
}

fn events(fleet: &FleetOverview) -> Body {
    let deployed = fleet.projects.iter().filter(|(_, line)| line.version > 0);
    let deployed = deployed.map(|(name, line)| {
        (line.changed_at, name, Cell::new(format!("deploy version {}", line.version)))
    });
    let mut all: Vec<_> = deployed
        .chain(fleet.events.iter().map(|(name, entry)| (entry.at, name, event(entry))))
        .collect();
    all.sort_by_key(|(at, ..)| Reverse(*at));
    let row = |(at, name, what): (u64, &String, Cell)| {
        vec![what, Cell::link(name, named("project", name)), Cell::new(ago(at))]
    };
    Body::Table(Table::new(
        &["Event", "Project", "When"],
        all.into_iter().take(EVENTS_MAX).map(row),
    ))
}

/// Something that the fleet has done by itself.
pub(super) fn event(Entry { action, name, host, reason, .. }: &Entry) -> Cell {
    let place = if host.is_empty() { String::new() } else { format!(" on {host}") };
    Cell::new(format!("{} {name}{place}", action.replace('_', " "))).note(reason.as_str())
}

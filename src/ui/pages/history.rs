//! The versions of a project with their differences, and its events.

use fleet_types::api::ProjectView;
use fleet_types::incidents::Incident;
use fleet_types::outcome::Outcome;
use fleet_types::overview::Difference;
use fleet_types::{Fate, Version};
use futures::future::try_join_all;

use super::overview::event;
use crate::api::{ApiError, Visit, optional};
use crate::text::{ago, url};
use crate::view::{Body, Cell, Link, Page, ROWS_MAX, Table, Tone};

/// Maximum number of differences of each version.
const DIFFERENCES_MAX: usize = 15;

pub(super) fn rollback(project: &str, number: u64) -> Link {
    let to = url("rollback", &[("project", project), ("version", &number.to_string())]);
    Link::new("Roll back", to).on(format!("to version {number}"))
}

pub(super) async fn add(
    page: &mut Page,
    visit: &Visit<'_>,
    view: &ProjectView,
) -> Result<(), ApiError> {
    let versions = || view.project.history.iter().rev();
    let rows = versions().map(|version| {
        let fate = view.fate(version);
        let tone = match fate {
            Fate::Current => Tone::Good,
            Fate::UnderWay => Tone::Busy,
            Fate::Replaced => Tone::Off,
            Fate::PartlyBack | Fate::Paused | Fate::Failed => Tone::Warn,
        };
        let restores = version.restores.map(|number| format!("back to version {number}"));
        let failure = version.own_failure().and(version.own_failure_text());
        vec![
            Cell::new(format!("Version {}", version.number)).note(restores.unwrap_or_default()),
            Cell::badge(tone, fate.word()).note(failure.unwrap_or_default()),
            outcome(version),
            Cell::new(ago(version.at)).note(origin(version)),
            Cell::tags(version.changes.keys()),
            Cell::actions(
                matches!(fate, Fate::Replaced | Fate::PartlyBack)
                    .then(|| rollback(&view.name, version.number))
                    .into_iter()
                    .collect(),
            ),
        ]
    });
    page.add(
        "",
        Body::Table(Table::new(
            &["Version", "State", "Outcome", "Deployed", "Changed services", "Actions"],
            rows,
        )),
    );
    // The oldest one has nothing to be compared with.
    let compared = versions().take(view.project.history.len().saturating_sub(1));
    let read = compared.map(|version| async move {
        let query = [("project", view.name.as_str()), ("version", &version.number.to_string())];
        let all = optional(visit.overview::<Vec<Difference>>("differences", &query).await)?;
        Ok::<_, ApiError>((version.number, all.unwrap_or_default()))
    });
    for (number, mut all) in try_join_all(read.collect::<Vec<_>>()).await? {
        all.retain(|difference| {
            visit.param("service").is_empty() || visit.param("service") == difference.service
        });
        let part =
            if all.len() > DIFFERENCES_MAX { "The first differences" } else { "Differences" };
        let value = |text: String| {
            if text.is_empty() { Cell::default().note("none") } else { Cell::code(text) }
        };
        let rows = all.into_iter().take(DIFFERENCES_MAX);
        let rows = rows.map(|difference| {
            vec![
                Cell::new(difference.service),
                Cell::new(difference.what),
                value(difference.before),
                value(difference.after),
            ]
        });
        page.add(
            format!("{part} in version {number}"),
            Body::Table(Table::new(&["Service", "Setting", "Before", "After"], rows)),
        );
    }
    Ok(())
}

/// What the controller has decided of the command that has deployed a version.
fn outcome(version: &Version) -> Cell {
    let Some(result) = version.own_result() else { return Cell::default() };
    let tone = if *result == Outcome::Succeeded { Tone::Good } else { Tone::Warn };
    // The state has the reason of a failed update already.
    let why = if version.own_failure().is_some() { None } else { version.own_failure_text() };
    Cell::badge(tone, result.word()).note(why.unwrap_or_default())
}

/// Who has deployed a version, and which commit.
fn origin(version: &Version) -> String {
    let author = (!version.author.is_empty()).then(|| format!("by {}", version.author));
    let commit = version.short_commit().map(|commit| format!("commit {commit}"));
    author.into_iter().chain(commit).collect::<Vec<_>>().join(", ")
}

/// Adds the deployments, the fleet's own decisions and the incidents, the newest first.
pub(super) async fn add_events(
    page: &mut Page,
    visit: &Visit<'_>,
    view: &ProjectView,
    service: &str,
) -> Result<(), ApiError> {
    let incidents =
        visit.get::<Vec<Incident>>("internal/compose/incidents/", &view.name, &[]).await;
    let incidents = optional(incidents)?.unwrap_or_default();
    let is_shown = |own: &str| service.is_empty() || own == service;

    let mut all = Vec::new();
    for incident in
        incidents.iter().rev().filter(|own| is_shown(&own.service) || own.service.is_empty())
    {
        all.push((incident.last_at, incident_cell(incident), log_link(&view.name, incident)));
    }
    for entry in view.journal.iter().rev().filter(|entry| is_shown(&entry.service)) {
        all.push((entry.at, event(entry), Cell::default()));
    }
    for version in view.project.history.iter().rev() {
        let what = Cell::new(format!("deploy version {}", version.number)).note(origin(version));
        all.push((version.at, what, Cell::default()));
    }

    all.sort_by_key(|(at, ..)| std::cmp::Reverse(*at));
    let rows =
        all.into_iter().take(ROWS_MAX).map(|(at, what, log)| vec![what, Cell::new(ago(at)), log]);
    page.add("", Body::Table(Table::new(&["Event", "When", "Log"], rows)));
    Ok(())
}

fn incident_cell(incident: &Incident) -> Cell {
    let place = if incident.container.is_empty() {
        String::new()
    } else {
        format!(" on {}", incident.host)
    };
    let title = format!("{} {}{place}", incident.action().replace('_', " "), incident.subject());
    let reason = match incident.count {
        ..=1 => incident.reason(),
        count => format!("{}; {count} times, the first {}", incident.reason(), ago(incident.at)),
    };
    Cell::new(title).note(reason)
}

/// The logs of a service also have those of its removed containers.
fn log_link(project: &str, incident: &Incident) -> Cell {
    if !incident.has_log() {
        return Cell::default();
    }
    let query = [("name", project), ("service", incident.service.as_str()), ("view", "logs")];
    Cell::link("Log", url("project", &query))
}

//! One container of a project: its state, why it fails, and its log.

use bollard::models::ContainerInspectResponse;
use fleet_types::api::ContainerView;
use fleet_types::diagnosis::{Fault, Placed, Wait};
use fleet_types::overview::{ProjectOverview, Row};
use fleet_types::{Health, Phase, Resources, Trouble, Wanted};
use jiff::Timestamp;
use tokio::time::timeout;

use super::logs::{self, ENGINE_MAX};
use super::table::Made;
use crate::api::{ApiError, Visit};
use crate::text::{Text, ago, bytes, list, named, processor, url, without_colours};
use crate::view::{Body, Cell, Link, Notice, Page, Tone};

/// Maximum length of the output of a health check, in bytes of HTML.
const OUTPUT_BYTES_MAX: usize = 2000;

pub(super) fn link(project: &str, name: &str) -> String {
    url("container", &[("project", project), ("name", name)])
}

/// The notice for a container that fails.
pub(super) fn trouble(container: &Placed<'_>) -> Option<Notice> {
    let Placed { name, host, report, .. } = *container;
    let text = match container.diagnosis().fault? {
        Fault::HostDown { is_missed: true } => {
            let why = container.host_problem.map_or_default(|why| format!(": {why}"));
            format!("{name} waits for its host {host}, which is down{why}")
        }
        Fault::HeldBack(hold) => format!("{name} on {host} {hold}"),
        Fault::Trouble(trouble) => {
            let memory = if report.is_out_of_memory { ": it has run out of memory" } else { "" };
            format!("{name} on {host} {trouble}{memory}")
        }
        Fault::HostDown { is_missed: false } | Fault::Paused => return None,
    };
    Some(Notice::new(Tone::Bad, &text))
}

/// The notice for a container whose host has not carried out its order yet.
fn waiting(container: &Placed<'_>) -> Option<Notice> {
    let Wait::Host(hold) = container.diagnosis().wait? else { return None };
    Some(Notice::new(Tone::Busy, &format!("{} {hold}", container.name)))
}

fn state(container: &ContainerView, placed: &Placed<'_>) -> Cell {
    let ContainerView { instance, report, is_host_up, .. } = container;
    let diagnosis = placed.diagnosis();
    let is_settled = report.order == instance.order && report.health != Some(Health::Starting);
    let tone = match report.phase {
        _ if diagnosis.is_failing() => Tone::Bad,
        Phase::Running if is_settled && *is_host_up => Tone::Good,
        _ if is_settled || instance.wanted == Wanted::Keep => Tone::Off,
        _ => Tone::Busy,
    };

    // A container in a crash loop runs for most of the time, and its badge would flicker.
    let restarts = diagnosis.trouble() == Some(Trouble::Restarting);
    let word = if restarts { "restarting".to_owned() } else { container.state() };
    Cell::badge(tone, word).note(container.role().unwrap_or_default())
}

/// The name, the state, the processor and the memory.
pub(super) fn cells(Row { project, container, used, .. }: &Row, placed: &Placed<'_>) -> Vec<Cell> {
    let memory = used.as_ref().map(|usage| {
        Cell::share(usage.memory, usage.memory_limit.unwrap_or(0), bytes(usage.memory))
    });
    vec![
        Cell::link(&container.name, link(project, &container.name)),
        state(container, placed),
        used.as_ref().map_or_default(|usage| Cell::new(processor(usage.millicpus))),
        memory.unwrap_or_default(),
    ]
}

pub(super) async fn show(visit: &Visit<'_>) -> Made {
    let (project, name) = (visit.param("project"), visit.param("name"));
    let overview: ProjectOverview =
        visit.overview("project", &[("project", project), ("container", name)]).await?;
    let Row { container: it, used, .. } =
        overview.listing.rows.first().filter(|_| !name.is_empty()).ok_or_else(|| {
            ApiError::missing(format!("{project} has no container {name} on any host."))
        })?;

    let mut page = Page::below("Projects", name);
    let of_service = url("project", &[("name", project), ("service", &it.instance.service)]);
    page.crumbs.extend([
        Link::new(project, named("project", project)),
        Link::new(&it.instance.service, of_service),
    ]);

    let placed = overview.view.placed(it);
    page.badge = Some(state(it, &placed));
    let host = (!it.is_host_up).then(|| Link::new("Open the host", named("host", &it.host)));
    let notice = trouble(&placed).map(|notice| Notice { link: host, ..notice });
    page.add("", Body::Notices(notice.or_else(|| waiting(&placed)).into_iter().collect()));

    let details = timeout(ENGINE_MAX, inspect(visit, it)).await.ok().flatten().unwrap_or_default();
    let health =
        details.state.as_ref().and_then(|state| state.health.as_ref()?.log.as_ref()?.last());
    if let Some(check) = health.filter(|check| check.exit_code != Some(0)) {
        let output = without_colours(check.output.as_deref().unwrap_or_default().trim());
        let title = format!(
            "The last health check has ended with code {}",
            check.exit_code.unwrap_or_default()
        );
        let output = if output.is_empty() { "It has printed nothing." } else { &output };
        page.add(title, Body::Pre(Text::lines(output, OUTPUT_BYTES_MAX)));
    }

    page.add("", Body::Facts(facts(&overview, it, &details)));
    if let Some(used) = used {
        let used = Resources { millicpus: used.millicpus, memory: used.memory };
        page.add("", visit.plots.show(format!("container {name}"), used));
    }

    let scope = logs::Scope { service: &it.instance.service, number: Some(it.instance.number) };
    logs::add(&mut page, visit, &overview, scope, "Log").await;
    Ok(page)
}

/// The log says why if this fails.
async fn inspect(visit: &Visit<'_>, it: &ContainerView) -> Option<ContainerInspectResponse> {
    if !it.is_host_up || it.report.id.is_empty() {
        return None;
    }
    let engine = visit.api.engine(&it.host, visit.token).await.ok()?;
    engine.inspect_container(&it.report.id, None).await.ok()
}

fn facts(
    overview: &ProjectOverview,
    it: &ContainerView,
    details: &ContainerInspectResponse,
) -> Vec<(&'static str, Cell)> {
    let (view, report) = (&overview.view, &it.report);
    let present = view.project.services.get(&it.instance.service);
    let mut versions =
        present.into_iter().chain(present.and_then(|service| service.previous.as_deref()));
    let own = versions.find(|service| service.template == it.instance.spec.template);
    let own = own.or(present.filter(|service| !service.is_changing()));
    let image = own.map_or("of an earlier version", |service| &service.image.name);

    let started = report.started_at.parse::<Timestamp>().ok();
    let started = started.and_then(|at| u64::try_from(at.as_second()).ok()).map(ago);

    // Only the names, because a value may be a secret.
    let variables = details.config.iter().flat_map(|config| config.env.iter().flatten());
    let variables = list(variables.filter_map(|variable| Some(variable.split_once('=')?.0)));
    let hidden = if variables.is_empty() { "" } else { "The values are hidden." };

    let limit = details
        .host_config
        .as_ref()
        .and_then(|config| u64::try_from(config.memory?).ok())
        .filter(|bytes| *bytes > 0);

    vec![
        (
            "Host",
            Cell::link(&it.host, named("host", &it.host)).note(it.instance.history.reason.as_str()),
        ),
        ("Image", Cell::code(image)),
        ("Started", Cell::new(started.unwrap_or_default())),
        ("Restarts in a row", cell_if(report.restarts > 0, report.restarts.to_string())),
        ("Last exit code", cell_if(report.exit_code != 0, report.exit_code.to_string())),
        ("Memory limit", Cell::new(limit.map_or_default(bytes))),
        ("Ports", Cell::code(view.ports(it))),
        ("Id", Cell::code(report.id.get(..12).unwrap_or(&report.id))),
        ("Environment", Cell::code(variables).note(hidden)),
    ]
}

fn cell_if(is_shown: bool, text: String) -> Cell {
    Cell::new(if is_shown { text } else { String::new() })
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn container(wanted: &str, is_host_up: bool, report: &Value) -> ContainerView {
        let instance = json!({"order": 7, "wanted": wanted, "ended": 3, "has_run": true});
        let all = json!({"name": "web-1", "host": "h1", "is_host_up": is_host_up, "instance": instance, "report": report});
        serde_json::from_value(all).unwrap()
    }

    #[test]
    fn a_container_has_a_notice_only_if_it_fails() {
        let running = json!({"order": 7, "phase": "running"});
        let killed = json!({"order": 7, "phase": "restarting", "is_out_of_memory": true});
        for (wanted, is_host_up, report, expected) in [
            ("run", true, &running, ""),
            ("run", true, &json!({"order": 7, "phase": "paused"}), ""),
            ("run", false, &running, "web-1 waits for its host h1, which is down"),
            ("stop", false, &running, ""),
            ("run", true, &json!({"error": "no room"}), "web-1 on h1 can't start: no room"),
            ("run", true, &killed, "web-1 on h1 keeps restarting: it has run out of memory"),
            ("keep", false, &json!({}), "web-1 on h1 has exited with code 3"),
        ] {
            let notice = trouble(&container(wanted, is_host_up, report).placed());
            assert_eq!(notice.map_or_default(|notice| notice.text.to_string()), expected);
        }
    }
}

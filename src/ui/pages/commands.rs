//! The commands for projects and hosts. Each asks first, and names what it changes.

use std::collections::BTreeSet;

use axum::http::Method;
use fleet_types::api::{Accepted, Change, HostChange};
use fleet_types::harms::Consent;
use fleet_types::overview::HostOverview;
use fleet_types::{Goal, Project, Version};
use serde::Serialize;

use super::project;
use super::table::{Done, Fields, Made, field};
use crate::api::{ApiError, Question, Visit, optional};
use crate::text::{Text, ago, count, list, named, url};
use crate::view::{Body, Field, Form, Link, Page};

/// Maximum length of the text of a question, in bytes of HTML.
const TEXT_BYTES_MAX: usize = 8000;

fn back_to_project(visit: &Visit<'_>) -> String {
    named("project", visit.param("project"))
}

pub(super) async fn ask_for_project(visit: &Visit<'_>) -> Made {
    let (name, service) = (visit.param("project"), visit.param("service"));
    let overview = project::read(visit, name, "").await?;
    let record = &overview.view.project;
    let whose = if service.is_empty() { name.to_owned() } else { format!("{service} of {name}") };
    let no_service = || ApiError::missing(format!("{name} has no service {service}."));
    let mut form = Form { back: back_to_project(visit), destroys: true, ..Form::default() };
    let title = match visit.page {
        "scale" => {
            let found = record.services.get(service).ok_or_else(no_service)?;
            let rule = found.upkeep.autoscale.map(|autoscale| {
                format!(" It scales by its load from {} to {}.", autoscale.min, autoscale.max)
            });
            form.text = format!(
                "The number of replicas is {}. A lower one stops and removes the last containers of {service}.{}{}",
                found.replicas,
                rule.unwrap_or_default(),
                if found.goal == Goal::Stopped { " The service is stopped, and starts." } else { "" }
            )
            .into();
            let value = found.replicas.to_string();
            form.fields.push(Field { label: "Replicas", name: "copies", kind: "number", value });
            form.destroys = false;
            format!("Scale {whose}")
        }
        "restart" if !service.is_empty() && !record.services.contains_key(service) => {
            return Err(no_service());
        }
        "restart" => {
            form.text = Text::lines(&restart_text(record, service), TEXT_BYTES_MAX);
            format!("Restart {whose}")
        }
        _ => {
            let number = visit.param("version");
            let found = record.history.iter().find(|version| version.number.to_string() == number);
            let found = found
                .ok_or_else(|| ApiError::missing(format!("{name} has no version {number}.")))?;
            let text =
                rollback_text(record, found) + &rollback_warnings(visit, name, found).await?;
            form.text = Text::lines(&text, TEXT_BYTES_MAX);
            format!("Roll {name} back to version {number}")
        }
    };
    form.button = title.as_str().into();
    let mut page = Page::below("Projects", title);
    page.crumbs.push(Link::new(name, back_to_project(visit)));
    page.add("", Body::Form(form));
    Ok(page)
}

/// A sentence that ends with names, unless there are none.
fn naming<'a>(start: &str, names: impl Iterator<Item = &'a String>) -> String {
    let names = list(names.collect::<BTreeSet<_>>());
    if names.is_empty() { names } else { format!(" {start} {names}.") }
}

fn restart_text(project: &Project, only: &str) -> String {
    let all = project
        .services
        .iter()
        .filter(|(_, service)| service.one_off_of.is_none() && service.cron.is_none());
    let chosen = all.clone().filter(|(name, _)| only.is_empty() || *name == only);
    let (jobs, others): (Vec<_>, Vec<_>) =
        chosen.clone().map(|(name, _)| name).partition(|name| project.is_job(name));
    let stopped = chosen.filter(|(_, record)| record.goal == Goal::Stopped).map(|(name, _)| name);
    let dependents = all.filter(|(_, record)| {
        record.depends_on.get(only).is_some_and(|dependency| dependency.restarts)
    });
    let sentences = [
        naming("This stops and starts the containers of", others.into_iter()),
        naming("Jobs such as migrations run again:", jobs.into_iter()),
        naming("Services that were stopped start too:", stopped),
        naming("These restart with it:", dependents.map(|(name, _)| name)),
    ];
    sentences.concat().trim().to_owned()
}

fn rollback_text(project: &Project, version: &Version) -> String {
    let later = project.history.iter().filter(|other| other.number > version.number);
    let changed = later.flat_map(|other| other.changes.keys()).filter(|name| !project.is_job(name));
    format!(
        "Version {} was deployed {}.{} A service that this version lacks is removed. Volumes keep their data, \
         and migrations don't run.",
        version.number,
        ago(version.at),
        naming(
            "Later versions have changed these services, whose containers are replaced:",
            changed
        )
    )
}

/// The warnings of a dry run, such as the secrets that go back. A rollback that would be refused has none.
async fn rollback_warnings(
    visit: &Visit<'_>,
    name: &str,
    version: &Version,
) -> Result<String, ApiError> {
    let body = serde_json::to_vec(&Change::Rollback(Some(version.number)));
    let question = Question {
        method: Method::PUT,
        name,
        query: &[("dry-run", ""), ("accept", Consent::ALL)],
        body: body.map_err(ApiError::unreachable)?,
        ..Question::read("internal/compose/project/")
    };
    let Some(answer) = optional(visit.send(question).await)? else { return Ok(String::new()) };

    let accepted: Accepted = serde_json::from_slice(&answer).map_err(ApiError::unreachable)?;
    let sentences = accepted.warnings.iter().map(|warning| format!(" Warning: {warning}."));
    Ok(sentences.collect::<Vec<_>>().concat())
}

pub(super) async fn change_project(visit: &Visit<'_>, form: &Fields) -> Result<Done, ApiError> {
    let service = visit.param("service").to_owned();
    let no_number =
        |text: &str| ApiError::new(400, format!("{text:?} is not a whole number from 0."));
    let change = match (visit.page, field(form, "copies").trim(), visit.param("version")) {
        ("scale", copies, _) => {
            Change::Scale([(service, copies.parse().map_err(|_invalid| no_number(copies))?)].into())
        }
        ("restart", ..) => {
            Change::Restart(Some(service).filter(|name| !name.is_empty()).into_iter().collect())
        }
        (_, _, version) => {
            Change::Rollback(Some(version.parse().map_err(|_invalid| no_number(version))?))
        }
    };
    // The form of a rollback has shown its harms as warnings.
    let is_rollback = matches!(change, Change::Rollback(_));
    let query: &[_] = if is_rollback { &[("accept", Consent::ALL)] } else { &[] };
    put(visit, "internal/compose/project/", (visit.param("project"), query), &change).await?;
    Ok(Done::Go(back_to_project(visit)))
}

pub(super) async fn ask_for_host(visit: &Visit<'_>) -> Made {
    let (name, destroys) = (visit.param("name"), visit.page == "drain");
    let host: HostOverview = visit.overview("host", &[("host", name)]).await?;
    let (title, text) = if destroys {
        let containers = count(host.view.containers, "container");
        let text = format!(
            "This moves the {containers} of projects on {name} to other hosts, and {name} gets no new ones. \
             Those of global services are removed, and one whose data is on {name} stays."
        );
        (format!("Drain {name}"), text)
    } else {
        (format!("Activate {name}"), format!("{name} gets containers again."))
    };
    let back = url("host", &[("name", name)]);
    let mut page = Page::below("Hosts", &title);
    page.crumbs.push(Link::new(name, back.clone()));
    page.add(
        "",
        Body::Form(Form {
            text: text.into(),
            button: title.into(),
            destroys,
            back,
            ..Form::default()
        }),
    );
    Ok(page)
}

pub(super) async fn change_host(visit: &Visit<'_>) -> Result<Done, ApiError> {
    let change = HostChange { is_drained: Some(visit.page == "drain"), ..HostChange::default() };
    put(visit, "internal/compose/host/", (visit.param("name"), &[]), &change).await?;
    Ok(Done::Go(named("host", visit.param("name"))))
}

async fn put(
    visit: &Visit<'_>,
    route: &'static str,
    (name, query): (&str, &[(&str, &str)]),
    body: &(impl Serialize + Sync),
) -> Result<(), ApiError> {
    let body = serde_json::to_vec(body).map_err(ApiError::unreachable)?;
    visit
        .send(Question { method: Method::PUT, name, query, body, ..Question::read(route) })
        .await
        .map(drop)
}

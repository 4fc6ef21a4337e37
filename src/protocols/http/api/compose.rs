//! The routes with which an administrator runs Compose projects. [`fleet_types::api`] describes them.

use std::time::Duration;

use acl::Level;
use axum::http::StatusCode;
use controller::{Admin, AdminError, LogAccess};
use engines::logs::SavedLogs;
use engines::volumes::VolumeError;
use fleet_types::api::{Change, Manner};
use fleet_types::overview::Focus;
use fleet_types::saved_logs::LogQuery;
use serde::de::DeserializeOwned;
use tokio::time::timeout;

use super::call::{Call, Outcome, Output};
use super::error::Failure;
use super::load::offload;
use super::project_scope::shown;

/// Maximum length of a deployment with all its files and secrets, in bytes.
const BODY_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Maximum number of saved logs that a page gets from one host, and how long that may take.
const SAVED_LOGS_MAX: usize = 20;
const SAVED_LOGS_WAIT_MAX: Duration = Duration::from_secs(4);

/// `GET /v1/internal/compose/projects`.
pub(super) async fn projects(call: Call) -> Outcome {
    let all = admin(&call)?.projects().await?;
    let Some(scope) = call.scope() else { return Ok(call.json(&all)) };

    let mut views = Vec::new();
    for view in all.iter().filter(|view| scope.0.contains_key(&view.name)) {
        views.push(shown(view, call.mask(Some(&view.name)).await?.as_ref())?);
    }
    Ok(call.json(&views))
}

/// `GET /v1/internal/compose/summary`.
pub(super) async fn summary(call: Call) -> Outcome {
    Ok(call.json(&admin(&call)?.summary().await?))
}

/// `GET /v1/internal/compose/project/<name>`.
pub(super) async fn project(mut call: Call) -> Outcome {
    call.require_project(&call.rest, Level::Read)?;
    let after = number(&call, "index")?;
    if after.is_some() {
        call.permit = None; // it waits most of the time
    }
    let name = call.required("Missing project name")?;
    call.project_json(Some(name), &admin(&call)?.project(name, after).await?).await
}

/// `PUT /v1/internal/compose/project/<name>`.
pub(super) async fn change(mut call: Call) -> Outcome {
    call.require_project(&call.rest, Level::Write)?;
    let admin = admin(&call)?.clone();
    let manner =
        Manner { is_dry_run: call.params.has("dry-run"), timeout: number(&call, "timeout")? };
    let change = body(&mut call).await?;
    let name = call.required("Missing project name")?;
    let sender = call.sender();
    if let Some(backups) = &call.common.guards.backups {
        backups.check_drill(&change).await?;
    }
    if !manner.is_dry_run {
        let (command, services) = describe(&change);
        call.log_command(command, &services);
        admin.refresh_files_for(name, &change).await?;
    }
    if let Some(backups) = &call.common.guards.backups
        && !manner.is_dry_run
        && !sender.is_confined
    {
        backups.prepare_for(&change).await?;
    }
    Ok(call.json(&admin.change_for(&sender, name, change, manner).await?))
}

/// The command from which a change comes, and what it names.
fn describe(change: &Change) -> (&'static str, String) {
    fn joined<'a>(names: impl IntoIterator<Item = &'a String>) -> String {
        names.into_iter().map(String::as_str).collect::<Vec<_>>().join(" ")
    }

    match change {
        Change::Up(deployment) => {
            let is_run = deployment.services.values().any(|own| own.service.one_off_of.is_some());
            (if is_run { "run" } else { "up" }, joined(deployment.services.keys()))
        }
        Change::Start(services) => ("start", joined(services)),
        Change::Stop(services) => ("stop", joined(services)),
        Change::Restart(services) => ("restart", joined(services)),
        Change::Scale(counts) => ("scale", joined(counts.keys())),
        Change::Remove { services, volumes: true } => ("rm -v", joined(services)),
        Change::Remove { services, .. } => ("rm", joined(services)),
        Change::Rollback(version) => ("rollback", version.map_or_default(|own| own.to_string())),
        Change::Home(host) => ("home", host.clone()),
        Change::Failover { .. } => ("failover", String::new()),
        Change::Down { volumes: true, .. } => ("down -v", String::new()),
        Change::Down { .. } => ("down", String::new()),
    }
}

/// `PUT /v1/internal/compose/files/<name>`.
pub(super) async fn refresh_files(call: Call) -> Outcome {
    let (name, host) = (call.required("Missing project name")?, call.params.get("host"));
    call.require_project(name, Level::Write)?;
    admin(&call)?.refresh_files(name, host).await?;
    Ok(call.json(&true))
}

/// `GET /v1/internal/compose/use`.
pub(super) async fn usage(call: Call) -> Outcome {
    let wanted = call.params.get("project");
    wanted.map_or(Ok(()), |name| call.require_project(name, Level::Read))?;
    Ok(call.json(&admin(&call)?.usage(|project| Some(project) == wanted).await?))
}

/// `GET /v1/internal/compose/glance/<what>`.
pub(super) async fn overview(call: Call) -> Outcome {
    admin(&call)?;
    if call.rest == "logs" {
        return Box::pin(saved_logs(call)).await;
    }
    let none = || Failure::new(StatusCode::NOT_FOUND, "There is no such glance");
    let mirror = call.common.guards.mirror.as_ref().ok_or_else(none)?;
    let text = |name| call.params.get(name).unwrap_or_default().to_owned();
    let focus = Focus {
        project: text("project"),
        service: text("service"),
        host: text("host"),
        container: text("container"),
        search: text("search").to_lowercase(),
        page: number(&call, "page")?.unwrap_or_default(),
    };
    match call.rest.as_str() {
        "fleet" => {}
        "project" | "differences" => call.require_project(&focus.project, Level::Read)?,
        _ => call.require_all_projects()?,
    }
    offload::costly().await; // each answer looks at all containers or hosts
    Ok(match call.rest.as_str() {
        "fleet" => match (mirror.fleet().await?, call.scope()) {
            (all, Some(scope)) => call.project_json(None, &scope.overview(all)).await?,
            (all, None) => call.json(&all),
        },
        "project" => {
            call.project_json(Some(&focus.project), &mirror.project(&focus).await?).await?
        }
        "differences" => {
            let version = number(&call, "version")?.unwrap_or_default();
            let differences = mirror.differences(&focus.project, version).await?;
            call.project_json(Some(&focus.project), &differences).await?
        }
        "hosts" => call.json(&mirror.hosts().await?),
        "host" => call.json(&mirror.host(&focus).await?),
        "volumes" => call.json(&mirror.volumes().await?),
        "ingress" => call.json(&mirror.ingress().await?),
        "what-if" => call.json(&mirror.what_if(call.params.get("host").map(str::to_owned)).await?),
        _ => return Err(none()),
    })
}

/// `GET /v1/internal/compose/glance/logs`.
async fn saved_logs(mut call: Call) -> Outcome {
    call.permit = None; // it waits for another host
    let failed = |why: String| Failure::new(StatusCode::BAD_GATEWAY, why);
    let engines = admin(&call)?.engines.clone();
    let engines = engines.ok_or_else(|| failed("this server reaches no host".to_owned()))?;
    let host = call.params.get("host").unwrap_or_default();
    let query: LogQuery = serde_json::from_str(call.params.get("query").unwrap_or_default())
        .map_err(Failure::decode)?;
    let query = LogQuery { containers: Some(SAVED_LOGS_MAX), ..query };
    let access = match call.scope() {
        Some(scope) => admin(&call)?.log_access(&scope, &query.log_id).await?,
        None => LogAccess::Whole,
    };
    let mask = match access {
        LogAccess::Denied => call.require_all_projects().map(|()| None)?,
        LogAccess::Masked(mask) => Some(mask),
        LogAccess::Whole => None,
    };
    let sent = if mask.is_some() { query.without_search() } else { query.clone() };

    let reading = async {
        let mut answers = SavedLogs::open(&*engines, host, &sent).await?;
        let mut logs = Vec::new();
        while logs.len() < SAVED_LOGS_MAX {
            let Some(mut log) = answers.receive().await? else { break };
            if let Some(mask) = &mask {
                mask.saved_log(&mut log, &query);
            }
            logs.push(log);
        }
        Ok::<_, VolumeError>(logs)
    };
    let read = timeout(SAVED_LOGS_WAIT_MAX, reading).await;
    let read = read.map_err(|_late| failed("there is no answer".to_owned()))?;
    Ok(call.json(&read.map_err(|error| failed(error.to_string()))?))
}

/// `GET /v1/internal/compose/hosts`.
pub(super) async fn hosts(call: Call) -> Outcome {
    Ok(match (admin(&call)?.fleet().await?, call.scope()) {
        // A deployment takes its paths from this view, so the mask of another project must not change them.
        (all, Some(scope)) if scope.deploys() => call.json(&scope.fleet(all)),
        (all, Some(scope)) => call.project_json(None, &scope.fleet(all)).await?,
        (all, None) => call.json(&all),
    })
}

/// `PUT /v1/internal/compose/host/<name>`.
pub(super) async fn change_host(mut call: Call) -> Outcome {
    let admin = admin(&call)?.clone();
    let change = body(&mut call).await?;
    Ok(call.json(&admin.change_host(call.required("Missing node name")?, &change).await?))
}

/// `GET /v1/internal/compose/options`.
pub(super) async fn options(call: Call) -> Outcome {
    Ok(shown_options(&call, admin(&call)?.options(None).await?))
}

/// The answer has the choice that applies, also if nobody has made one.
fn shown_options(call: &Call, mut options: fleet_types::Options) -> Output {
    options.guards_variables.get_or_insert(true);
    call.json(&options)
}

/// `PUT /v1/internal/compose/options`.
pub(super) async fn change_options(mut call: Call) -> Outcome {
    let admin = admin(&call)?.clone();
    let options = body(&mut call).await?;
    Ok(shown_options(&call, admin.options(Some(options)).await?))
}

/// `GET /v1/internal/compose/ingress`.
pub(super) async fn ingress(call: Call) -> Outcome {
    Ok(call.json(&admin(&call)?.ingress().await?))
}

/// `PUT /v1/internal/compose/ingress`.
pub(super) async fn change_ingress(mut call: Call) -> Outcome {
    let admin = admin(&call)?.clone();
    let change = body(&mut call).await?;
    Ok(call.json(&admin.change_ingress(&change).await?))
}

/// `GET /v1/internal/compose/volumes`.
pub(super) async fn volumes(call: Call) -> Outcome {
    if call.params.has("transfers") {
        return Ok(call.json(&admin(&call)?.transfers().await?));
    }
    Ok(call.json(&admin(&call)?.volumes().await?))
}

/// `PUT /v1/internal/compose/volumes`.
pub(super) async fn change_volumes(mut call: Call) -> Outcome {
    let admin = admin(&call)?.clone();
    let change = body(&mut call).await?;
    call.log_command(call.route, "");
    Ok(call.json(&admin.change_volumes(&change).await?))
}

/// `PUT /v1/internal/compose/backups`. All arguments are in the body, which no log shows.
pub(super) async fn backups(mut call: Call) -> Outcome {
    admin(&call)?;
    let backups = call
        .common
        .guards
        .backups
        .clone()
        .ok_or_else(|| Failure::internal("This server has no backups"))?;
    let command = body(&mut call).await?;
    call.permit = None; // it waits most of the time
    Ok(call.json(&backups.command(command).await?))
}

/// `GET /v1/internal/compose/alerts`.
pub(super) async fn alerts(call: Call) -> Outcome {
    Ok(call.json(&admin(&call)?.alerts().await?))
}

/// `PUT /v1/internal/compose/alerts`. All arguments are in the body, which no log shows.
pub(super) async fn change_alerts(mut call: Call) -> Outcome {
    let admin = admin(&call)?.clone();
    let change = body(&mut call).await?;
    Ok(call.json(&admin.change_alerts(&change, &call.options.datacenter).await?))
}

pub(super) fn admin(call: &Call) -> Result<&Admin, Failure> {
    let guards = &call.common.guards;
    let may_deploy =
        guards.replica.as_ref().is_some_and(server::replica::Replica::is_secure) || guards.is_dev;
    let why = "Compose projects need a secure cluster; \"portolan secure\" converts this one";
    let admin = guards.scheduler.as_ref().filter(|_| may_deploy);
    admin.ok_or_else(|| Failure::new(StatusCode::CONFLICT, why))
}

fn number<T: std::str::FromStr>(call: &Call, name: &str) -> Result<Option<T>, Failure> {
    let parse = |text: &str| text.parse().map_err(|_error| Failure::bad(format!("Invalid {name}")));
    call.params.get(name).map(parse).transpose()
}

pub(super) async fn body<T: DeserializeOwned + Send + 'static>(
    call: &mut Call,
) -> Result<T, Failure> {
    let body = call.body(BODY_BYTES_MAX, "limits").await?;
    offload::run(&call.quota, move || serde_json::from_slice(&body)).await?.map_err(Failure::decode)
}

impl From<AdminError> for Failure {
    fn from(error: AdminError) -> Self {
        match error {
            AdminError::Unavailable(error) => error.into(),
            AdminError::NotFound(why) => Self::new(StatusCode::NOT_FOUND, why),
            AdminError::Forbidden(_) => Self::new(StatusCode::FORBIDDEN, error.to_string()),
            AdminError::Refused(why) => Self::new(StatusCode::CONFLICT, why),
        }
    }
}

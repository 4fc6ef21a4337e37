//! `/v1/agent/health`: the health of the services that are registered at this agent. The status
//! code of the answer shows the health, so a load balancer doesn't have to read the body. Source:
//! Consul HTTP API, "Get local service health".

use std::collections::BTreeMap;
use std::sync::Arc;

use acl::{Level, Resource};
use axum::http::StatusCode;
use axum::http::header::ACCEPT;
use base::model::{Check, CheckKind, CheckStatus, Service};
use serde::Serialize;

use super::call::{Call, ContentType, Outcome, Output};
use super::error::Failure;
use super::wire::{AgentServiceJson, CheckJson};

/// A service with its own checks and those of its node.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct ServiceHealthJson<'a> {
    aggregated_status: &'static str,
    service: Option<AgentServiceJson<'a>>,
    checks: Option<Vec<CheckJson<'a>>>,
}

/// The combined status of several checks. The variants are in ascending order of severity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Health {
    Passing,
    Warning,
    Critical,
    Maintenance,
}

impl Health {
    fn of(check: &Check) -> Self {
        match (check.kind, &check.status) {
            (CheckKind::Maintenance, _) => Self::Maintenance,
            (_, CheckStatus::Passing) => Self::Passing,
            (_, CheckStatus::Warning) => Self::Warning,
            (_, CheckStatus::Critical | CheckStatus::Other(_)) => Self::Critical,
        }
    }

    fn name(self) -> &'static str {
        match self {
            Self::Passing => "passing",
            Self::Warning => "warning",
            Self::Critical => "critical",
            Self::Maintenance => "maintenance",
        }
    }

    fn status(self) -> StatusCode {
        match self {
            Self::Passing => StatusCode::OK,
            Self::Warning => StatusCode::TOO_MANY_REQUESTS,
            Self::Critical | Self::Maintenance => StatusCode::SERVICE_UNAVAILABLE,
        }
    }
}

type Checks = BTreeMap<String, Arc<Check>>;

/// The checks of a service: its own and those of its node.
fn checks_of<'a>(checks: &'a Checks, service: &'a str) -> impl Iterator<Item = &'a Check> {
    let belongs = move |check: &&Check| check.service_id.is_empty() || check.service_id == service;
    checks.values().map(|check| &**check).filter(belongs)
}

/// The worst status among the checks of a service.
fn health(checks: &Checks, service: &str) -> Health {
    checks_of(checks, service).map(Health::of).max().unwrap_or(Health::Passing)
}

fn service_health<'a>(checks: &'a Checks, service: &'a Service) -> ServiceHealthJson<'a> {
    ServiceHealthJson {
        aggregated_status: health(checks, &service.id).name(),
        service: Some(AgentServiceJson::of(service, "")),
        checks: Some(checks_of(checks, &service.id).map(CheckJson::local).collect()),
    }
}

/// `GET /v1/agent/health/service/id/<id>`.
pub(super) fn by_id(call: &Call) -> Outcome {
    if call.rest.is_empty() {
        return Err(Failure::internal("Bad request: Missing serviceID"));
    }
    let services = call.backends.agent.services();
    let checks = call.backends.agent.checks();
    let Some(service) = services.get(&call.rest) else {
        let reason = format!("ServiceId {} not found", call.rest);
        let nothing =
            ServiceHealthJson { aggregated_status: "critical", service: None, checks: None };
        if wants_text(call) {
            // Only in this case, Consul sends the text as a JSON string.
            let output = call.json(&reason).status(StatusCode::NOT_FOUND);
            return Ok(output.header("x-consul-reason", &reason));
        }
        return Ok(answer(call, StatusCode::NOT_FOUND, &reason, &nothing));
    };
    call.require(Resource::Service, &service.name, Level::Read)?;
    let health = health(&checks, &service.id);
    Ok(answer(call, health.status(), health.name(), &service_health(&checks, service)))
}

/// `GET /v1/agent/health/service/name/<name>`: the worst status among this agent's instances of the
/// service.
pub(super) fn by_name(call: &Call) -> Outcome {
    if call.rest.is_empty() {
        return Err(Failure::internal("Bad request: Missing service Name"));
    }
    call.require(Resource::Service, &call.rest, Level::Read)?;
    let services = call.backends.agent.services();
    let checks = call.backends.agent.checks();
    let found = services.values().filter(|service| service.name == call.rest);
    let found: Vec<_> = found.map(|service| &**service).collect();
    let Some(worst) = found.iter().map(|service| health(&checks, &service.id)).max() else {
        let reason = format!("ServiceName {} Not Found", call.rest);
        let nothing: [ServiceHealthJson<'_>; 0] = [];
        return Ok(answer(call, StatusCode::NOT_FOUND, &reason, &nothing));
    };
    let shown: Vec<_> = found.iter().map(|service| service_health(&checks, service)).collect();
    Ok(answer(call, worst.status(), worst.name(), &shown))
}

fn wants_text(call: &Call) -> bool {
    let accepts = call.headers.get(ACCEPT).and_then(|value| value.to_str().ok());
    call.params.get("format") == Some("text")
        || accepts.is_some_and(|accepts| accepts.starts_with("text/plain"))
}

/// Builds the answer: `reason` as plain text if the client asks for text, otherwise `shown` as
/// JSON.
fn answer<T: Serialize + ?Sized>(
    call: &Call,
    status: StatusCode,
    reason: &str,
    shown: &T,
) -> Output {
    let output = if wants_text(call) {
        let body = reason.to_owned().into();
        Output { kind: ContentType::Other("text/plain"), body, ..Output::empty() }
    } else {
        call.json(shown)
    };
    output.status(status).header("x-consul-reason", reason)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(id: &str, service: &str, kind: CheckKind, status: CheckStatus) -> Arc<Check> {
        let (id, service_id) = (id.to_owned(), service.to_owned());
        Arc::new(Check { id, status, service_id, kind, ..Check::default() })
    }

    #[test]
    fn the_worst_check_of_service_and_node_counts() {
        let mut checks = Checks::new();
        assert_eq!(health(&checks, "web"), Health::Passing);
        for (id, service, kind, status, want) in [
            ("a", "web", CheckKind::Ttl, CheckStatus::Passing, Health::Passing),
            ("b", "db", CheckKind::Ttl, CheckStatus::Critical, Health::Passing),
            ("c", "", CheckKind::Tcp, CheckStatus::Warning, Health::Warning),
            ("d", "web", CheckKind::Http, CheckStatus::Critical, Health::Critical),
            ("e", "", CheckKind::Maintenance, CheckStatus::Critical, Health::Maintenance),
        ] {
            checks.insert(id.to_owned(), check(id, service, kind, status));
            assert_eq!(health(&checks, "web"), want, "{id}");
        }
        assert_eq!(Health::Warning.status().as_u16(), 429);
        assert_eq!(Health::Maintenance.status().as_u16(), 503);
    }
}

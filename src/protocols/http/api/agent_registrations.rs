//! `/v1/agent/service…` and `/v1/agent/check…`: the local registrations of this agent, and
//! maintenance mode.
//! Source: Consul HTTP API, "Agent".
//!
//! These endpoints show and change the registrations that the agent stores. The agent then syncs
//! each change to the catalog.

use std::collections::BTreeMap;
use std::time::Duration;

use acl::{Level, Resource};
use agent::{AgentError, ReplaceChecks};
use axum::http::StatusCode;
use base::go_format::{self, quoted};
use base::model::{CheckStatus, Service};
use base::{limits, time};
use definitions::DefinitionError;
use serde_json::Value;
use sha2::{Digest as _, Sha256};

use super::call::{Call, Discovery, Outcome, Output};
use super::error::Failure;
use super::filter::{self, Filter};
use super::json::{self, Fields};
use super::wire::{AgentServiceJson, CheckJson};

/// Maximum length of the body of a check update, in bytes. The agent then shortens the check's
/// output to the limit of the check.
const UPDATE_BYTES_MAX: usize = 1024 * 1024;

/// `GET /v1/agent/services`.
pub(super) async fn services(call: Call) -> Outcome {
    let filter = Filter::of(&call, filter::service).await?;
    filter.prepare().await;
    let services = call.backends.agent.services();
    let kept = services.iter().filter(|(_, service)| {
        call.sees(|it| it.allows(Resource::Service, &service.name, Level::Read))
            && filter.keeps(service)
    });
    let shown: BTreeMap<_, _> =
        kept.map(|(id, service)| (id, AgentServiceJson::of(service, ""))).collect();
    Ok(call.json(&shown))
}

/// `GET /v1/agent/service/<id>`: with `hash`, waits until the hash of the service differs from this
/// parameter.
pub(super) async fn service(mut call: Call) -> Outcome {
    let plan = call.read_plan(Discovery::No)?;
    let known = call.params.get("hash").unwrap_or_default().to_owned();
    let wait = match call.params.get("wait").filter(|_| !known.is_empty()) {
        Some(text) => parse_wait(text)?,
        None => plan.options.wait.unwrap_or(call.options.wait_default),
    };
    let wait = wait.min(call.options.wait_max);
    let until = time::now() + wait + time::jitter(wait, limits::WAIT_JITTER_PART, time::random());
    // Subscribe before reading the service, so that no change is lost in between.
    let mut changes = call.backends.agent.service_changes();
    let mut stopping = call.backends.stopping.clone();
    if !known.is_empty() {
        call.permit = None; // a request that waits holds no permit
    }
    loop {
        changes.mark_unchanged();
        let Some(service) = call.backends.agent.service(&call.rest) else {
            let text = format!("unknown service ID: {}", call.rest);
            return Err(Failure::new(StatusCode::NOT_FOUND, text));
        };
        call.require(Resource::Service, &service.name, Level::Read)?;
        let hash = content_hash(&service);
        let wait_is_over = time::now() >= until || stopping.is_set();
        if known.is_empty() || hash != known || wait_is_over {
            let shown = AgentServiceJson::of(&service, &hash);
            return Ok(call.json(&shown).header("x-consul-contenthash", &hash));
        }
        // All three futures may be dropped, because the loop reads the service again.
        tokio::select! {
            _ = changes.changed() => {}
            () = tokio::time::sleep_until(until) => {}
            () = stopping.wait() => {}
        }
        call.refresh_rights().await?;
    }
}

fn parse_wait(text: &str) -> Result<Duration, Failure> {
    let nanos = go_format::parse_duration_nanos(text)
        .ok()
        .ok_or_else(|| Failure::bad("Invalid wait time"))?;
    Ok(Duration::from_millis(go_format::millis(nanos)))
}

/// Returns a hash of the service's registration. The indexes of the catalog are not part of the
/// hash, because the agent doesn't store them.
fn content_hash(service: &Service) -> String {
    let bytes = json::bytes(&AgentServiceJson::of(service, ""), false);
    let digest = Sha256::digest(&bytes);
    let (first, _) = digest.split_first_chunk::<8>().expect("a digest has 32 bytes");
    format!("{:016x}", u64::from_be_bytes(*first))
}

/// `GET /v1/agent/checks`.
pub(super) async fn checks(call: Call) -> Outcome {
    let filter = Filter::of(&call, filter::check).await?;
    filter.prepare().await;
    let checks = call.backends.agent.checks();
    let kept = checks
        .iter()
        .filter(|(_, check)| call.sees(|it| it.sees_own_check(check)) && filter.keeps(check));
    let shown: BTreeMap<_, _> = kept.map(|(id, check)| (id, CheckJson::local(check))).collect();
    Ok(call.json(&shown))
}

/// `PUT /v1/agent/service/register`.
pub(super) async fn register_service(mut call: Call) -> Outcome {
    let value = call.json_body().await?;
    let (service, checks) = definitions::service(&value).map_err(definition_failure)?;
    // As in Consul, existing checks are replaced if the parameter has no value or the value `true`.
    let replace = match call.params.get("replace-existing-checks") {
        Some("" | "true") => ReplaceChecks::Yes,
        _ => ReplaceChecks::No,
    };
    if call.rights.is_some() {
        call.require(Resource::Service, &service.name, Level::Write)?;
        if !service.connect_service.is_empty() {
            call.require(Resource::Service, &service.connect_service, Level::Write)?;
        }
        may_change_service(&call, if service.id.is_empty() { &service.name } else { &service.id })?;
        checks.iter().try_for_each(|spec| may_change_check(&call, &spec.check.id))?;
        checks.iter().try_for_each(|spec| may_follow(&call, spec))?;
    }
    let with_sidecar = has_sidecar(&value).then(|| service.id.clone());
    call.backends.agent.register_service(service, checks, replace).await?;
    let Some(service) = with_sidecar else { return Ok(Output::empty()) };
    let text = "the sidecar of the service is not registered, because there is no service mesh yet";
    tracing::warn!(service, "{text}");
    Ok(Output::empty().warning(text))
}

/// Fails unless the caller may write the instance with this id, or there is none.
fn may_change_service(call: &Call, id: &str) -> Result<(), Failure> {
    let found = call.rights.as_ref().and_then(|_| call.backends.agent.service(id));
    found.map_or(Ok(()), |service| call.require(Resource::Service, &service.name, Level::Write))
}

/// Fails unless the caller may write the check with this id, or there is none.
fn may_change_check(call: &Call, id: &str) -> Result<(), Failure> {
    let found = call.rights.as_ref().and_then(|_| call.backends.agent.check_spec(id));
    found.map_or(Ok(()), |spec| may_own_check(call, &spec.check.service_id))
}

/// An alias check shows the health of another node or instance, which the agent reads with its own rights.
/// The name of an instance elsewhere is not known yet, so its id has to do.
fn may_follow(call: &Call, spec: &agent::CheckSpec) -> Result<(), Failure> {
    let (node, id) = (&spec.how.alias_node, &spec.how.alias_service);
    if !node.is_empty() {
        call.require(Resource::Node, node, Level::Read)?;
    }
    if id.is_empty() {
        return Ok(());
    }
    let local = call.backends.agent.service(id).filter(|_| node.is_empty());
    call.require(Resource::Service, local.as_ref().map_or(id, |it| &it.name), Level::Read)
}

/// A check belongs to the instance with this id, or to the node if the id is empty.
fn may_own_check(call: &Call, service: &str) -> Result<(), Failure> {
    if service.is_empty() {
        return call.require(Resource::Node, &call.options.node_name, Level::Write);
    }
    may_change_service(call, service)
}

fn has_sidecar(definition: &Value) -> bool {
    let field = |of, name| Fields::of(of, "").ok()?.take(name);
    field(definition, "Connect").and_then(|connect| field(connect, "SidecarService")).is_some()
}

fn definition_failure(error: DefinitionError) -> Failure {
    match error {
        DefinitionError::Decode(text) => Failure::decode(text),
        DefinitionError::Invalid(text) => Failure::bad(text),
    }
}

/// `PUT /v1/agent/service/deregister/<id>`.
pub(super) async fn deregister_service(call: Call) -> Outcome {
    if call.rest.is_empty() {
        return Err(Failure::internal("ServiceID missing"));
    }
    may_change_service(&call, &call.rest)?;
    call.backends.agent.deregister_service(&call.rest).await?;
    Ok(Output::empty())
}

/// `PUT /v1/agent/service/maintenance/<id>`.
pub(super) async fn service_maintenance(call: Call) -> Outcome {
    let id = call.required("Missing service ID")?;
    let reason = maintenance_reason(&call, "service")?;
    may_change_service(&call, id)?;
    match call.backends.agent.maintenance(Some(id), reason).await {
        Ok(()) => Ok(Output::empty()),
        Err(AgentError::UnknownService(_)) => {
            let text = format!("No service registered with ID {}", quoted(id));
            Err(Failure::new(StatusCode::NOT_FOUND, text))
        }
        Err(error) => Err(error.into()),
    }
}

/// `PUT /v1/agent/maintenance`.
pub(super) async fn maintenance(call: Call) -> Outcome {
    let reason = maintenance_reason(&call, "node")?;
    may_own_check(&call, "")?;
    call.backends.agent.maintenance(None, reason).await?;
    Ok(Output::empty())
}

/// The reason why maintenance begins, or `None` if the request ends the maintenance. `scope` is
/// `service` or `node`.
fn maintenance_reason(call: &Call, scope: &str) -> Result<Option<String>, Failure> {
    let text = call.params.get("enable").ok_or_else(|| Failure::bad("Missing value for enable"))?;
    let enable = go_format::parse_bool(text)
        .ok_or_else(|| Failure::bad(format!("Invalid value for enable: {}", quoted(text))))?;
    if !enable {
        return Ok(None);
    }
    let given = call.params.get("reason").filter(|reason| !reason.is_empty());
    Ok(Some(given.map_or_else(
        || {
            format!(
                "Maintenance mode is enabled for this {scope}, but no reason was provided. \
                 This is a default message."
            )
        },
        str::to_owned,
    )))
}

/// `PUT /v1/agent/check/register`.
pub(super) async fn register_check(mut call: Call) -> Outcome {
    let value = call.json_body().await?;
    let spec = match definitions::check(&value) {
        Err(DefinitionError::Invalid(_)) if has_no_name(&value) => {
            return Err(Failure::bad("Missing check name"));
        }
        other => other.map_err(definition_failure)?,
    };
    if spec.check.name.is_empty() {
        return Err(Failure::bad("Missing check name"));
    }
    let service = spec.check.service_id.clone();
    may_own_check(&call, &service)?;
    may_follow(&call, &spec)?;
    may_change_check(
        &call,
        if spec.check.id.is_empty() { &spec.check.name } else { &spec.check.id },
    )?;
    match call.backends.agent.register_check(spec).await {
        Ok(()) => Ok(Output::empty()),
        Err(AgentError::UnknownService(_)) => {
            Err(Failure::internal(definitions::no_such_service(&service)))
        }
        Err(error) => Err(error.into()),
    }
}

fn has_no_name(value: &Value) -> bool {
    Fields::of(value, "structs.CheckDefinition")
        .and_then(|mut fields| fields.string("Name"))
        .is_ok_and(|name| name.is_empty())
}

/// `PUT /v1/agent/check/deregister/<id>`.
pub(super) async fn deregister_check(call: Call) -> Outcome {
    if call.rest.is_empty() {
        return Err(Failure::internal("CheckID missing"));
    }
    may_change_check(&call, &call.rest)?;
    call.backends.agent.deregister_check(&call.rest).await?;
    Ok(Output::empty())
}

/// `PUT /v1/agent/check/pass/<id>`.
pub(super) async fn pass(call: Call) -> Outcome {
    set_status(call, CheckStatus::Passing).await
}

/// `PUT /v1/agent/check/warn/<id>`.
pub(super) async fn warn(call: Call) -> Outcome {
    set_status(call, CheckStatus::Warning).await
}

/// `PUT /v1/agent/check/fail/<id>`.
pub(super) async fn fail(call: Call) -> Outcome {
    set_status(call, CheckStatus::Critical).await
}

async fn set_status(call: Call, status: CheckStatus) -> Outcome {
    let note = call.params.get("note").unwrap_or_default().to_owned();
    update_ttl_check(&call, status, note).await
}

async fn update_ttl_check(call: &Call, status: CheckStatus, output: String) -> Outcome {
    may_change_check(call, &call.rest)?;
    match call.backends.agent.update_ttl(&call.rest, status, output).await {
        Ok(()) => Ok(Output::empty()),
        Err(AgentError::UnknownCheck(id)) => Err(AgentError::NoTtl(id).into()),
        Err(error) => Err(error.into()),
    }
}

/// `PUT /v1/agent/check/update/<id>`: sets status and output of a TTL check.
pub(super) async fn update(mut call: Call) -> Outcome {
    let body = call.body(UPDATE_BYTES_MAX, "limits").await?;
    let value = json::parse(&body).map_err(Failure::decode)?;
    let mut fields = Fields::of(&value, "agent.checkUpdate").map_err(Failure::decode)?;
    let status = fields.string("Status").map_err(Failure::decode)?;
    let output = fields.string("Output").map_err(Failure::decode)?;
    fields.finish().map_err(Failure::decode)?;
    if !matches!(status.as_str(), "passing" | "warning" | "critical") {
        return Err(Failure::bad(format!("Invalid check status: '{status}'")));
    }
    update_ttl_check(&call, CheckStatus::from_word(&status), output).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_hash_depends_on_the_registration_only() {
        let mut service = Service { name: "web".into(), ..Service::default() };
        let before = content_hash(&service);
        assert_eq!(before.len(), 16);
        service.modify = base::model::Index(9);
        assert_eq!(content_hash(&service), before);
        service.port = 80;
        assert_ne!(content_hash(&service), before);
    }
}

//! Endpoints of Consul's features that Portolan doesn't have: service mesh, bundled UI.
//!
//! Some clients call these endpoints even if they don't use the feature. So lists are empty, and
//! everything that would need the feature fails with the text that Consul has when the feature is
//! disabled.
//! Source: Consul HTTP API, "Config", "Connect", "Intentions".

use axum::http::StatusCode;
use base::go_format::quoted;
use serde_json::{Value, json};

use super::call::{Call, Discovery, Outcome, Output};
use super::error::Failure;
use super::params::Selection;

/// The kinds of configuration entries in Consul 1.8 to 1.17.
const KINDS: [&str; 18] = [
    "service-defaults",
    "proxy-defaults",
    "service-router",
    "service-splitter",
    "service-resolver",
    "ingress-gateway",
    "terminating-gateway",
    "service-intentions",
    "mesh",
    "exported-services",
    "sameness-group",
    "api-gateway",
    "bound-api-gateway",
    "inline-certificate",
    "http-route",
    "tcp-route",
    "jwt-provider",
    "control-plane-request-limit",
];

/// The refusal of a token with rules of its own.
pub(super) const LEGACY: &str =
    "Legacy ACL tokens are not supported. Put the rules into a policy, and give that to a token";

/// The answer to a request that needs the service mesh.
fn no_mesh() -> Failure {
    let text = "Connect must be enabled in order to use this endpoint";
    Failure::new(StatusCode::NOT_IMPLEMENTED, text)
}

/// Answers with an empty list.
pub(super) fn empty_list(call: &Call) -> Outcome {
    call.read_plan(Discovery::No)?;
    Ok(call.json(&json!([])).with_constant_index())
}

/// Answers a request to the catalog or health endpoints with `shown`, which is empty.
fn empty_discovery(call: &Call, shown: &Value) -> Outcome {
    let plan = call.read_plan(Discovery::Yes)?;
    Ok(call.json(shown).with_constant_index().consistency(&plan))
}

/// `GET /v1/config/<kind>` and `/v1/config/<kind>/<name>`: there are no configuration entries.
pub(super) fn config(call: &Call) -> Outcome {
    let (kind, name) = call.rest.split_once('/').unwrap_or((&call.rest, ""));
    if kind.is_empty() {
        return empty_list(call);
    }
    if !KINDS.contains(&kind) {
        return Err(Failure::internal(format!("invalid config entry kind: {kind}")).indexed());
    }
    if name.is_empty() {
        return empty_list(call);
    }
    let text = format!("Config entry not found for {} / {}", quoted(kind), quoted(name));
    Err(Failure::new(StatusCode::NOT_FOUND, text).indexed())
}

/// `DELETE /v1/config/<kind>/<name>`: succeeds, as Consul does if the entry doesn't exist.
pub(super) fn forget(call: &Call) -> Outcome {
    match call.rest.split_once('/') {
        Some((kind, _)) if !KINDS.contains(&kind) => {
            Err(Failure::bad(format!("invalid config entry kind: {kind}")))
        }
        Some(_) => Ok(call.json(&json!({}))),
        None => {
            let text = "Must provide both a kind and name to delete";
            Err(Failure::new(StatusCode::NOT_FOUND, text))
        }
    }
}

/// `PUT /v1/config`, and every other request that needs the service mesh.
pub(super) fn refuse(_: &Call) -> Outcome {
    Err(no_mesh())
}

/// `GET /v1/connect/intentions`: there are no intentions.
pub(super) fn intentions(call: &Call) -> Outcome {
    empty_list(call)
}

/// `GET /v1/connect/intentions/match`, `check` and `<id>`.
pub(super) fn intention(call: &Call) -> Outcome {
    let has = |name: &str| call.params.get(name).is_some_and(|value| !value.is_empty());
    match call.rest.as_str() {
        "match" if !has("by") => Err(Failure::internal("required query parameter 'by' not set")),
        "match" if !has("name") => {
            Err(Failure::internal("required query parameter 'name' not set"))
        }
        "check" if !has("source") => {
            Err(Failure::internal("required query parameter 'source' not set"))
        }
        "check" if !has("destination") => {
            Err(Failure::internal("required query parameter 'destination' not set"))
        }
        // Without intentions and access control, Consul allows all connections.
        "check" => Ok(call.json(&json!({"Allowed": true}))),
        "match" => {
            let names = call.params.all("name").map(|name| (name.to_owned(), Value::Null));
            let matched: serde_json::Map<_, _> = names.collect();
            Ok(call.json(&matched))
        }
        id if uuid::Uuid::try_parse(id).is_err() => Err(Failure::bad(
            "Bad request: failed intention lookup: index error: UUID must be 36 characters",
        )),
        _ => Err(Failure::new(StatusCode::NOT_FOUND, "Intention not found")),
    }
}

/// `GET /v1/catalog/gateway-services/<gateway>`: there are no gateways.
pub(super) fn gateway_services(call: &Call) -> Outcome {
    call.required("Missing gateway name")?;
    empty_discovery(call, &Value::Null)
}

/// `GET /v1/health/ingress/<service>`: there are no ingress gateways.
pub(super) fn ingress(call: &Call) -> Outcome {
    Selection::with_health(&call.params)?;
    call.required("Missing service name")?;
    empty_discovery(call, &json!([]))
}

/// `/v1/internal/ui/…`: answers 404. Only Consul's bundled UI uses these endpoints.
pub(super) fn no_page(_: &Call) -> Outcome {
    Err(Failure::new(StatusCode::NOT_FOUND, "the UI's own endpoints are not served"))
}

/// The routes of the tokens before Consul 1.4. Source of the status: Consul 1.11.
pub(super) fn legacy_tokens(_: &Call) -> Outcome {
    Err(Failure::new(StatusCode::GONE, LEGACY))
}

impl Output {
    /// Adds the index headers of a read. The index is always 1, because nothing can change.
    fn with_constant_index(self) -> Self {
        let read = base::model::Read {
            answer: std::sync::Arc::new(base::model::Answer::Names(Vec::new())),
            index: base::model::Index(1),
            known_leader: true,
            last_contact: std::time::Duration::ZERO,
        };
        self.about(&read)
    }
}

//! The routes that make, list and remove the links to other datacenters. Consul has none of them.

use std::time::Duration;

use acl::{Question, Resource, Told};
use axum::http::StatusCode;
use base::model::{Answer, Consistency, Index, Query, ReadOptions, Unavailable};
use client::Client;
use datacenters::{Datacenters, LinkError};
use futures::future::join_all;
use serde_json::{Value, json};
use status::{DatacenterView, DnsProblem};
use tokio::time::timeout;

use super::call::{Call, Outcome};
use super::error::Failure;
use super::json::{self, Fields};

/// Maximum length of a body with a line or with addresses, in bytes.
const BODY_BYTES_MAX: usize = 64 * 1024;
/// How long the list waits for the rights of DNS in another datacenter.
const DNS_TIME_MAX: Duration = Duration::from_secs(2);

/// `GET /v1/internal/datacenters`: the other datacenters, the nearest first. `?dns` also tries the token of this
/// agent's DNS in each.
pub(super) async fn list(call: Call) -> Outcome {
    let client = &call.backends.client;
    let mut all: Vec<_> =
        client.datacenters().await?.into_iter().map(DatacenterView::from).collect();
    if let Some(acl) = call.common.guards.acl.as_ref().filter(|_| call.params.has("dns")) {
        let mut probes = Vec::new();
        for other in all.iter_mut().filter(|other| other.is_up()) {
            let client =
                client.on_behalf_of(acl.remote_dns_credential()).in_datacenter(&other.name);
            probes.push(async move {
                other.dns_problem =
                    timeout(DNS_TIME_MAX, dns_problem(&client)).await.ok().flatten();
            });
        }
        join_all(probes).await;
    }
    Ok(call.json(&all))
}

/// Why this client finds no service at all. A datacenter that doesn't answer is the problem of its link.
async fn dns_problem(client: &Client) -> Option<DnsProblem> {
    let options = ReadOptions { consistency: Consistency::Stale, ..ReadOptions::default() };
    let read = match client.read(Query::Services, options).await {
        Err(Unavailable::Denied(_)) => return Some(DnsProblem::Refused),
        read => read.ok()?,
    };
    if client.was_filtered() && matches!(&*read.answer, Answer::ServiceTags(all) if all.is_empty())
    {
        return Some(DnsProblem::Hidden);
    }
    let told = acl::ask(client, &Question::Rights(Index(0)), options).await.ok()?.told;
    matches!(told, Told::Rights(rights) if !rights.knows(Resource::Node))
        .then_some(DnsProblem::Hidden)
}

/// `PUT /v1/internal/datacenter-invite`. The body may have the `Name` of the guest, and `Addresses`.
pub(super) async fn invite(mut call: Call) -> Outcome {
    let body = read_body(&mut call).await?;
    let mut fields = Fields::of(&body, "Invitation").map_err(Failure::decode)?;
    let name = fields.string("Name").map_err(Failure::decode)?;
    let guest = (!name.is_empty()).then_some(name.as_str());
    let addresses = fields.strings("Addresses").map_err(Failure::decode)?.unwrap_or_default();
    fields.finish().map_err(Failure::decode)?;
    let invitation = links(&call)?.invite(guest, &addresses).await.map_err(failure)?;
    Ok(call.json(&json!({
        "Line": invitation.line,
        "Addresses": invitation.addresses,
        "ValidSeconds": invitation.valid_for.as_secs(),
        "Datacenter": call.options.datacenter,
        "RequiresTokens": requires_tokens(&call),
    })))
}

/// `PUT /v1/internal/datacenter-link`. The body has the `Line` of an invitation. With `?unless-primary`, a datacenter
/// that would become the primary is only described.
pub(super) async fn link(mut call: Call) -> Outcome {
    let body = read_body(&mut call).await?;
    let mut fields = Fields::of(&body, "Link").map_err(Failure::decode)?;
    let line = fields.string("Line").map_err(Failure::decode)?;
    fields.finish().map_err(Failure::decode)?;
    let linked = if call.params.has("unless-primary") {
        links(&call)?.link_unless_primary(&line).await
    } else {
        links(&call)?.link(&line).await
    };
    let (name, new_primary) = match linked {
        Err(LinkError::NewPrimary { name, address }) => (name, Some(address)),
        linked => (linked.map_err(failure)?, None),
    };
    Ok(call.json(&json!({
        "Name": name,
        "NewPrimary": new_primary,
        "Datacenter": call.options.datacenter,
        "RequiresTokens": requires_tokens(&call),
    })))
}

/// `DELETE /v1/internal/datacenter/<name>`.
pub(super) async fn unlink(call: Call) -> Outcome {
    links(&call)?.unlink(call.required("Missing datacenter name")?).await.map_err(failure)?;
    if let Some(acl) = &call.common.guards.acl {
        acl.forget(); // the tokens of a primary have ended
    }
    Ok(call.json(&true))
}

/// Adds to `agent/self` why other datacenters can't connect to this server. A cluster without links needs no port.
pub(super) fn describe_port(call: &Call, shown: &mut Value) {
    let Ok(links) = links(call) else { return };
    let is_needed = call.options.serf_wan_port.is_some() && !links.links().is_empty();
    if let Some(why) = links.port_problem().filter(|_| is_needed) {
        shown["Problems"]["Links"] =
            json!([format!("other datacenters can't connect to this server: {why}")]);
    }
}

async fn read_body(call: &mut Call) -> Result<Value, Failure> {
    let body = call.body(BODY_BYTES_MAX, "limits").await?;
    if body.is_empty() { Ok(json!({})) } else { json::parse(&body).map_err(Failure::decode) }
}

fn links(call: &Call) -> Result<&Datacenters, Failure> {
    let links = call.common.guards.datacenters.as_ref();
    links.ok_or_else(|| Failure::new(StatusCode::CONFLICT, "This server runs without links"))
}

fn requires_tokens(call: &Call) -> bool {
    call.common.guards.acl.as_ref().is_some_and(|acl| acl.mode().denies)
}

fn failure(error: LinkError) -> Failure {
    match error {
        LinkError::Unavailable(error) => error.into(),
        LinkError::UnknownDatacenter(_) => Failure::new(StatusCode::NOT_FOUND, error.to_string()),
        _ if error.is_callers_fault() => Failure::bad(error.to_string()),
        _ => Failure::new(StatusCode::CONFLICT, error.to_string()),
    }
}

//! `/v1/agent/members`, `join`, `leave` and `force-leave`: cluster membership.
//! Source: Consul HTTP API, "Agent".

use std::sync::Arc;

use acl::{Level, Resource};
use axum::http::StatusCode;
use base::go_format::quoted;
use tokio::sync::oneshot;

use super::call::{Call, Outcome, Output};
use super::error::Failure;
use super::wire::MemberJson;
use crate::model::Member;

/// `GET /v1/agent/members`: lists the members. With `wan`, lists the servers as members of Consul's
/// WAN pool, or answers `null` if this agent is not a server. As in Consul, the error for a
/// `segment` also depends on whether this agent is a server.
pub(super) fn members(call: &Call) -> Outcome {
    let is_server = call.options.server_port > 0;
    let segment = call.params.get("segment").unwrap_or_default();
    if !segment.is_empty() && segment != "_all" {
        let unknown = || format!("segment {} not found", quoted(segment));
        let text = "Network segments are not supported in this version of Consul";
        return Err(Failure::internal(if is_server { text.to_owned() } else { unknown() }));
    }
    if call.params.has("wan") && !is_server {
        return Ok(call.json(&serde_json::Value::Null));
    }
    let wan_port = call.options.serf_wan_port;
    let members = call.backends.gossip.current_members();
    let members = members
        .iter()
        .filter(|member| call.sees(|it| it.allows(Resource::Node, &member.name, Level::Read)));
    let shown: Vec<_> = if call.params.has("wan") {
        let servers = members.filter(|member| member.server_port > 0);
        servers.map(|member| MemberJson::of_wan(member, wan_port)).collect()
    } else {
        members.map(|member| MemberJson::of(member)).collect()
    };
    Ok(call.json(&shown))
}

/// `PUT /v1/agent/join/<address>`. Joining with `wan` fails, because several data centers are not
/// supported.
pub(super) async fn join(call: Call) -> Outcome {
    let address = call.rest.clone();
    if call.params.has("wan") {
        let text = "pools of several data centers are not supported yet";
        return Err(Failure::new(StatusCode::NOT_IMPLEMENTED, text));
    }
    let failed = |why: String| Failure::internal(format!("1 error occurred:\n\t* {why}\n\n"));
    if address.is_empty() {
        return Err(failed("Failed to resolve : lookup : no such host".to_owned()));
    }
    match call.backends.gossip.join(std::slice::from_ref(&address)).await {
        Ok(_) => Ok(Output::empty()),
        Err(why) => Err(failed(format!("Failed to join {}: {why}", host_of(&address)))),
    }
}

/// An address without its port.
fn host_of(address: &str) -> &str {
    match address.rsplit_once(':') {
        Some((host, _)) if !host.contains(':') || host.ends_with(']') => {
            host.trim_matches(['[', ']'])
        }
        _ => address,
    }
}

/// `PUT /v1/agent/leave`: answers when the other members have been notified that this agent left.
/// The agent continues to serve requests for a while and then stops.
pub(super) async fn leave(call: Call) -> Outcome {
    let (done, has_left) = oneshot::channel();
    let stopping = || Failure::internal("this agent is stopping");
    call.backends.leave.send(done).await.map_err(|_gone| stopping())?;
    has_left.await.map_err(|_gone| stopping())?;
    Ok(Output::empty())
}

/// `PUT /v1/agent/force-leave/<node>`: marks a failed member as left. With `prune`, the member is
/// also removed from the list of members immediately.
pub(super) fn force_leave(call: &Call) -> Outcome {
    let is_named = |member: &Arc<Member>| member.name == call.rest;
    if !call.backends.gossip.members().iter().any(is_named) {
        let text = format!("agent: No node found with name '{}'", call.rest);
        return Err(Failure::internal(text));
    }
    call.backends.gossip.force_leave(&call.rest, call.params.has("prune"));
    Ok(Output::empty())
}

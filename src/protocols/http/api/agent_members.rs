//! `/v1/agent/members`, `join`, `leave` and `force-leave`: cluster membership.
//! Source: Consul HTTP API, "Agent".

use std::sync::Arc;

use acl::{Level, Resource};
use base::go_format::quoted;
use base::model::Member;
use tokio::sync::oneshot;

use super::call::{Call, Outcome, Output};
use super::error::Failure;
use super::wire::{MemberJson, wan_name};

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
    let sees = |name: &str| call.sees(|rights| rights.allows(Resource::Node, name, Level::Read));
    if call.params.has("wan") {
        let servers = wan_members(call);
        let shown = servers.iter().filter(|server| sees(&wan_name(server))).map(MemberJson::of_wan);
        return Ok(call.json(&shown.collect::<Vec<_>>()));
    }
    let members = call.backends.gossip.current_members();
    let shown =
        members.iter().filter(|member| sees(&member.name)).map(|member| MemberJson::of(member));
    Ok(call.json(&shown.collect::<Vec<_>>()))
}

/// The servers of all datacenters, each with its address and port for links. Only a server knows them.
pub(super) fn wan_members(call: &Call) -> Vec<Member> {
    if let Some(links) = &call.common.guards.datacenters {
        return links.wan_members();
    }
    let (members, port) =
        (call.backends.gossip.current_members(), call.options.serf_wan_port.unwrap_or_default());
    let servers = members.iter().filter(|member| member.server_port > 0);
    servers.map(|server| Member { port, ..Member::clone(server) }).collect()
}

/// `PUT /v1/agent/join/<address>`. With `wan`, links this datacenter to that of the server there.
pub(super) async fn join(call: Call) -> Outcome {
    let address = call.rest.clone();
    let links = call.common.guards.datacenters.clone().filter(|_| call.params.has("wan"));
    if call.params.has("wan") && links.is_none() {
        return Err(Failure::internal("Must be a server to join WAN cluster"));
    }
    let failed = |why: String| Failure::internal(format!("1 error occurred:\n\t* {why}\n\n"));
    if address.is_empty() {
        return Err(failed("Failed to resolve : lookup : no such host".to_owned()));
    }
    let joined = if let Some(links) = links {
        links.join(&address).await.map_err(|why| why.to_string())
    } else {
        let joined = call.backends.gossip.join_addresses(std::slice::from_ref(&address)).await;
        joined.map(drop).map_err(|why| why.to_string())
    };
    match joined {
        Ok(()) => Ok(Output::empty()),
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
///
/// At a server, the name may be `NODE.DATACENTER`. With `wan`, it must be.
pub(super) async fn force_leave(call: Call) -> Outcome {
    let (is_wan, prune) = (call.params.has("wan"), call.params.has("prune"));
    let links = call.common.guards.datacenters.as_ref();
    if is_wan && links.is_none() {
        return Err(Failure::internal(
            "Must be a server to force-leave a node from the WAN cluster",
        ));
    }
    let is_named = |member: &&Arc<Member>| {
        if is_wan {
            member.server_port > 0 && wan_name(member) == call.rest
        } else {
            member.name == call.rest
        }
    };
    let local = call.backends.gossip.members().iter().find(is_named).cloned();
    if let Some(member) = local {
        call.backends.gossip.force_leave(&member.name, prune);
        return Ok(Output::empty());
    }
    if let Some(links) = links
        && links
            .force_leave(&call.rest, prune)
            .await
            .map_err(|why| Failure::internal(why.to_string()))?
    {
        return Ok(Output::empty());
    }
    Err(Failure::internal(format!("agent: No node found with name '{}'", call.rest)))
}

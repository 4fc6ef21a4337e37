//! `/v1/operator/raft`: shows and changes Raft's membership. Source: Consul HTTP API, "Operator".

use base::go_format::quoted;
use base::model::{Consistency, Query, Server, ServerHealth};
use serde::Serialize;
use serde_json::json;

use super::call::{Call, Discovery, Outcome, Output};
use super::error::Failure;

/// Consul's version of the Raft protocol, which old clients print.
const RAFT_PROTOCOL: &str = "3";

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct ServerJson<'a> {
    #[serde(rename = "ID")]
    id: &'a str,
    node: &'a str,
    address: &'a str,
    leader: bool,
    protocol_version: &'static str,
    voter: bool,
}

impl<'a> ServerJson<'a> {
    fn of(server: &'a Server) -> Self {
        Self {
            id: &server.id,
            node: &server.name,
            address: &server.address,
            leader: server.leader,
            protocol_version: RAFT_PROTOCOL,
            voter: server.voter,
        }
    }
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct ConfigurationJson<'a> {
    servers: Vec<ServerJson<'a>>,
    /// Always 0, as in Consul 1.8.7.
    index: u64,
}

/// `GET /v1/operator/raft/configuration`: the membership that the leader has. With `stale`, shows
/// the membership that this server has. It can be out of date, for example after this server was
/// removed.
pub(super) async fn configuration(call: Call) -> Outcome {
    let plan = call.read_plan(Discovery::No)?;
    let servers = match plan.options.consistency {
        Consistency::Linearizable => {
            call.client().health().await?.into_iter().map(server).collect()
        }
        Consistency::Stale | Consistency::StaleWithin(_) => {
            if call.is_remote() {
                // The status needs no token. This read needs the same right there as the route does here.
                call.client().read(Query::Autopilot, plan.options.without_wait()).await?;
            }
            call.client().status().await?.servers
        }
    };
    let servers = servers.iter().map(ServerJson::of).collect();
    let shown = ConfigurationJson { servers, index: 0 };
    Ok(call.json(&shown))
}

/// Reduces the health of a server to the server's entry in the membership.
fn server(health: ServerHealth) -> Server {
    let ServerHealth { id, name, address, leader, voter, .. } = health;
    Server { id, name, address, leader, voter }
}

/// `DELETE /v1/operator/raft/peer?id=…` or `?address=…`.
pub(super) async fn remove_peer(call: Call) -> Outcome {
    let bad = |text| Failure::bad(format!("Bad request: {text}"));
    let (id, address) = (call.params.get("id"), call.params.get("address"));
    let unknown = |kind: &str, value: &str| {
        Failure::internal(format!(
            "{kind} {} was not found in the Raft configuration",
            quoted(value)
        ))
    };
    match (id, address) {
        (None, None) => Err(bad("Must specify either ?id with the server's ID or ?address with \
             IP:port of peer to remove")),
        (Some(_), Some(_)) => Err(bad("Must specify only one of ?id or ?address")),
        (Some(id), None) => {
            if call.client().remove_server(id).await? {
                return Ok(Output::empty());
            }
            Err(unknown("id", id))
        }
        (None, Some(address)) => {
            let servers = call.client().health().await?;
            // A server that restarted with a new id can have two entries with the same address. The
            // old entry is unhealthy, so an unhealthy entry is removed first.
            let at_address = servers.iter().filter(|server| server.address == address);
            let found = at_address.min_by_key(|server| server.healthy);
            let id = found.map(|server| server.id.as_str());
            match id {
                Some(id) if call.client().remove_server(id).await? => Ok(Output::empty()),
                Some(_) | None => Err(unknown("address", address)),
            }
        }
    }
}

/// `PUT` or `POST /v1/operator/raft/transfer-leader`, optionally `?id=…`.
pub(super) async fn transfer_leader(call: Call) -> Outcome {
    let to = call.params.get("id").filter(|id| !id.is_empty());
    if let Some(id) = to
        && !call.client().status().await?.servers.iter().any(|server| server.id == id)
    {
        return Err(Failure::internal(format!(
            "id {} was not found in the Raft configuration",
            quoted(id)
        )));
    }
    call.client().transfer_leader(to).await?;
    Ok(call.json(&json!({"Success": true})))
}

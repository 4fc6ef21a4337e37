//! `/v1/status` and `/v1/internal/state`: what a server reports about the cluster without asking
//! other servers. An agent that is not a server sends the request to a server.

use serde_json::json;

use super::call::{Call, Discovery, Outcome};

/// `GET /v1/status/leader`: the leader's address, or an empty text if there is no leader.
pub(super) async fn leader(call: Call) -> Outcome {
    call.read_plan(Discovery::No)?;
    let leader = call.client().status().await?.leader.unwrap_or_default();
    Ok(call.json(&leader))
}

/// `GET /v1/status/peers`: the addresses of all servers.
pub(super) async fn peers(call: Call) -> Outcome {
    call.read_plan(Discovery::No)?;
    let servers = call.client().status().await?.servers;
    let mut addresses: Vec<_> = servers.into_iter().map(|server| server.address).collect();
    addresses.sort();
    Ok(call.json(&addresses))
}

/// `GET /v1/internal/state`: a hash of the server's state, by which replicas can be compared. This
/// route is an extension of Consul's API.
pub(super) async fn state(call: Call) -> Outcome {
    let digest = call.client().digest().await?;
    let hash = format!("{:016x}", digest.hash);
    let shown = json!({"Index": digest.index.0, "Hash": hash, "Applied": digest.applied});
    Ok(call.json(&shown))
}

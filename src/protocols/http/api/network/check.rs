//! What is wrong with the networks of containers. Consul has no such endpoints.

use super::networks::failure;
use crate::call::{Call, Outcome};

/// `PUT /v1/internal/network-check`: runs a check, which takes some seconds if something is broken.
pub(crate) async fn check(call: Call) -> Outcome {
    let members = call.backends.gossip.current_members();
    let checked = call.backends.networks.check(&call.options.node_name, &members).await;
    Ok(call.json(&checked.map_err(failure)?))
}

/// `GET /v1/internal/network-problems`: what the hosts have found without a test.
pub(crate) async fn problems(call: Call) -> Outcome {
    Ok(call.json(&call.backends.networks.problems().await.map_err(failure)?))
}

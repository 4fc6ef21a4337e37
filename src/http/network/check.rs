//! `/v1/internal/network-check`: tests the ways between all hosts with networks. Consul has no such
//! endpoint.

use super::networks::failure;
use crate::http::call::{Call, Outcome};

/// `PUT /v1/internal/network-check`: runs a check, which takes some seconds if something is broken.
pub(in crate::http) async fn check(call: Call) -> Outcome {
    let members = call.backends.gossip.current_members();
    let checked = call.backends.networks.check(&call.options.node_name, &members).await;
    Ok(call.json(&checked.map_err(failure)?))
}

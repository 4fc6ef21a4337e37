//! The answers to the Engine while there is no agent.
//!
//! Containers can stop and be removed. The agent finds that out later, because it compares its
//! connections with those of the Engine. Containers can't start, and the error says why.

use std::io;
use std::os::unix::net;

use axum::Router;
use axum::http::{StatusCode, Uri, header};
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use overlay::handshake;
use serde_json::{Value, json};
use tokio::net::UnixListener;

/// A call that an agent doesn't have.
pub(super) const IS_STAND_IN: &str = "Portolan.IsStandIn";
/// The agent finds the containers that it has to start by the driver's name in their error.
const WHY: &str =
    "this host's agent does not run, or has no networks: see \"systemctl status portolan\"";

/// Answers the Engine at `socket` as the proxy does without an agent, until the future is dropped.
///
/// # Errors
///
/// The socket can't be used.
pub async fn stand_in(socket: net::UnixListener) -> io::Result<()> {
    socket.set_nonblocking(true)?;
    let answer = |call: Uri, _body: Bytes| async move { response(answer(name(&call))) };
    axum::serve(UnixListener::from_std(socket)?, Router::new().fallback(answer)).await
}

pub(super) fn name(call: &Uri) -> &str {
    call.path().trim_start_matches('/')
}

/// The Engine repeats a call without its content if an idle connection closes under it. So each
/// connection has only one call, and this process can end between any two.
pub(super) fn response((status, body): (StatusCode, Bytes)) -> Response {
    (status, [(header::CONNECTION, "close")], body).into_response()
}

/// The answer to a call that needs no agent. If the first calls of an Engine failed half way, it would
/// do without the driver until its next start.
pub(super) fn constant(call: &str) -> Option<(StatusCode, Bytes)> {
    let answer = if call == IS_STAND_IN { Some(json!({})) } else { handshake(call) };
    answer.map(|answer| (StatusCode::OK, encode(&answer)))
}

pub(super) fn answer(call: &str) -> (StatusCode, Bytes) {
    constant(call).unwrap_or_else(|| match call {
        "NetworkDriver.EndpointOperInfo" => (StatusCode::OK, encode(&json!({"Value": {}}))),
        "NetworkDriver.Leave"
        | "NetworkDriver.DeleteEndpoint"
        | "NetworkDriver.DeleteNetwork"
        | "NetworkDriver.ProgramExternalConnectivity"
        | "NetworkDriver.RevokeExternalConnectivity"
        | "NetworkDriver.DiscoverNew"
        | "NetworkDriver.DiscoverDelete"
        | "IpamDriver.ReleaseAddress"
        | "IpamDriver.ReleasePool" => (StatusCode::OK, encode(&json!({}))),
        _ => (StatusCode::INTERNAL_SERVER_ERROR, encode(&json!({"Err": WHY}))),
    })
}

fn encode(answer: &Value) -> Bytes {
    answer.to_string().into()
}

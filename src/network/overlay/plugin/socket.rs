//! The socket on which the Engine calls the driver.

use std::io;
use std::os::unix::net;

use axum::Router;
use axum::extract::State;
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse as _, Response};
use base::lifecycle::Shutdown;
use bytes::Bytes;
use futures::future::BoxFuture;
use serde_json::json;
use tokio::net::UnixListener;

use super::handshake::handshake;
use super::socket_file::open_socket;
use crate::host::Overlay;

/// Answers the Engine until the shutdown. `socket` is one that systemd has passed; without it, the agent
/// opens its own.
pub fn serve_plugin(
    overlay: Overlay,
    socket: Option<net::UnixListener>,
    shutdown: Shutdown,
) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        if let Err(error) = serve(overlay, socket, shutdown).await {
            tracing::warn!(%error, "the Docker Engine can't use the networks of the cluster");
        }
    })
}

async fn serve(
    overlay: Overlay,
    socket: Option<net::UnixListener>,
    shutdown: Shutdown,
) -> io::Result<()> {
    let socket = socket.map_or_else(|| open_socket().map(|(socket, _)| socket), Ok)?;
    let router = Router::new().fallback(answer).with_state(overlay);
    listen(socket, router, shutdown).await
}

/// Refuses everything that the Engine asks, until the shutdown. Without an answer, the Engine would
/// wait for ever.
pub async fn refuse_plugin(socket: net::UnixListener, shutdown: Shutdown) {
    let why = "this host's agent has no networks: its log says why, or docker.networks is off";
    // The Engine would remember an answer without an error as that of a driver without functions.
    let answer = move || async move { (StatusCode::INTERNAL_SERVER_ERROR, refusal(why)) };
    let router = Router::new().fallback(answer);
    if let Err(error) = listen(socket, router, shutdown).await {
        tracing::warn!(%error, "cannot answer the Docker Engine");
    }
}

async fn listen(
    socket: net::UnixListener,
    router: Router,
    mut shutdown: Shutdown,
) -> io::Result<()> {
    socket.set_nonblocking(true)?;
    let listener = UnixListener::from_std(socket)?;
    axum::serve(listener, router).with_graceful_shutdown(async move { shutdown.wait().await }).await
}

async fn answer(State(overlay): State<Overlay>, call: Uri, body: Bytes) -> Response {
    let call = call.path().trim_start_matches('/');
    if let Some(reply) = handshake(call) {
        return reply.to_string().into_response();
    }
    let Some(result) = overlay.carry_out(call, &body).await else {
        // This tells the Engine that the call does not exist here.
        return StatusCode::NOT_FOUND.into_response();
    };
    let reply = match result {
        Ok(reply) => reply.to_string(),
        Err(why) => {
            tracing::warn!(call, why, "cannot do what the Docker Engine asks");
            refusal(&why)
        }
    };
    reply.into_response()
}

/// Each kind of driver has its own name for the error.
fn refusal(why: &str) -> String {
    json!({"Err": why, "Error": why}).to_string()
}

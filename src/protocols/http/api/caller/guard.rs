//! Refuses a request unless it comes from root or from a user who may use Docker's socket.

use std::io;
use std::path::Path;
use std::sync::Arc;

use agent::is_check;
use axum::http::StatusCode;
use http_server::Peer;
use thiserror::Error;

use super::owner::Owner;
use super::permission::may_connect;
use crate::call::Call;
use crate::context::ListenerState;
use crate::error::Failure;

/// The headers by which a proxy says that it sends the request of somebody else.
const OF_PROXIES: [&str; 4] = ["forwarded", "via", "x-forwarded-for", "x-real-ip"];

/// Why a caller may not change containers.
#[derive(Debug, Error)]
pub(super) enum Denied {
    #[error(
        "only a client that connects to 127.0.0.1 may attach containers: add that address to --client"
    )]
    Remote,
    #[error("a health check, a watch or a proxy may not attach containers")]
    Indirect,
    #[error(
        "only root and users who may use Docker's socket may attach containers, and user {0} may \
         not: use sudo"
    )]
    User(u32),
    #[error("only root and users of Docker may attach containers, and the caller is unknown: {0}")]
    Unknown(#[from] io::Error),
}

/// Fails with 403 unless the caller is root, or may use the socket of the Docker Engine.
pub(crate) async fn require_docker_user(call: &Call) -> Result<(), Failure> {
    let is_local = call.quota.address.to_canonical().is_loopback();
    let decided = if is_local { decide(call).await } else { Err(Denied::Remote) };
    decided.map_err(|denied| Failure::new(StatusCode::FORBIDDEN, denied.to_string()))
}

pub(super) async fn decide(call: &Call) -> Result<(), Denied> {
    if is_check(&call.headers) || OF_PROXIES.iter().any(|name| call.headers.contains_key(*name)) {
        return Err(Denied::Indirect);
    }
    look_up(call, |peer, state| decide_for(peer, state.guards.engine_socket.as_deref())).await
}

/// Runs a decision that blocks, and may search all processes.
pub(super) async fn look_up(
    call: &Call,
    decide: fn(Peer, &ListenerState) -> Result<(), Denied>,
) -> Result<(), Denied> {
    let permit =
        Arc::clone(&call.common.callers).acquire_owned().await.map_err(io::Error::other)?;
    let (peer, state) = (call.peer, Arc::clone(&call.common));
    let decided = tokio::task::spawn_blocking(move || {
        let _permit = permit;
        decide(peer, &state)
    });
    decided.await.map_err(io::Error::other)?
}

fn decide_for(peer: Peer, socket: Option<&Path>) -> Result<(), Denied> {
    let owner = Owner::of(peer)?;
    if owner.is_this_process {
        return Err(Denied::Indirect);
    }
    if owner.user == 0 || socket.is_some_and(|it| may_connect(it, owner.user, &owner.groups())) {
        return Ok(());
    }
    Err(Denied::User(owner.user))
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn a_connection_of_this_process_is_refused() {
        for address in ["127.0.0.1:0", "[::1]:0"] {
            let Ok(listener) = TcpListener::bind(address) else { continue };
            let server = listener.local_addr().unwrap();
            let _stream = TcpStream::connect(server).unwrap();
            let (_accepted, client) = listener.accept().unwrap();
            let peer = Peer::Tcp { client, server };
            assert!(matches!(decide_for(peer, None), Err(Denied::Indirect)), "{address}");
        }
    }
}

//! Serves the listener of one container, and admits its requests.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

use axum::http::StatusCode;
use base::model::CONSUL_VERSION;
use client::Client;
use serde_json::json;
use sha2::{Digest as _, Sha256};
use tokio::net::TcpListener;
use tokio::sync::oneshot;

use super::scope::Scope;
use crate::call::{Call, Output};
use crate::context::{Backends, Options};
use crate::dispatch::serve_container;
use crate::error::Failure;
use crate::routes::Handler;

/// How many connections one container may have. Each takes a file of the agent.
const CONNECTIONS_MAX: usize = 128;
/// The beginnings of the routes whose handlers use nothing but their client.
const ROUTES: [&str; 4] = ["/v1/kv/", "/v1/txn", "/v1/session/", "/v1/status/leader"];

/// A listener that only one container reaches.
pub struct ProjectPort {
    /// The socket.
    pub listener: TcpListener,
    /// The container's id.
    pub container: String,
    /// Its project.
    pub project: String,
    /// The secret that each request must have.
    pub token: String,
}

impl ProjectPort {
    /// Answers until the shutdown signal. If the future is dropped, the token ends on open connections too.
    pub async fn serve(self, options: Arc<Options>, mut backends: Backends) {
        let scope =
            Scope::new(&backends.client, &self.project, (&options.node_name, &self.container));
        let sessions = scope.sessions.clone();
        backends.client = Client::local(scope);
        let (port, _open) = oneshot::channel();
        let gate = Gate { token_hash: Sha256::digest(&self.token).into(), port };
        let limits = http_server::Limits {
            connections_a_client: Arc::new(AtomicUsize::new(0)),
            connections: CONNECTIONS_MAX,
            ..http_server::Limits::default()
        };
        tokio::select! {
            () = serve_container(self.listener, gate, limits, options, backends) => {}
            () = sessions.keep_alive() => {}
        }
    }
}

/// Decides about the requests of a container.
#[derive(Debug)]
pub(crate) struct Gate {
    /// Hashes are compared, so that the time of a comparison shows nothing of the token.
    token_hash: [u8; 32],
    /// It is closed when the port is.
    port: oneshot::Sender<()>,
}

impl Gate {
    /// Returns the handler for a request whose route has `usual`.
    pub(crate) fn admit(&self, call: &Call, usual: Handler) -> Result<Handler, Failure> {
        let forbidden = |why: &'static str| Err(Failure::new(StatusCode::FORBIDDEN, why));
        let Some(token) = call.token() else {
            return forbidden("Permission denied: send the token in CONSUL_HTTP_TOKEN");
        };
        // During a restart of the agent the token stays valid, and clients don't try again after a 403.
        let has_ended = self.port.is_closed() && !call.backends.stopping.is_set();
        if has_ended || <[u8; 32]>::from(Sha256::digest(token)) != self.token_hash {
            return forbidden("ACL not found");
        }
        match call.route {
            "/v1/agent/self" => Ok(Handler::Infallible(describe_agent)),
            route if ROUTES.iter().any(|allowed| route.starts_with(allowed)) => Ok(usual),
            _ => forbidden(super::scope::OUT_OF_SCOPE),
        }
    }
}

/// The part of `/v1/agent/self` that clients read before they create a session.
fn describe_agent(call: &Call) -> Output {
    let options = &call.options;
    call.json(&json!({"Config": {
        "Datacenter": options.datacenter,
        "NodeName": options.node_name,
        "Version": CONSUL_VERSION,
        // Patroni looks for it here, in nanoseconds, if its TTL was refused.
        "SessionTTLMin": u64::try_from(options.session_ttl_min.as_nanos()).ok(),
    }}))
}

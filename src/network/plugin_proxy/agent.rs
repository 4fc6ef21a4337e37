//! Sends calls to the agent.

use std::io;
use std::path::Path;
use std::time::Duration;

use axum::http::StatusCode;
use bytes::Bytes;
use overlay::{AGENT_SOCKET, ENGINE_SOCKET};
use reqwest::Client;

use super::stand_in::IS_STAND_IN;

/// How long the agent may take for a call that it answers without any work.
const PROBE_MAX: Duration = Duration::from_secs(1);
/// How long it may take for any call. systemd ends an agent that hangs after a minute.
const ANSWER_MAX: Duration = Duration::from_secs(70);

/// What happens to a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Probe {
    Answered,
    /// The socket accepts it, and no answer comes.
    Unanswered,
    /// Nobody listens.
    Refused,
}

/// The way to a socket.
#[derive(Debug)]
pub(super) struct Agent(Client);

impl Agent {
    pub(super) fn at(socket: &str) -> io::Result<Self> {
        // An agent that stops closes its idle connections, perhaps just when a call is sent.
        let client =
            base::http_client::builder().unix_socket(Path::new(socket)).pool_max_idle_per_host(0);
        client.build().map(Self).map_err(io::Error::other)
    }

    /// Finds out whether the agent answers, with a call that changes nothing. A real call must not wait
    /// in the socket of an agent that hangs: it would be carried out after the Engine has given it up.
    pub(super) async fn probe(&self) -> Probe {
        match self.send(IS_STAND_IN, Bytes::new(), PROBE_MAX).await {
            Ok(_) => Probe::Answered,
            Err(error) if error.is_connect() => Probe::Refused,
            Err(_) => Probe::Unanswered,
        }
    }

    pub(super) async fn call(
        &self,
        call: &str,
        body: Bytes,
    ) -> reqwest::Result<(StatusCode, Bytes)> {
        self.send(call, body, ANSWER_MAX).await
    }

    async fn send(
        &self,
        call: &str,
        body: Bytes,
        limit: Duration,
    ) -> reqwest::Result<(StatusCode, Bytes)> {
        let request = self.0.post(format!("http://localhost/{call}")).body(body).timeout(limit);
        let answer = request.send().await?;
        Ok((answer.status(), answer.bytes().await?))
    }
}

/// Whether an agent with networks runs on this host, behind the proxy or without it.
///
/// # Errors
///
/// There are no resources for a connection.
pub async fn agent_listens() -> io::Result<bool> {
    let behind_proxy = Agent::at(AGENT_SOCKET)?.probe().await != Probe::Refused;
    let answer = Agent::at(ENGINE_SOCKET)?.send(IS_STAND_IN, Bytes::new(), PROBE_MAX).await;
    Ok(behind_proxy || answer.is_ok_and(|(status, _)| status == StatusCode::NOT_FOUND))
}

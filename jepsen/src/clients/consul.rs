//! The client for Consul's HTTP API, which Portolan also serves. It maps actions to requests and
//! responses to answers.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use hyper::{Method, StatusCode};
use serde_json::Value;

use crate::history::{Action, Answer, Level};

use super::client::{Client, ClientError, OutcomeFuture, outcome, unsupported};
use super::dns;
use super::http::{Connection, Response};

/// The header with the index of a response.
pub(super) const INDEX: &str = "x-consul-index";
/// The header with the milliseconds since the server's last contact with the leader.
pub(super) const LAST_CONTACT: &str = "x-consul-lastcontact";

/// Consul's errors for a write that was rejected before it was proposed. Consul may add a prefix.
/// The last one means that there was no connection to the leader.
const DEFINITE_FAILURES: &[&str] = &[
    "No cluster leader",
    "No known Consul servers",
    "invalid session",
    "rpc error getting client: failed to get conn",
];
/// The prefix of the corresponding errors in Portolan.
const PORTOLAN_DEFINITE_FAILURE: &str = "not applied:";

/// A client of one agent's HTTP API and DNS server.
#[derive(Debug)]
pub struct ConsulClient {
    http: Connection,
    dns: SocketAddr,
}

impl ConsulClient {
    /// Creates a client of the agent at this address. Each action times out after `limit`.
    pub fn new(agent: IpAddr, limit: Duration) -> Self {
        Self {
            http: Connection::new(SocketAddr::from((agent, 8500)), limit),
            dns: SocketAddr::from((agent, 8600)),
        }
    }

    /// Sends one request. Any status other than 200 and `also_accepted` is an error.
    pub(super) async fn request(
        &mut self,
        method: Method,
        path: &str,
        body: Vec<u8>,
        also_accepted: StatusCode,
    ) -> Result<Response, ClientError> {
        let response = self.http.request(method, path, body).await?;
        if response.status == StatusCode::OK || response.status == also_accepted {
            return Ok(response);
        }
        Err(classify_error(&response))
    }

    /// Sends a `GET` request and expects status 200.
    pub(super) async fn get(&mut self, path: &str) -> Result<Response, ClientError> {
        self.request(Method::GET, path, Vec::new(), StatusCode::OK).await
    }

    /// Sends a `PUT` request with a JSON body and expects status 200.
    pub(super) async fn put(&mut self, path: &str, body: &Value) -> Result<Response, ClientError> {
        self.request(Method::PUT, path, body.to_string().into_bytes(), StatusCode::OK).await
    }

    async fn perform(&mut self, action: &Action) -> Result<Answer, ClientError> {
        match action {
            Action::Write(_) | Action::Transaction { .. } => self.write(action).await,
            Action::Read { key, level } => self.read(key, *level).await,
            Action::Scan { prefix, level } => self.scan(prefix, *level).await,
            Action::Watch { key, after } => self.watch(key, *after).await,
            Action::Append { key, element } => self.append(key, *element).await,
            Action::List { key, level } => self.list(key, *level).await,
            Action::Lists { steps } => self.lists(steps).await,
            Action::CreateSession { ttl } => self.create_session(*ttl).await,
            Action::Renew { session } => self.renew_session(session).await,
            Action::DestroySession { session } => self.destroy_session(session).await,
            Action::SessionInfo { session } => self.session_info(session).await,
            Action::Acquire { key, session } => self.acquire(key, session).await,
            Action::Release { key, session } => self.release(key, session).await,
            Action::Register { service, instance } => self.register(service, instance).await,
            Action::Deregister { node, id, .. } => self.deregister(node, id).await,
            Action::Lookup { service, level } => self.lookup(service, *level).await,
            Action::Resolve { service } => dns::resolve(self.dns, service, self.http.limit())
                .await
                .map_err(ClientError::Failed),
            Action::Members { level } => self.members(*level).await,
            Action::Use { .. }
            | Action::UseUnfenced { .. }
            | Action::Events { .. }
            | Action::Compact { .. } => Err(unsupported(action)),
        }
    }
}

impl Client for ConsulClient {
    fn act<'a>(&'a mut self, action: &'a Action) -> OutcomeFuture<'a> {
        Box::pin(async move { outcome(action, self.perform(action).await) })
    }
}

/// Classifies an error response. A 4xx status means that the request was rejected without effect.
fn classify_error(response: &Response) -> ClientError {
    let summary = response.summary();
    let text = summary.split_once(": ").map_or("", |(_, text)| text);
    let is_definite = response.status.is_client_error()
        || text.starts_with(PORTOLAN_DEFINITE_FAILURE)
        || DEFINITE_FAILURES.iter().any(|pattern| text.contains(pattern));
    if is_definite { ClientError::Failed(summary) } else { ClientError::Unknown(summary) }
}

/// Returns the query parameter that selects a consistency level.
pub(super) fn level_parameter(level: Level) -> &'static str {
    match level {
        Level::Default => "",
        Level::Strong => "consistent",
        Level::Stale => "stale",
    }
}

/// Returns the error for a malformed response. The request may still have taken effect.
pub(super) fn malformed(problem: impl std::fmt::Display, response: &Response) -> ClientError {
    ClientError::Unknown(format!("{problem}, in {}", response.summary()))
}

/// Parses the body of a response as JSON.
pub(super) fn parse_json(response: &Response) -> Result<Value, ClientError> {
    response.json().map_err(|reason| malformed(reason, response))
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use hyper::HeaderMap;

    fn is_definite_failure(status: u16, text: &str) -> bool {
        let response = Response {
            status: StatusCode::from_u16(status).unwrap(),
            headers: HeaderMap::new(),
            body: Bytes::copy_from_slice(text.as_bytes()),
        };
        matches!(classify_error(&response), ClientError::Failed(_))
    }

    #[test]
    fn only_known_errors_are_definite_failures() {
        assert!(is_definite_failure(500, "No cluster leader"));
        assert!(is_definite_failure(500, "rpc error making call: No cluster leader"));
        assert!(is_definite_failure(500, "not applied: queue full"));
        assert!(is_definite_failure(429, "not applied: too many writes"));
        assert!(is_definite_failure(400, "nonsense"));
        let refused = "rpc error getting client: failed to get conn: dial tcp: connection refused";
        assert!(is_definite_failure(500, refused));
        assert!(!is_definite_failure(500, "outcome unknown: not applied: perhaps"));
        assert!(!is_definite_failure(500, "leadership lost while committing log"));
        assert!(!is_definite_failure(503, ""));
    }
}

//! The client for etcd's JSON gateway. It maps actions to requests and responses to answers.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hyper::{Method, StatusCode};
use serde_json::Value;

use crate::history::{Action, Answer};

use super::client::{Client, ClientError, OutcomeFuture, outcome, unsupported};
use super::http::{Connection, Handler, Response};

/// etcd's errors for a request that it did not propose.
const DEFINITE_FAILURES: &[&str] =
    &["etcdserver: too many requests", "etcdserver: requested lease not found"];

/// A client of one etcd member.
#[derive(Debug)]
pub struct EtcdClient {
    pub(super) http: Connection,
}

impl EtcdClient {
    /// Creates a client of the member at this address. Each action times out after `limit`.
    pub fn new(member: IpAddr, limit: Duration) -> Self {
        Self { http: Connection::new(SocketAddr::from((member, 2379)), limit) }
    }

    /// Creates a client of a gateway in this process.
    pub fn in_process(gateway: Box<dyn Handler>, limit: Duration) -> Self {
        Self { http: Connection::in_process(gateway, limit) }
    }

    /// Sends one request and parses the JSON response.
    pub(super) async fn request(&mut self, path: &str, body: &Value) -> Result<Value, ClientError> {
        let body = body.to_string().into_bytes();
        let response = self.http.request(Method::POST, path, body).await?;
        if response.status != StatusCode::OK {
            return Err(classify_error(&response));
        }
        let malformed =
            |reason| ClientError::Unknown(format!("{reason}, in {}", response.summary()));
        let json = response.json().map_err(malformed)?;
        if json.get("error").is_some() {
            return Err(classify_error(&response));
        }
        Ok(json)
    }

    async fn perform(&mut self, action: &Action) -> Result<Answer, ClientError> {
        match action {
            Action::Write(_) | Action::Transaction { .. } => self.write(action).await,
            Action::Read { key, level } => self.read(key, *level).await,
            Action::Scan { prefix, level } => self.scan(prefix, *level).await,
            Action::Watch { key, after } => self.watch(key, *after).await,
            Action::Events { prefix, after } => self.events(prefix, *after).await,
            Action::Compact { revision } => self.compact(*revision).await,
            Action::Append { key, element } => self.append(key, *element).await,
            Action::List { key, level } => self.list(key, *level).await,
            Action::Lists { steps } => self.lists(steps).await,
            Action::CreateSession { ttl } => self.grant(*ttl).await,
            Action::Renew { session } => self.keep_alive(session).await,
            Action::DestroySession { session } => self.revoke(session).await,
            Action::SessionInfo { session } => self.time_to_live(session).await,
            Action::Acquire { key, session } => self.acquire(key, session).await,
            Action::Release { key, session } => self.release(key, session).await,
            Action::Use { .. }
            | Action::UseUnfenced { .. }
            | Action::Register { .. }
            | Action::Deregister { .. }
            | Action::Lookup { .. }
            | Action::Resolve { .. }
            | Action::Members { .. } => Err(unsupported(action)),
        }
    }
}

impl Client for EtcdClient {
    fn act<'a>(&'a mut self, action: &'a Action) -> OutcomeFuture<'a> {
        Box::pin(async move { outcome(action, self.perform(action).await) })
    }
}

/// Classifies an error response. Only bad requests and the known rejections are definite failures.
fn classify_error(response: &Response) -> ClientError {
    let summary = response.summary();
    let is_definite = response.status == StatusCode::BAD_REQUEST
        || DEFINITE_FAILURES.iter().any(|pattern| summary.contains(pattern));
    if is_definite { ClientError::Failed(summary) } else { ClientError::Unknown(summary) }
}

/// Parses a number. The gateway encodes 64-bit numbers as strings.
pub(super) fn number(json: &Value) -> Option<u64> {
    json.as_str().map_or_else(|| json.as_u64(), |text| text.parse().ok())
}

/// Returns the store's revision from a response header.
pub(super) fn store_revision(answer: &Value) -> Option<u64> {
    number(&answer["header"]["revision"])
}

/// Encodes bytes as base64, as the gateway expects.
pub(super) fn encode(text: impl AsRef<[u8]>) -> String {
    STANDARD.encode(text)
}

/// Decodes a base64 field into text.
pub(super) fn decode(json: &Value) -> Option<String> {
    let bytes = STANDARD.decode(json.as_str().unwrap_or_default()).ok()?;
    Some(String::from_utf8_lossy(&bytes).into_owned())
}

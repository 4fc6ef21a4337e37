//! Failed requests: the status and the text for each reason. Clients compare the status and the
//! text, so both are the same as in Consul, byte for byte.
//!
//! Errors of other modules become a [`Failure`] here, so that no handler has to choose a status for
//! them.

use std::borrow::Cow;
use std::error::Error;
use std::io;

use agent::AgentError;
use axum::http::StatusCode;
use base::go_format::quoted;
use base::model::{RecordKey, Refusal, SessionId, Unavailable};

/// The answer to a failed request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Failure {
    /// The status code.
    pub status: StatusCode,
    /// The body, in plain text without a line break at its end. If the text is empty, the answer
    /// has no body.
    pub text: Cow<'static, str>,
    /// Whether the headers of a read are sent too, as Consul does for the catalog and for health.
    pub with_index: bool,
    /// What the client should do next.
    pub advice: Advice,
}

/// What a client should do after a failure. The advice is sent as a header.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Advice {
    /// There is no advice.
    #[default]
    None,
    /// Open a new connection. The current connection is closed, because the body was not read to
    /// its end.
    Close,
    /// Find out whether the write has happened. Only the text says so.
    CheckOutcome,
    /// Try again after this many seconds.
    RetryAfter(u32),
    /// Send the request to the admin socket of a server.
    UseAdminSocket,
}

impl Failure {
    /// The client stopped sending in the middle of the body.
    pub(super) fn stalled() -> Self {
        let silence = base::limits::BODY_PAUSE_MAX;
        Self::new(StatusCode::REQUEST_TIMEOUT, format!("no more of the body within {silence:?}"))
    }

    /// The body arrives more slowly than `pace`, in bytes per second.
    pub(super) fn too_slow(pace: u64) -> Self {
        let text = format!("the body arrives at less than {pace} bytes a second");
        Self::new(StatusCode::REQUEST_TIMEOUT, text)
    }

    /// Creates a failure without index headers and without advice.
    pub(super) fn new(status: StatusCode, text: impl Into<Cow<'static, str>>) -> Self {
        Self { status, text: text.into(), with_index: false, advice: Advice::None }
    }

    /// Only a caller of a server's admin socket may do this.
    pub(super) fn needs_admin_socket(text: &'static str) -> Self {
        Self { advice: Advice::UseAdminSocket, ..Self::new(StatusCode::FORBIDDEN, text) }
    }

    /// The request is invalid.
    pub(super) fn bad(text: impl Into<Cow<'static, str>>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, text)
    }

    /// A failure with status 500. Consul uses this status for many invalid requests too.
    pub(super) fn internal(text: impl Into<Cow<'static, str>>) -> Self {
        Self::new(StatusCode::INTERNAL_SERVER_ERROR, text)
    }

    /// The body cannot be decoded.
    pub(super) fn decode(text: impl std::fmt::Display) -> Self {
        Self::bad(format!("Request decode failed: {text}"))
    }

    /// The request names an unknown datacenter.
    pub(super) fn no_path() -> Self {
        Self::internal("No path to datacenter")
    }

    /// The body cannot be read to its end. The texts are those of Go.
    pub(super) fn unread(error: &(dyn Error + 'static)) -> Self {
        let (mut framed, mut next) = (false, Some(error));
        while let Some(error) = next {
            let of_reading = error.downcast_ref::<io::Error>();
            framed |= of_reading.is_some_and(|it| it.kind() == io::ErrorKind::InvalidInput);
            next = error.source();
        }
        Self::internal(if framed { "invalid byte in chunk length" } else { "unexpected EOF" })
    }

    /// Turns a failure to read a body into a failure to decode it. Consul decodes a body while
    /// reading it, so both failures have the same answer.
    pub(super) fn or_decode_failure(self, decode: impl Fn(&str) -> Self) -> Self {
        if self.status == StatusCode::INTERNAL_SERVER_ERROR { decode(&self.text) } else { self }
    }

    /// The body is longer than `max`. The text names the setting that raises this limit. It also
    /// names the length of the body if the request has the header `Content-Length`.
    pub(super) fn too_large(bytes: Option<u64>, max: usize, setting: &str) -> Self {
        let said = bytes.map_or_default(|bytes| format!("({bytes} bytes)"));
        let text = format!(
            "Request body{said} too large, max size: {max} bytes. \
             See https://www.consul.io/docs/agent/options.html#{setting}."
        );
        let failure = Self::new(StatusCode::PAYLOAD_TOO_LARGE, text);
        Self { advice: Advice::Close, ..failure }
    }

    /// Adds the headers of a read.
    pub(super) fn indexed(mut self) -> Self {
        self.with_index = true;
        self
    }
}

/// The text of the failure says whether a retry is safe.
impl From<Unavailable> for Failure {
    fn from(unavailable: Unavailable) -> Self {
        let text = unavailable.to_string();
        match unavailable {
            Unavailable::NoLeader => Self::internal("No cluster leader"),
            Unavailable::NoServers => Self::internal("No known Consul servers"),
            Unavailable::NoPath => Self::no_path(),
            // Consul's clients know this text, which has no prefix there.
            Unavailable::NotApplied(why) if datacenters::is_unreachable(&why) => {
                Self::internal(why)
            }
            Unavailable::NotApplied(_) => Self::internal(text),
            Unavailable::Unknown(_) => {
                Self { advice: Advice::CheckOutcome, ..Self::internal(text) }
            }
            Unavailable::Denied(_) => Self::new(StatusCode::FORBIDDEN, text),
            Unavailable::TooMany(_) => Self {
                advice: Advice::RetryAfter(1),
                ..Self::new(StatusCode::TOO_MANY_REQUESTS, text)
            },
        }
    }
}

/// Consul answers a refusal outside a transaction with 500.
impl From<Refusal> for Failure {
    fn from(refusal: Refusal) -> Self {
        Self::internal(refusal_text(&refusal))
    }
}

/// Errors of the local agent, in Consul's words.
impl From<AgentError> for Failure {
    fn from(error: AgentError) -> Self {
        let text = error.to_string();
        match error {
            AgentError::UnknownService(id) => Self::new(
                StatusCode::NOT_FOUND,
                format!(
                    "Unknown service ID {}. Ensure that the service ID is passed, \
                     not the service name.",
                    quoted(&id)
                ),
            ),
            AgentError::UnknownCheck(id) => Self::new(
                StatusCode::NOT_FOUND,
                format!(
                    "Unknown check ID {}. Ensure that the check ID is passed, \
                     not the check name.",
                    quoted(&id)
                ),
            ),
            AgentError::NoTtl(id) => {
                Self::internal(format!("CheckID {} does not have associated TTL", quoted(&id)))
            }
            AgentError::TooMany(_) => Self::new(StatusCode::TOO_MANY_REQUESTS, text),
            AgentError::ScriptsOff(_) | AgentError::Disk(_) => Self::internal(text),
        }
    }
}

/// Consul's text for each refusal.
pub(super) fn refusal_text(refusal: &Refusal) -> String {
    match refusal {
        Refusal::NoSuchSession(id) => format!("invalid session {}", quoted(&id.to_string())),
        Refusal::SessionNodeMissing(_) | Refusal::NodeUnregistered(_) => {
            "Missing node registration".to_owned()
        }
        Refusal::SessionCheckMissing(check) => format!("Missing check '{check}' registration"),
        Refusal::SessionCheckCritical(check) => format!("Check '{check}' is in critical state"),
        Refusal::NodeNameMissing => "Must provide node".to_owned(),
        Refusal::NodeAddressMissing => {
            "Must provide address if SkipNodeUpdate is not set".to_owned()
        }
        Refusal::NodeNameReserved { .. } => format!("failed inserting node: {}", txn_text(refusal)),
        Refusal::CheckServiceMissing { service: _, node } => {
            format!("failed inserting check: Missing service registration on node {}", quoted(node))
        }
        Refusal::NodeMissing(node) => format!("node {} doesn't exist", quoted(node)),
        Refusal::KeyMissing(key) => format!("key {} doesn't exist", quoted(key)),
        Refusal::IndexGuardMissing(key) => guard_text("index", key),
        Refusal::SessionGuardMissing(key) => guard_text("session", key),
        Refusal::KeyExists(key) => format!("key {} exists", quoted(key)),
        Refusal::SetStale(key) => format!("failed to set key {}, index is stale", quoted(key)),
        Refusal::DeleteStale(key) => {
            format!("failed to delete key {}, index is stale", quoted(key))
        }
        Refusal::LockHeld(key) => {
            format!("failed to lock key {}, lock is already held", quoted(key))
        }
        Refusal::LockDelay(key) => {
            format!("failed to lock key {} due to lock delay", quoted(key))
        }
        Refusal::LockNotHeld(key) => lock_not_held(key),
        Refusal::IndexDiffers { key, current, wanted } => format!(
            "failed index check for key {}, current modify index {} != {}",
            quoted(key),
            current.0,
            wanted.0
        ),
        Refusal::SessionDiffers { key, current, wanted } => {
            let current = current.as_ref().map_or_default(SessionId::to_string);
            format!(
                "failed session check for key {}, current session {} != {}",
                quoted(key),
                quoted(&current),
                quoted(wanted)
            )
        }
        Refusal::RecordMissing(key) => format!("{} doesn't exist", record_text(key)),
        Refusal::RecordSetStale(key) => stale_text("set", key),
        Refusal::RecordDeleteStale(key) => stale_text("delete", key),
        Refusal::ServiceUnregistered { .. } => "Missing service registration".to_owned(),
        Refusal::InvalidOperation(text) => text.clone(),
        Refusal::UnknownCommand => "the command is of a newer version".to_owned(),
        Refusal::PreparedMissing(id) => {
            format!("Cannot modify non-existent prepared query: '{id}'")
        }
        Refusal::PreparedNameTaken(name) => {
            format!("name '{name}' aliases an existing query name")
        }
        Refusal::PreparedNameIsId(name) => format!("name '{name}' aliases an existing query ID"),
        Refusal::PreparedCatchAllTaken => {
            "a query template with an empty name already exists".to_owned()
        }
    }
}

/// Like [`refusal_text`], but for a refusal inside a transaction. In this case, Consul's text
/// doesn't name the command that failed.
pub(super) fn txn_text(refusal: &Refusal) -> String {
    match refusal {
        Refusal::NodeNameReserved { name, id, holder, holder_shown } => format!(
            "Error while renaming Node ID: {}: \
             Node name {name} is reserved by node {holder} with name {holder_shown}",
            quoted(id)
        ),
        other => refusal_text(other),
    }
}

/// Consul's text for an operation that checks the `guard` (`index` or `session`) of a key that does
/// not exist.
fn guard_text(guard: &str, key: &str) -> String {
    format!("failed to check {guard}, key {} doesn't exist", quoted(key))
}

/// Consul's text for a record that has changed since the client read it.
fn stale_text(verb: &str, key: &RecordKey) -> String {
    format!("failed to {verb} {}, index is stale", record_text(key))
}

/// How Consul names a record of a transaction.
fn record_text(key: &RecordKey) -> String {
    match key {
        RecordKey::Node(name) => format!("node {}", quoted(name)),
        RecordKey::Service { node, id } => {
            format!("service {} on node {}", quoted(id), quoted(node))
        }
        RecordKey::Check { node, id } => format!("check {} on node {}", quoted(id), quoted(node)),
    }
}

/// Consul's text for an unlock by a session that does not hold the lock.
pub(super) fn lock_not_held(key: &str) -> String {
    format!("failed to unlock key {}, lock isn't held, or is held by another session", quoted(key))
}

#[cfg(test)]
mod tests {
    use base::model::Index;
    use uuid::Uuid;

    use super::*;

    #[test]
    fn unavailable_texts_say_whether_a_retry_is_safe() {
        for (outcome, status, text) in [
            (Unavailable::NoLeader, 500, "No cluster leader"),
            (Unavailable::NoServers, 500, "No known Consul servers"),
            (Unavailable::NotApplied("queue full".into()), 500, "not applied: queue full"),
            (Unavailable::Unknown("timeout".into()), 500, "outcome unknown: timeout"),
            (Unavailable::TooMany("writes".into()), 429, "not applied: too many writes"),
        ] {
            let failure = Failure::from(outcome);
            assert_eq!((failure.status.as_u16(), failure.text.as_ref()), (status, text));
        }
        let busy = Failure::from(Unavailable::TooMany("reads".into()));
        assert_eq!(busy.advice, Advice::RetryAfter(1));
    }

    #[test]
    fn refusals_have_the_texts_of_consul() {
        let id = SessionId(Uuid::from_u128(0x1111_1111_1111_1111_1111_1111_1111_1111));
        for (refusal, want) in [
            (
                Refusal::NoSuchSession(id),
                "invalid session \"11111111-1111-1111-1111-111111111111\"",
            ),
            (
                Refusal::IndexDiffers { key: "k".into(), current: Index(39), wanted: Index(1) },
                "failed index check for key \"k\", current modify index 39 != 1",
            ),
            (
                Refusal::SessionDiffers { key: "k".into(), current: None, wanted: id.to_string() },
                "failed session check for key \"k\", current session \"\" != \
                 \"11111111-1111-1111-1111-111111111111\"",
            ),
            (
                Refusal::CheckServiceMissing { service: "s".into(), node: "n2".into() },
                "failed inserting check: Missing service registration on node \"n2\"",
            ),
            (Refusal::SessionCheckMissing("x".into()), "Missing check 'x' registration"),
            (Refusal::LockHeld("k".into()), "failed to lock key \"k\", lock is already held"),
            (
                Refusal::LockNotHeld("k".into()),
                "failed to unlock key \"k\", lock isn't held, or is held by another session",
            ),
        ] {
            assert_eq!(refusal_text(&refusal), want);
        }
    }

    #[test]
    fn agent_errors_have_the_texts_of_consul() {
        let failure = Failure::from(AgentError::NoTtl("x".into()));
        assert_eq!(failure.status, StatusCode::INTERNAL_SERVER_ERROR);
        assert_eq!(failure.text, "CheckID \"x\" does not have associated TTL");
        assert_eq!(Failure::from(AgentError::UnknownService("x".into())).status.as_u16(), 404);
    }

    #[test]
    fn a_body_that_is_too_large_names_the_setting_and_closes_the_connection() {
        let failure = Failure::too_large(Some(524_289), 524_288, "kv_max_value_size");
        assert_eq!(failure.advice, Advice::Close);
        assert_eq!(
            failure.text,
            "Request body(524289 bytes) too large, max size: 524288 bytes. See \
             https://www.consul.io/docs/agent/options.html#kv_max_value_size."
        );
    }
}

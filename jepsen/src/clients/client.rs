//! The client interface, and the conversion of errors into outcomes.

use std::future::Future;
use std::pin::Pin;

use crate::history::{Action, Answer, Outcome, Write};

use super::http::HttpError;

/// The future of an action's outcome.
pub type OutcomeFuture<'a> = Pin<Box<dyn Future<Output = Outcome> + Send + 'a>>;

/// A client of one node. It performs one action at a time on one connection.
pub trait Client: Send {
    /// Performs an action and returns its outcome within the client's timeout.
    fn act<'a>(&'a mut self, action: &'a Action) -> OutcomeFuture<'a>;
}

/// The reason why an action, or one step of it, has no answer.
pub(crate) enum ClientError {
    /// The action definitely did not take effect.
    Failed(String),
    /// The action may have taken effect.
    Unknown(String),
}

impl From<HttpError> for ClientError {
    fn from(failure: HttpError) -> Self {
        match failure {
            HttpError::NotSent(reason) => Self::Failed(reason),
            HttpError::NoResponse(reason) => Self::Unknown(reason),
        }
    }
}

/// Converts an action's result into an outcome. A read-only action is never unknown.
pub(crate) fn outcome(action: &Action, result: Result<Answer, ClientError>) -> Outcome {
    match result {
        Ok(answer) => Outcome::Ok(answer),
        Err(ClientError::Failed(reason)) => Outcome::Failed { reason },
        Err(ClientError::Unknown(reason)) if action.is_read_only() => Outcome::Failed { reason },
        Err(ClientError::Unknown(reason)) => Outcome::Unknown { reason },
    }
}

/// Marks an error as a definite failure, because it happened before anything was written.
pub(crate) fn failed_before_write(error: ClientError) -> ClientError {
    match error {
        ClientError::Failed(reason) | ClientError::Unknown(reason) => ClientError::Failed(reason),
    }
}

/// Returns the error for an action that the system doesn't support.
pub(crate) fn unsupported(action: &Action) -> ClientError {
    ClientError::Failed(format!("this API does not support {action:?}"))
}

/// Formats a list as a stored value: decimal numbers separated by spaces.
pub(crate) fn format_list(elements: &[u64]) -> String {
    elements.iter().map(u64::to_string).collect::<Vec<_>>().join(" ")
}

/// Parses a stored value as a list.
pub(crate) fn parse_list(text: &str) -> Vec<u64> {
    text.split_whitespace().map(parse_number).collect()
}

/// Parses a stored value as a number. A value that no client can have written becomes
/// [`PHANTOM_VALUE`].
pub(crate) fn parse_number(text: &str) -> u64 {
    text.parse().unwrap_or(PHANTOM_VALUE)
}

/// A value that no workload writes, so the checkers report it as a phantom.
pub const PHANTOM_VALUE: u64 = u64::MAX;

/// Returns the writes of a write action or a transaction.
pub(crate) fn writes_of(action: &Action) -> Option<&[Write]> {
    match action {
        Action::Write(write) => Some(std::slice::from_ref(write)),
        Action::Transaction { writes } => Some(writes),
        _ => None,
    }
}

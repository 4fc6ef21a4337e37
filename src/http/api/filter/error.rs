//! The error of an invalid filter expression.

use crate::error::Failure;

/// Why an expression is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("at byte {at}: {what}")]
pub(crate) struct FilterError {
    /// The position in the expression, in bytes from 0.
    pub(super) at: usize,
    /// What is wrong at this position. If Consul has the same error, this is Consul's text.
    pub(super) what: String,
}

impl FilterError {
    /// An error at this position.
    pub(super) fn new(at: usize, what: impl Into<String>) -> Self {
        Self { at, what: what.into() }
    }
}

/// As in Consul, the status is 500 and the text has this prefix.
impl From<FilterError> for Failure {
    fn from(error: FilterError) -> Self {
        Self::internal(format!("Failed to create boolean expression evaluator: {error}"))
    }
}

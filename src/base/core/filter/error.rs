//! The error of an invalid filter expression.

/// Why an expression is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("at byte {at}: {what}")]
pub struct FilterError {
    /// The position in the expression, in bytes from 0.
    pub at: usize,
    /// What is wrong at this position. If Consul has the same error, this is Consul's text.
    pub what: String,
}

impl FilterError {
    /// An error at this position.
    pub fn new(at: usize, what: impl Into<String>) -> Self {
        Self { at, what: what.into() }
    }
}

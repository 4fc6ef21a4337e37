//! Errors of the lab itself, as opposed to errors of the system under test.

use std::fmt::Display;

/// A failure of the lab's own tools. It fails the run, but says nothing about the system under
/// test.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{context}: {reason}")]
pub struct LabError {
    context: String,
    reason: String,
}

impl LabError {
    /// Creates an error from the attempted action and the reason for its failure.
    pub fn new(context: impl Display, reason: impl Display) -> Self {
        Self { context: context.to_string(), reason: reason.to_string() }
    }
}

//! The error of an invalid filter expression.

pub(super) use base::filter::FilterError;

use crate::error::Failure;

/// As in Consul, the status is 500 and the text has this prefix.
impl From<FilterError> for Failure {
    fn from(error: FilterError) -> Self {
        Self::internal(format!("Failed to create boolean expression evaluator: {error}"))
    }
}

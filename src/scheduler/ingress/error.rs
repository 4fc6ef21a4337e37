//! Why a server has not carried out a command for the ingress.

use base::model::Unavailable;
use client::StoreError;

/// Why a command was not carried out.
#[derive(Debug, thiserror::Error)]
pub enum CommandError {
    /// There is no such zone, host or host name.
    #[error("{0}")]
    NotFound(String),
    /// The caller has to change something. The text says what.
    #[error("{0}")]
    Refused(String),
    /// The store did not answer.
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
}

impl From<StoreError> for CommandError {
    fn from(error: StoreError) -> Self {
        match error {
            StoreError::Unavailable(error) => error.into(),
            other => Self::Refused(other.to_string()),
        }
    }
}

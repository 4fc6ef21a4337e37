//! Why a server has not carried out a command.

use base::model::Unavailable;
use client::StoreError;
use fleet_commands::Refusal;
use fleet_types::confinement::Forbidden;
use ingress::CommandError;
use overlay::DirectoryError;

/// Why a command was not carried out.
#[derive(Debug, thiserror::Error)]
pub enum AdminError {
    /// There is no such project or host.
    #[error("{0}")]
    NotFound(String),
    /// The caller has to change something. The text says what.
    #[error("{0}")]
    Refused(String),
    /// The caller's token is for single projects, and this leads out of them.
    #[error("Permission denied: {0}")]
    Forbidden(#[from] Forbidden),
    /// The store did not answer.
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
}

impl From<DirectoryError> for AdminError {
    fn from(error: DirectoryError) -> Self {
        match error {
            DirectoryError::Refused(why) => Self::Refused(why),
            DirectoryError::Unavailable(error) => error.into(),
        }
    }
}

impl From<StoreError> for AdminError {
    fn from(error: StoreError) -> Self {
        CommandError::from(error).into()
    }
}

impl From<CommandError> for AdminError {
    fn from(error: CommandError) -> Self {
        match error {
            CommandError::NotFound(what) => Self::NotFound(what),
            CommandError::Refused(why) => Self::Refused(why),
            CommandError::Unavailable(error) => error.into(),
        }
    }
}

impl From<Refusal> for AdminError {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::NotFound(what) => Self::NotFound(what),
            Refusal::Invalid(why) => Self::Refused(why),
        }
    }
}

pub(super) fn refuse<T>(why: String) -> Result<T, AdminError> {
    Err(AdminError::Refused(why))
}

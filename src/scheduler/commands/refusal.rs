//! Why the state allows no command.

/// Why a command can't be applied to the records.
#[derive(Debug, thiserror::Error)]
pub enum Refusal {
    /// There is no such project, volume or transfer.
    #[error("{0}")]
    NotFound(String),
    /// The caller has to change something. The text says what.
    #[error("{0}")]
    Invalid(String),
}

/// Refuses a command that the caller has to change.
///
/// # Errors
///
/// Always: [`Refusal::Invalid`] with this sentence.
pub fn refuse<T>(why: String) -> Result<T, Refusal> {
    Err(Refusal::Invalid(why))
}

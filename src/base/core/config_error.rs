//! The error of a configuration. The crates whose options have rules of their own return it too.

/// Why a configuration can't be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct ConfigError {
    /// One line that names the key and the source.
    pub message: String,
    /// The kind of mistake, if there is advice for it.
    pub mistake: Option<Mistake>,
}

/// A frequent mistake in a configuration.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Mistake {
    /// A file has a key that does not exist.
    UnknownKey,
    /// The command line has a flag that does not exist.
    UnknownFlag,
    /// `service` has a list.
    SeveralServices,
    /// `check` has a list.
    SeveralChecks,
    /// `encrypt` is not a key in base64.
    InvalidKey,
    /// No file sets `data_dir`.
    NoDataDir,
    /// A file or a folder can't be opened.
    MissingFile,
}

impl ConfigError {
    /// Makes one line of `message`.
    pub fn new(message: impl Into<String>) -> Self {
        let message: String = message.into();
        Self { message: message.split_whitespace().collect::<Vec<_>>().join(" "), mistake: None }
    }

    /// Names the kind of mistake.
    #[must_use]
    pub fn of(self, mistake: impl Into<Option<Mistake>>) -> Self {
        Self { mistake: mistake.into(), ..self }
    }
}

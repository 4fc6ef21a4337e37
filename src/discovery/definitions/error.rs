//! Why a definition is rejected.

use base::go_format::GoError;

/// Why a definition is rejected. The text is one line; if Consul has the same rule, it is Consul's.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DefinitionError {
    /// The definition can't be decoded. The API puts the prefix "Request decode failed" before this
    /// text.
    #[error("{0}")]
    Decode(GoError),
    /// The definition breaks a rule.
    #[error("{0}")]
    Invalid(String),
}

impl DefinitionError {
    /// The text without a prefix, for configuration files, transactions and snapshots.
    pub fn into_text(self) -> String {
        self.to_string()
    }
}

impl From<GoError> for DefinitionError {
    fn from(error: GoError) -> Self {
        Self::Decode(error)
    }
}

/// Creates the error for a definition that breaks a rule.
pub(super) fn invalid(text: impl Into<String>) -> DefinitionError {
    DefinitionError::Invalid(text.into())
}

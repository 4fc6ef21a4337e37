//! The error of the store: this machine's disk fails, or the data on it is damaged.

/// This machine's disk fails, or the data on it is damaged. The server must stop and answer no more
/// requests.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Fault(String);

impl Fault {
    /// A fault with a text that names the action, the file or row, and the reason.
    pub(crate) fn new(text: impl Into<String>) -> Self {
        Self(text.into())
    }

    /// A fault in the work on a file or folder. `what` is the verb, such as "read".
    pub(crate) fn at(what: &str, path: &std::path::Path, why: impl std::fmt::Display) -> Self {
        Self(format!("cannot {what} {}: {why}", path.display()))
    }
}

//! Why work on backups has failed.

use std::{fmt, io};

use serde::{Deserialize, Serialize};

use crate::volumes::VolumeError;

/// The result of work on backups.
pub type Result<T = ()> = std::result::Result<T, BackupError>;

/// The kinds of failures that code tells apart. If restic reports several, the first one here is the cause of the others.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Fault {
    /// A disk or a bucket has no room.
    Full,
    /// The target doesn't answer, or refuses the credentials.
    Unreachable,
    /// There is no such repository.
    Missing,
    /// The repository to create is there already.
    Exists,
    /// Another process has locked it.
    Locked,
    /// The password doesn't open it.
    WrongPassword,
    /// Files of the repository are changed or gone.
    Damaged,
    /// A snapshot was made, but lacks files that could not be read.
    Incomplete,
    /// Anything else.
    #[default]
    #[serde(other)]
    Other,
}

/// A failure, with a sentence for the user. It travels between hosts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{}", text.replace(char::is_control, " "))]
pub struct BackupError {
    /// Its kind.
    pub fault: Fault,
    /// The sentence.
    pub text: String,
}

/// A failure that only the user can tell apart from others.
pub fn failure(why: impl fmt::Display) -> BackupError {
    Fault::Other.because(why)
}

impl Fault {
    /// A failure of this kind.
    pub fn because(self, why: impl fmt::Display) -> BackupError {
        BackupError { fault: self, text: why.to_string() }
    }
}

impl BackupError {
    /// Puts words and a colon before the sentence.
    #[must_use]
    pub fn context(self, words: impl fmt::Display) -> Self {
        self.fault.because(format!("{words}: {self}"))
    }
}

impl From<VolumeError> for BackupError {
    fn from(error: VolumeError) -> Self {
        failure(error)
    }
}

impl From<io::Error> for BackupError {
    fn from(error: io::Error) -> Self {
        failure(error)
    }
}

impl From<serde_json::Error> for BackupError {
    fn from(error: serde_json::Error) -> Self {
        failure(error)
    }
}

impl From<bollard::errors::Error> for BackupError {
    fn from(error: bollard::errors::Error) -> Self {
        VolumeError::from(error).into()
    }
}

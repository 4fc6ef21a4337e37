//! Tells a damaged file from a machine that fails.
//!
//! Damage is healed by replacing the file. That would be the wrong reaction to a full disk, a missing permission
//! or a file of a later version, so those are a [`Fault`].

use std::fmt::Display;
use std::io::{self, ErrorKind};
use std::path::Path;

use rustix::io::Errno;
use serde::{Deserialize, Serialize};

use crate::error::Fault;

/// A file that doesn't have what was written to it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{file}: {what}")]
pub struct Damage {
    /// The path of the file or folder.
    pub file: String,
    /// What is wrong with it.
    pub what: String,
}

impl Damage {
    /// Damage in the file at `path`.
    pub fn at(path: &Path, what: impl Display) -> Damage {
        Damage { file: path.display().to_string(), what: what.to_string() }
    }
}

/// Why stored data can't be read.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ReadError {
    /// The data is lost.
    #[error(transparent)]
    Damaged(#[from] Damage),
    /// The data may be whole.
    #[error(transparent)]
    Fault(#[from] Fault),
}

impl ReadError {
    pub(crate) fn damaged(path: &Path, what: impl Display) -> ReadError {
        Damage::at(path, what).into()
    }

    /// Classifies the error of reading a file that must exist.
    pub fn of_io(path: &Path, error: &io::Error) -> ReadError {
        use ErrorKind::{InvalidData, NotFound, UnexpectedEof};
        // With the last two, file systems report their own wrong checksums.
        let is_unreadable =
            matches!(Errno::from_io_error(error), Some(Errno::IO | Errno::BADMSG | Errno::UCLEAN));
        match error.kind() {
            NotFound => ReadError::damaged(path, "it is missing"),
            UnexpectedEof => ReadError::damaged(path, "it is cut short"),
            InvalidData => ReadError::damaged(path, error),
            _ if is_unreadable => ReadError::damaged(path, error),
            _ => Fault::at(path, error).into(),
        }
    }

    /// Returns the damage.
    ///
    /// # Errors
    ///
    /// The fault, if this is one.
    pub fn into_damage(self) -> Result<Damage, Fault> {
        match self {
            ReadError::Damaged(damage) => Ok(damage),
            ReadError::Fault(fault) => Err(fault),
        }
    }
}

impl From<ReadError> for Fault {
    fn from(error: ReadError) -> Fault {
        Fault(error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_lost_data_counts_as_damage() {
        let is_damage =
            |errno: Errno| ReadError::of_io(Path::new("a"), &errno.into()).into_damage().is_ok();
        assert!([Errno::NOENT, Errno::IO, Errno::BADMSG].into_iter().all(is_damage));
        assert!(
            ![Errno::ACCESS, Errno::NOSPC, Errno::MFILE, Errno::ROFS].into_iter().any(is_damage)
        );
    }
}

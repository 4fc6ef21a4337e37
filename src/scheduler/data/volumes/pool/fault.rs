//! The error of all work in the pool.

use std::io::{self, ErrorKind};
use std::path::Path;

use engines::standby::StorageError;
use engines::volumes::VolumeError;

/// A [`StorageError`] into which `?` can convert the errors of files and of the Engine.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub(super) struct Fault(pub StorageError);

pub(super) type Result<T = ()> = std::result::Result<T, Fault>;

impl Fault {
    pub(super) fn failed(why: impl Into<String>) -> Self {
        Self(StorageError::Failed(why.into()))
    }

    pub(super) fn full(disk: &Path) -> Self {
        let disk = disk.display();
        Self(StorageError::Full(format!(
            "the disk with {disk} is too full for the standby's data; free some space on it"
        )))
    }

    /// Names the thing that has failed.
    pub(super) fn about(self, thing: impl std::fmt::Display) -> Self {
        match self.0 {
            StorageError::Failed(why) => Self::failed(format!("{thing}: {why}")),
            other => Self(other),
        }
    }
}

impl From<io::Error> for Fault {
    fn from(error: io::Error) -> Self {
        if error.kind() == ErrorKind::StorageFull {
            return Self(StorageError::Full(format!("{error}; free some space on the host")));
        }
        Self::failed(error.to_string())
    }
}

impl From<rustix::io::Errno> for Fault {
    fn from(error: rustix::io::Errno) -> Self {
        io::Error::from(error).into()
    }
}

impl From<VolumeError> for Fault {
    fn from(error: VolumeError) -> Self {
        Self::failed(error.to_string())
    }
}

impl From<bollard::errors::Error> for Fault {
    fn from(error: bollard::errors::Error) -> Self {
        VolumeError::from(error).into()
    }
}

//! Why a project can't be loaded.

use std::path::PathBuf;

use crate::Place;

/// Why a project can't be loaded. The user must act on each of these.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[expect(clippy::error_impl_error, reason = "callers write `compose::Error`")]
pub enum Error {
    /// No file was named, and the search found none.
    #[error(
        "there is no compose.yaml or docker-compose.yml in {} or above it; change to the \
         project's folder, or name the file with -f",
        folder.display()
    )]
    NoFile {
        /// The folder in which the search began.
        folder: PathBuf,
    },
    /// A file can't be read, or something in it is wrong.
    #[error("{place}: {message}")]
    Invalid {
        /// The file and the line.
        place: Place,
        /// What is wrong, and how to correct it.
        message: String,
    },
    /// The project's name can't be used.
    #[error(
        "{name:?} can't be a project's name; set one with -p that has only lowercase letters, \
         digits, \"-\" and \"_\", and begins with a letter or a digit"
    )]
    BadProjectName {
        /// The name as it was given.
        name: String,
    },
    /// The command line names a service that the project doesn't have.
    #[error("no such service: {name}; the project has: {}", known.join(", "))]
    NoSuchService {
        /// The name as it was given.
        name: String,
        /// The project's services.
        known: Vec<String>,
    },
}

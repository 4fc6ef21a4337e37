//! Reads the answers of an Engine.

use bollard::errors::Error;

/// Turns "not found" into `None`.
///
/// # Errors
///
/// All other errors of the Engine.
pub fn found<T>(result: Result<T, Error>) -> Result<Option<T>, Error> {
    match result {
        Err(Error::DockerResponseServerError { status_code: 404, .. }) => Ok(None),
        other => other.map(Some),
    }
}

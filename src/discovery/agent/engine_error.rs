//! Errors of the Docker Engine.

use bollard::errors::Error;

/// The text for an error of the Engine or of the connection to it: its innermost cause.
pub fn engine_error(error: &Error) -> String {
    if let Error::SocketNotFoundError(path) = error {
        return format!("dial unix {path}: connect: no such file or directory");
    }
    let mut deepest: &dyn std::error::Error = error;
    while let Some(source) = deepest.source() {
        deepest = source;
    }
    deepest.to_string()
}

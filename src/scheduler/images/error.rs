//! Why an image is not where it should be.

use bollard::errors::Error as EngineError;

/// Why an image could not be found, pulled, built or copied.
#[derive(Debug, thiserror::Error)]
pub enum ImageError {
    /// The text is no name of an image.
    #[error("{name:?} is no valid name of an image: {reason}")]
    BadName {
        /// The text.
        name: String,
        /// The rule that it breaks.
        reason: &'static str,
    },
    /// An Engine can't be reached, or has refused a request.
    #[error("{}", engine_message(.0))]
    Engine(#[from] EngineError),
    /// The image was built or loaded, so it can't be pulled.
    #[error("no registry has the image {0}")]
    NoRegistry(String),
    /// The Engine could not pull the image.
    #[error(
        "can't pull {name}: {}. Check the name; if the image is private, run `{login}`",
        engine_message(cause)
    )]
    Pull {
        /// The image.
        name: String,
        /// The command that stores credentials for its registry.
        login: String,
        /// The Engine's answer.
        cause: Box<EngineError>,
    },
}

/// Returns the Engine's own words if it has answered, and else what the client has seen.
pub(super) fn engine_message(error: &EngineError) -> String {
    match error {
        EngineError::DockerResponseServerError { message, .. }
        | EngineError::DockerStreamError { error: message } => printable(message.trim()),
        other => {
            let causes =
                std::iter::successors(Some(other as &dyn std::error::Error), |e| e.source());
            let cause = causes.last().map(ToString::to_string).unwrap_or_default();
            format!("the Docker Engine doesn't answer: {}", printable(&cause))
        }
    }
}

/// Replaces control characters, so that a registry or a build can't steer the user's terminal.
pub(super) fn printable(text: &str) -> String {
    text.chars().map(|sign| if sign.is_control() { ' ' } else { sign }).collect()
}

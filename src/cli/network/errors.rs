//! The errors of the `network` commands. Consul has no such commands, so no script expects its words.

use anyhow::{Error, anyhow};

use crate::cli::answer::StatusError;

/// Shows the agent's reason in an error without "Unexpected response code".
pub(in crate::cli) fn plain_error(error: Error) -> Error {
    if !error.chain().any(<dyn std::error::Error>::is::<StatusError>) {
        return error;
    }
    let parts = error.chain().map(|cause| match cause.downcast_ref::<StatusError>() {
        Some(StatusError { status, text }) if text.is_empty() => {
            format!("the agent answers with status {status}")
        }
        Some(StatusError { text, .. }) => text.clone(),
        None => cause.to_string(),
    });
    anyhow!(parts.collect::<Vec<_>>().join(": "))
}

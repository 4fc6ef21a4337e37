//! Prepares HTTP clients for servers outside of the cluster, and reads their answers.

use std::time::Duration;

pub use base::internet::client;
use base::time::wall_seconds;
use jiff::fmt::rfc2822::DateTimeParser;
use reqwest::Response;
use reqwest::header::{DATE, RETRY_AFTER};

/// The time of the server that has answered, in seconds since 1970.
pub fn clock(answer: &Response) -> Option<u64> {
    date(answer.headers().get(DATE)?.to_str().ok()?)
}

/// Reads `Retry-After`, which has seconds or a date on the server's clock. Source: RFC 9110, section 10.2.3.
pub fn retry_after(answer: &Response) -> Option<Duration> {
    let text = answer.headers().get(RETRY_AFTER)?.to_str().ok()?;
    if let Ok(seconds) = text.parse() {
        return Duration::try_from_secs_f64(seconds).ok();
    }
    let now = clock(answer).unwrap_or_else(wall_seconds);
    Some(Duration::from_secs(date(text)?.saturating_sub(now)))
}

/// The text of an error with its causes. That of an HTTP client only names the URL.
pub(crate) fn with_causes(error: &impl std::error::Error) -> String {
    let causes = std::iter::successors(error.source(), |cause| cause.source());
    causes.fold(error.to_string(), |text, cause| format!("{text}: {cause}"))
}

/// Reads a body of at most `limit` bytes.
pub(crate) async fn body(mut answer: Response, limit: usize) -> std::io::Result<Vec<u8>> {
    let mut body = Vec::new();
    while let Some(chunk) = answer.chunk().await.map_err(std::io::Error::other)? {
        body.extend_from_slice(&chunk);
        if body.len() > limit {
            return Err(std::io::Error::other("the answer is too long"));
        }
    }
    Ok(body)
}

fn date(text: &str) -> Option<u64> {
    DateTimeParser::new().parse_timestamp(text).ok()?.as_second().try_into().ok()
}

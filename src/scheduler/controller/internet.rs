//! Prepares HTTP clients for servers outside of the cluster, and reads the times in their answers.

use std::time::Duration;

pub(crate) use base::internet::client;
use base::time::wall_seconds;
use jiff::fmt::rfc2822::DateTimeParser;
use reqwest::Response;
use reqwest::header::{DATE, RETRY_AFTER};

/// The time of the server that has answered, in seconds since 1970.
pub(crate) fn clock(answer: &Response) -> Option<u64> {
    date(answer.headers().get(DATE)?.to_str().ok()?)
}

/// Reads `Retry-After`, which has seconds or a date on the server's clock. Source: RFC 9110, section 10.2.3.
pub(crate) fn retry_after(answer: &Response) -> Option<Duration> {
    let text = answer.headers().get(RETRY_AFTER)?.to_str().ok()?;
    if let Ok(seconds) = text.parse() {
        return Duration::try_from_secs_f64(seconds).ok();
    }
    let now = clock(answer).unwrap_or_else(wall_seconds);
    Some(Duration::from_secs(date(text)?.saturating_sub(now)))
}

fn date(text: &str) -> Option<u64> {
    DateTimeParser::new().parse_timestamp(text).ok()?.as_second().try_into().ok()
}

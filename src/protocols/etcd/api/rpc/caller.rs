//! What the headers of a request say about its caller.

use std::sync::Arc;
use std::time::Duration;

use hyper::HeaderMap;
use tonic::Status;

/// The client of a call. It has no `Debug`, because the token is a secret.
#[derive(Clone, Default)]
pub(crate) struct Caller {
    pub(crate) token: Option<String>,
    /// The user that a verified certificate names.
    pub(crate) common_name: Option<Arc<str>>,
    /// Whether the client has a verified certificate, also if that names no user.
    pub(crate) has_certificate: bool,
    /// Whether the call fails while this server has no leader.
    pub(crate) requires_leader: bool,
}

impl Caller {
    /// Reads the token from the first of the headers `tokens` that exists.
    pub(crate) fn from_headers(headers: &HeaderMap, tokens: &[&str], leader: &str) -> Self {
        let token = tokens.iter().find_map(|name| headers.get(*name));
        Self {
            token: token.map(|token| String::from_utf8_lossy(token.as_bytes()).into_owned()),
            requires_leader: headers.get(leader).is_some_and(|value| value == "true"),
            ..Self::default()
        }
    }
}

/// Reads `grpc-timeout`: at most eight digits, and a unit.
pub(crate) fn parse_timeout(headers: &HeaderMap) -> Result<Option<Duration>, Status> {
    let Some(value) = headers.get("grpc-timeout") else { return Ok(None) };
    let parse = || {
        let (unit, digits) = value.as_bytes().split_last().filter(|_| value.len() <= 9)?;
        let count = str::from_utf8(digits).ok()?.parse().ok()?;
        match unit {
            b'H' => Some(Duration::from_hours(count)),
            b'M' => Some(Duration::from_mins(count)),
            b'S' => Some(Duration::from_secs(count)),
            b'm' => Some(Duration::from_millis(count)),
            b'u' => Some(Duration::from_micros(count)),
            b'n' => Some(Duration::from_nanos(count)),
            _ => None,
        }
    };
    parse().map(Some).ok_or_else(|| Status::internal(format!("malformed grpc-timeout: {value:?}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timeout_has_eight_digits_and_a_unit() {
        for (text, millis) in [
            ("2M", Some(120_000)),
            ("4999000u", Some(4999)),
            ("99999999H", Some(99_999_999 * 3_600_000)),
            ("999999999H", None),
            ("-1S", None),
            ("5", None),
            ("", None),
        ] {
            let mut headers = HeaderMap::new();
            headers.insert("grpc-timeout", text.parse().unwrap());
            assert_eq!(parse_timeout(&headers).ok().map(|time| time.unwrap().as_millis()), millis);
        }
    }
}

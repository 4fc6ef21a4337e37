//! The durations of the configuration, which are never negative.

use std::time::Duration;

pub use units::duration::format;
use units::duration::{InvalidDuration, Notation};

/// Why a text is not a duration of the configuration. Each variant has the text.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum DurationError {
    /// It begins with a minus.
    #[error("invalid duration {0:?}: it is negative")]
    Negative(String),
    /// It is not in Go's notation, or is too long.
    #[error("invalid duration {0:?}: {1}")]
    Invalid(String, InvalidDuration),
}

/// Parses a duration: one or more numbers, each with a unit (`ns us µs ms s m h`), or a bare `0`.
///
/// # Errors
///
/// The unit is missing or unknown, the duration is negative, or it is longer than 292 years.
pub fn parse(text: &str) -> Result<Duration, DurationError> {
    if text.starts_with('-') {
        return Err(DurationError::Negative(text.to_owned()));
    }
    match units::duration::parse(text, Notation::Go) {
        Ok(nanos) => Ok(Duration::from_nanos(nanos.unsigned_abs())),
        Err(why) => Err(DurationError::Invalid(text.to_owned(), why)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_and_formats_as_go_does() {
        let table = [
            ("0", 0, "0s"),
            ("5s", 5_000_000_000, "5s"),
            ("1m30s", 90_000_000_000, "1m30s"),
            ("15000ms", 15_000_000_000, "15s"),
            ("1.5h", 5_400_000_000_000, "1h30m0s"),
            ("10us", 10_000, "10µs"),
            ("10µs", 10_000, "10µs"),
            (".5s", 500_000_000, "500ms"),
            ("+1.250s", 1_250_000_000, "1.25s"),
            ("7ns", 7, "7ns"),
            ("72h0m0s", 259_200_000_000_000, "72h0m0s"),
            ("1h0.000000001s", 3_600_000_000_001, "1h0m0.000000001s"),
        ];
        for (text, nanos, written) in table {
            let read = parse(text).unwrap();
            assert_eq!(read, Duration::from_nanos(nanos), "{text}");
            assert_eq!(format(read), written, "{text}");
            assert_eq!(parse(written).unwrap(), read, "{written}");
        }
    }

    #[test]
    fn invalid_and_negative_durations_are_refused() {
        for text in ["", "10", "s", "1x", "1s2", "-5s", "1.s.", "99999999999h", "1 s", "1d", "."] {
            let error = parse(text).unwrap_err().to_string();
            assert!(error.starts_with("invalid duration"), "{text}: {error}");
        }
    }
}

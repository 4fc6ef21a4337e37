//! Times of RFC 3339 that clients choose, in milliseconds since 1970.
//!
//! These go through jiff's civil time, because its `Timestamp` ends a day before 9999-12-31, which people write for "never".

use jiff::SignedDuration;
use jiff::civil::DateTime;
use jiff::fmt::temporal::Pieces;

const EPOCH: DateTime = DateTime::constant(1970, 1, 1, 0, 0, 0, 0);

/// A text that is no time of RFC 3339.
#[derive(Debug, thiserror::Error)]
#[error("write a time such as 2026-01-02T13:23:37Z")]
pub struct InvalidTime;

/// Reads a time. One before 1970 becomes 0.
///
/// # Errors
///
/// If the text lacks a date, a time of day or an offset.
pub fn parse(text: &str) -> Result<u64, InvalidTime> {
    // jiff also reads the shorter forms of ISO 8601, and names of zones.
    let is_plain = text.as_bytes().get(16) == Some(&b':')
        && text.as_bytes()[13] == b':'
        && !text.ends_with(']');
    let pieces = Pieces::parse(text).ok().filter(|_| is_plain).ok_or(InvalidTime)?;
    let (time, offset) = pieces.time().zip(pieces.to_numeric_offset()).ok_or(InvalidTime)?;
    let local = pieces.date().to_datetime(time).duration_since(EPOCH);
    let utc = local - SignedDuration::from_secs(offset.seconds().into());
    Ok(u64::try_from(utc.as_millis()).unwrap_or_default())
}

/// Writes a time in UTC, with milliseconds unless they are 0.
pub fn format(millis: u64) -> String {
    let time = EPOCH.saturating_add(std::time::Duration::from_millis(millis));
    let digits = if millis.is_multiple_of(1000) { 0 } else { 3 };
    format!("{time:.digits$}Z")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_read_and_written_up_to_the_last_day() {
        for (text, written) in [
            ("2026-01-02T13:23:37Z", "2026-01-02T13:23:37Z"),
            ("2026-01-02t14:23:37.5+01:00", "2026-01-02T13:23:37.500Z"),
            ("9999-12-31T23:59:59Z", "9999-12-31T23:59:59Z"),
            ("1969-01-01T00:00:00Z", "1970-01-01T00:00:00Z"),
        ] {
            assert_eq!(format(parse(text).unwrap()), written);
        }
        for text in [
            "",
            "2026-01-02",
            "2026-01-02T13Z",
            "2026-01-02T13:23:37Z[UTC]",
            "2026-01-02T13:23:37",
            "2026-13-02T13:23:37Z",
        ] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}

//! The times of `--since` and `--until`.

use base::go_format::parse_duration_nanos;
use jiff::civil::{Date, DateTime};
use jiff::tz::TimeZone;
use jiff::{SignedDuration, Timestamp};

/// A text that is no time.
#[derive(Debug, thiserror::Error)]
#[error("write a time such as 2026-01-02T13:23:37Z, seconds since 1970, or a duration such as 42m")]
pub struct NoMoment;

/// The time on this machine's clock.
pub fn now() -> Timestamp {
    let millis = i64::try_from(base::time::wall_millis()).unwrap_or_default();
    Timestamp::from_millisecond(millis).unwrap_or_default()
}

/// Reads a time. A duration counts back from now, and a time without a zone is local.
pub fn parse_moment(text: &str) -> Result<Timestamp, NoMoment> {
    parse_at(text, now()).ok_or(NoMoment)
}

fn parse_at(text: &str, now: Timestamp) -> Option<Timestamp> {
    if text.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.') {
        return Timestamp::from_duration(format!("{text}s").parse().ok()?).ok();
    }
    if let Ok(nanos) = parse_duration_nanos(text) {
        return now.checked_sub(SignedDuration::from_nanos(nanos)).ok();
    }
    let civil =
        text.parse::<DateTime>().or_else(|_| Date::strptime("%Y-%m-%d", text).map(DateTime::from));
    let local = || TimeZone::system().to_timestamp(civil.ok()?).ok();
    // People write the last day for "never", and a `Timestamp` ends just before it.
    text.parse()
        .ok()
        .or_else(local)
        .or_else(|| text.starts_with("9999-12-3").then_some(Timestamp::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_of_dockers_forms_are_read() {
        let now = Timestamp::from_second(1_000_000).unwrap();
        for (text, millis) in [
            ("0", Some(0)),
            ("1357133017.25", Some(1_357_133_017_250)),
            ("1m30s", Some(999_910_000)),
            ("2013-01-02T13:23:37Z", Some(1_357_133_017_000)),
            ("2013-01-02T14:23:37.5+01:00", Some(1_357_133_017_500)),
            ("2013-01-02T13:23Z", Some(1_357_132_980_000)),
            ("9999-12-31T23:59:59Z", Some(Timestamp::MAX.as_millisecond())),
            ("yesterday", None),
            ("2013-13-02", None),
            ("", None),
        ] {
            assert_eq!(parse_at(text, now).map(Timestamp::as_millisecond), millis, "{text}");
        }
        let local = |text| parse_at(text, now).unwrap();
        assert_eq!(local("2013-1-2"), local("2013-01-02"));
        assert_eq!(
            local("2013-01-02T00:01").duration_since(local("2013-01-02")),
            SignedDuration::from_mins(1)
        );
    }
}

//! The times of `--since` and `--until`.

use base::go_format::parse_duration_nanos;
use chrono::{DateTime, Local, NaiveDate, NaiveDateTime, NaiveTime, TimeDelta, Utc};

/// A text that is no time.
#[derive(Debug, thiserror::Error)]
#[error("write a time such as 2026-01-02T13:23:37Z, seconds since 1970, or a duration such as 42m")]
pub(in crate::cli) struct NoMoment;

/// The time on this machine's clock.
pub(super) fn now() -> DateTime<Utc> {
    let millis = i64::try_from(crate::time::wall_millis()).unwrap_or_default();
    DateTime::from_timestamp_millis(millis).unwrap_or_default()
}

/// Reads a time. A duration counts back from now, and a time without a zone is local.
pub(in crate::cli) fn parse(text: &str) -> Result<DateTime<Utc>, NoMoment> {
    parse_at(text, now()).ok_or(NoMoment)
}

fn parse_at(text: &str, now: DateTime<Utc>) -> Option<DateTime<Utc>> {
    if let Ok(time) = NaiveDateTime::parse_from_str(text, "%s%.f") {
        return Some(time.and_utc());
    }
    if let Ok(nanos) = parse_duration_nanos(text) {
        return now.checked_sub_signed(TimeDelta::nanoseconds(nanos));
    }
    let forms = ["%Y-%m-%dT%H:%M:%S%.f", "%Y-%m-%dT%H:%M"];
    let with_zone = |form| DateTime::parse_from_str(text, &format!("{form}%#z")).ok();
    if let Some(time) = forms.into_iter().find_map(with_zone) {
        return Some(time.to_utc());
    }
    let day = || Some(text.parse::<NaiveDate>().ok()?.and_time(NaiveTime::MIN));
    let local = forms.into_iter().find_map(|form| NaiveDateTime::parse_from_str(text, form).ok());
    Some(local.or_else(day)?.and_local_timezone(Local).earliest()?.to_utc())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_of_dockers_forms_are_read() {
        let now = DateTime::from_timestamp(1_000_000, 0).unwrap();
        for (text, millis) in [
            ("0", Some(0)),
            ("1357133017.25", Some(1_357_133_017_250)),
            ("1m30s", Some(999_910_000)),
            ("2013-01-02T13:23:37Z", Some(1_357_133_017_000)),
            ("2013-01-02T14:23:37.5+01:00", Some(1_357_133_017_500)),
            ("2013-01-02T13:23Z", Some(1_357_132_980_000)),
            ("yesterday", None),
            ("2013-13-02", None),
            ("", None),
        ] {
            assert_eq!(parse_at(text, now).map(|time| time.timestamp_millis()), millis, "{text}");
        }
        let local = |text| parse_at(text, now).unwrap();
        assert_eq!(local("2013-01-02T00:01") - local("2013-01-02"), TimeDelta::minutes(1));
    }
}

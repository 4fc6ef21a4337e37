//! Durations such as `1m30s`, `15000ms` and `1.5h`.

use std::time::Duration;

use crate::number::{is_decimal, scale};

const SECOND_NANOS: i64 = 1_000_000_000;

/// The units that a duration may have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Notation {
    /// From nanoseconds to hours, as in Go's `time.ParseDuration`.
    Go,
    /// Also days and weeks.
    Compose,
}

/// Why a text is no duration.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "each variant has its sentence")]
pub enum InvalidDuration {
    #[error("it is empty")]
    Empty,
    #[error("a number is missing")]
    NoNumber,
    #[error("a unit is missing (ns, us, ms, s, m or h)")]
    NoUnit,
    #[error("unknown unit (use ns, us, ms, s, m or h)")]
    UnknownUnit(String),
    #[error("it is too long")]
    TooLong,
}

/// Returns the nanoseconds of one or more numbers, each with a unit, or of a bare `0`. A sign may come first.
///
/// # Errors
///
/// The text has another form, or the duration is longer than 292 years.
pub fn parse(text: &str, notation: Notation) -> Result<i64, InvalidDuration> {
    let mut rest = text.strip_prefix(['+', '-']).unwrap_or(text);
    match rest {
        "" => return Err(InvalidDuration::Empty),
        "0" => return Ok(0),
        _ => {}
    }

    let is_numeric = |sign: char| sign.is_ascii_digit() || sign == '.';
    let mut total: i64 = 0;
    while !rest.is_empty() {
        let (number, after) =
            rest.split_at(rest.find(|sign| !is_numeric(sign)).unwrap_or(rest.len()));
        let (unit, after) = after.split_at(after.find(is_numeric).unwrap_or(after.len()));
        if !is_decimal(number) {
            return Err(InvalidDuration::NoNumber);
        }

        let part = scale(number, nanos_of(unit, notation)?);
        total = part.and_then(|part| total.checked_add(part)).ok_or(InvalidDuration::TooLong)?;
        rest = after;
    }
    Ok(if text.starts_with('-') { -total } else { total })
}

fn nanos_of(unit: &str, notation: Notation) -> Result<i64, InvalidDuration> {
    Ok(match unit {
        "ns" => 1,
        "us" | "\u{b5}s" | "\u{3bc}s" => 1_000,
        "ms" => 1_000_000,
        "s" => SECOND_NANOS,
        "m" => 60 * SECOND_NANOS,
        "h" => 3600 * SECOND_NANOS,
        "d" if notation == Notation::Compose => 24 * 3600 * SECOND_NANOS,
        "w" if notation == Notation::Compose => 7 * 24 * 3600 * SECOND_NANOS,
        "" => return Err(InvalidDuration::NoUnit),
        _ => return Err(InvalidDuration::UnknownUnit(unit.to_owned())),
    })
}

/// Formats a duration as Go does: `1h0m0s`, `1.5s`, `15ms`, `0s`.
///
/// [`parse`] converts the result to the same duration.
///
/// Source: Go standard library, `time.Duration.String`.
pub fn format(duration: Duration) -> String {
    let nanos = duration.as_nanos();
    match nanos {
        0 => "0s".to_owned(),
        1..1_000 => format!("{nanos}ns"),
        1_000..1_000_000 => decimal(nanos, 1_000, "µs"),
        1_000_000..1_000_000_000 => decimal(nanos, 1_000_000, "ms"),
        _ => clock(nanos),
    }
}

/// Formats a duration of at least one second as hours, minutes and seconds.
fn clock(nanos: u128) -> String {
    const SECOND: u128 = 1_000_000_000;
    let seconds = decimal(nanos % (60 * SECOND), SECOND, "s");
    let (hours, minutes) = (nanos / (3600 * SECOND), nanos / (60 * SECOND) % 60);
    match (hours, minutes) {
        (0, 0) => seconds,
        (0, _) => format!("{minutes}m{seconds}"),
        _ => format!("{hours}h{minutes}m{seconds}"),
    }
}

/// `nanos / unit` in decimal notation, without trailing zeros.
fn decimal(nanos: u128, unit: u128, name: &str) -> String {
    let (whole, fraction) = (nanos / unit, nanos % unit);
    if fraction == 0 {
        return format!("{whole}{name}");
    }
    let width = unit.ilog10() as usize;
    let digits = format!("{fraction:0width$}");
    format!("{whole}.{}{name}", digits.trim_end_matches('0'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_compose_has_days_and_weeks() {
        assert_eq!(parse("1w1.5d", Notation::Compose), parse("204h", Notation::Go));
        assert_eq!(parse("1d", Notation::Go), Err(InvalidDuration::UnknownUnit("d".to_owned())));
    }

    #[test]
    fn long_numbers_are_exact_or_refused() {
        for (text, expected) in [
            ("9223372036854775807ns", Ok(i64::MAX)),
            ("9223372036854775807ns1ns", Err(InvalidDuration::TooLong)),
            ("9223372036854775807.999999999999999999h", Err(InvalidDuration::TooLong)),
            ("-0.1000000000000000000000000000000000000000000h", Ok(-360 * SECOND_NANOS)),
            ("1.2.3s", Err(InvalidDuration::NoNumber)),
        ] {
            assert_eq!(parse(text, Notation::Go), expected, "{text}");
        }
    }
}

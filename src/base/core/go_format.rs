//! Parses and prints numbers, booleans, durations and quoted strings as Go does. Errors have Go's
//! texts.
#![expect(clippy::missing_errors_doc, reason = "each parser fails as its counterpart in Go does")]

use std::fmt::Write as _;
use std::time::Duration;

pub use units::boolean::parse as parse_bool;
use units::duration::{self, InvalidDuration, Notation};

const NANOS_A_MILLI: i64 = 1_000_000;

/// Why a value can't be decoded, in the words of Go's library. Clients of Consul see this text.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum GoError {
    /// An object has a field of this name, which its type lacks.
    #[error("json: unknown field {}", quoted(.0))]
    UnknownField(String),
    /// A field has a value of another type.
    #[error("json: cannot unmarshal {found} into Go struct field {owner}.{field} of type {wanted}")]
    #[expect(missing_docs, reason = "the sentence explains the fields")]
    Mismatch { found: String, owner: &'static str, field: String, wanted: String },
    /// Any other mistake.
    #[error("{0}")]
    Invalid(String),
}

impl GoError {
    /// Names the struct of a field. Most of Consul's requests are decoded into structs without a name.
    #[must_use]
    pub fn in_struct(mut self, name: &'static str) -> Self {
        if let Self::Mismatch { owner, .. } = &mut self {
            *owner = name;
        }
        self
    }
}

impl From<GoError> for String {
    fn from(error: GoError) -> Self {
        error.to_string()
    }
}

/// Parses a decimal unsigned integer of 64 bits.
pub fn parse_unsigned(text: &str) -> Result<u64, GoError> {
    let fail =
        |why| GoError::Invalid(format!("strconv.ParseUint: parsing {}: {why}", quoted(text)));
    if text.is_empty() || !text.bytes().all(|byte| byte.is_ascii_digit()) {
        return Err(fail("invalid syntax"));
    }
    text.parse().map_err(|_why| fail("value out of range"))
}

/// Parses a signed integer of 64 bits. As in Go's source code, the number may have a prefix `0x`,
/// `0o`, `0b` or `0`, and `_` between digits.
pub fn parse_integer(text: &str) -> Result<i64, GoError> {
    let fail = |why| GoError::Invalid(format!("strconv.ParseInt: parsing {}: {why}", quoted(text)));
    let (negative, plain) = match text.strip_prefix('-') {
        Some(plain) => (true, plain),
        None => (false, text.strip_prefix('+').unwrap_or(text)),
    };
    let lower = plain.to_ascii_lowercase();
    let prefixes = [("0x", 16), ("0o", 8), ("0b", 2)];
    let known = prefixes
        .iter()
        .find_map(|(prefix, base)| lower.strip_prefix(prefix).map(|digits| (digits, *base, true)));
    let octal = || lower.strip_prefix('0').filter(|digits| !digits.is_empty());
    let (digits, base, prefixed) = known
        .or_else(|| octal().map(|digits| (digits, 8, true)))
        .unwrap_or((lower.as_str(), 10, false));
    let digits = match digits.strip_prefix('_') {
        Some(after) if prefixed => after,
        _ => digits,
    };
    let fine = |part: &str| !part.is_empty() && part.chars().all(|c| c.is_digit(base));
    if !digits.split('_').all(fine) {
        return Err(fail("invalid syntax"));
    }
    let sign = if negative { "-" } else { "" };
    let number = i64::from_str_radix(&format!("{sign}{}", digits.replace('_', "")), base);
    number.map_err(|_why| fail("value out of range"))
}

/// Converts a JSON number to an integer. Like Go, it drops the fraction.
#[expect(
    clippy::cast_possible_truncation,
    reason = "Go drops the fraction too, and callers check limits"
)]
pub fn integer_part(number: &serde_json::Number) -> i64 {
    number.as_i64().unwrap_or_else(|| number.as_f64().unwrap_or_default() as i64)
}

/// Parses a duration such as `1m30s` into nanoseconds. The duration may be negative.
pub fn parse_duration_nanos(text: &str) -> Result<i64, GoError> {
    duration::parse(text, Notation::Go).map_err(|error| {
        let what = match error {
            InvalidDuration::NoUnit => "missing unit in".to_owned(),
            InvalidDuration::UnknownUnit(unit) => format!("unknown unit {} in", quoted(&unit)),
            InvalidDuration::Empty | InvalidDuration::NoNumber | InvalidDuration::TooLong => {
                "invalid".to_owned()
            }
        };
        GoError::Invalid(format!("time: {what} duration {}", quoted(text)))
    })
}

/// Converts nanoseconds to milliseconds, rounded up, so that a short duration does not become 0. A
/// negative duration becomes 0.
pub fn millis(nanos: i64) -> u64 {
    u64::try_from(nanos).map_or(0, |nanos| nanos.div_ceil(NANOS_A_MILLI.unsigned_abs()))
}

/// Prints a duration, such as `1m0s`, `1.5s` or `10ms`.
pub fn format_duration(millis: u64) -> String {
    duration::format(Duration::from_millis(millis))
}

/// The text in double quotes, as Go's `%q` prints it.
pub fn quoted(text: &str) -> String {
    let mut out = String::with_capacity(text.len() + 2);
    out.push('"');
    for c in text.chars() {
        match c {
            '"' => out.push_str("\\\""),
            '\\' => out.push_str("\\\\"),
            '\n' => out.push_str("\\n"),
            '\r' => out.push_str("\\r"),
            '\t' => out.push_str("\\t"),
            c if c.is_control() => {
                write!(out, "\\x{:02x}", u32::from(c)).expect("writing to a string never fails");
            }
            c => out.push(c),
        }
    }
    out.push('"');
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_parse_as_go_does() {
        assert_eq!(parse_unsigned("0"), Ok(0));
        assert_eq!(parse_unsigned("18446744073709551615"), Ok(u64::MAX));
        for (text, want) in [
            ("abc", r#"strconv.ParseUint: parsing "abc": invalid syntax"#),
            ("-1", r#"strconv.ParseUint: parsing "-1": invalid syntax"#),
            ("", r#"strconv.ParseUint: parsing "": invalid syntax"#),
            (
                "99999999999999999999999",
                "strconv.ParseUint: parsing \
             \"99999999999999999999999\": value out of range",
            ),
        ] {
            assert_eq!(parse_unsigned(text), Err(GoError::Invalid(want.to_owned())));
        }
        for (text, want) in [
            ("80", 80),
            ("+80", 80),
            ("-1", -1),
            ("0", 0),
            ("0x50", 80),
            ("0X5_0", 80),
            ("0b1010000", 80),
            ("0o120", 80),
            ("0120", 80),
            ("0_120", 80),
            ("8_0", 80),
            ("-9223372036854775808", i64::MIN),
        ] {
            assert_eq!(parse_integer(text), Ok(want), "{text}");
        }
        for text in ["", "-", "80.5", "_80", "80_", "8__0", "0x", "08", "0b2", "+-1", "1e3"] {
            let want = format!("strconv.ParseInt: parsing \"{text}\": invalid syntax");
            assert_eq!(parse_integer(text), Err(GoError::Invalid(want)));
        }
        let big = "99999999999999999999";
        let want = format!("strconv.ParseInt: parsing \"{big}\": value out of range");
        assert_eq!(parse_integer(big), Err(GoError::Invalid(want)));
    }

    #[test]
    fn durations_parse_as_go_does() {
        for (text, want) in [
            ("10s", 10_000_000_000),
            ("1m30s", 90_000_000_000),
            ("15000ms", 15_000_000_000),
            ("1.5h", 5_400_000_000_000),
            ("10us", 10_000),
            ("-1.5s", -1_500_000_000),
            ("0", 0),
            (".5s", 500_000_000),
            ("1h0.25s", 3_600_250_000_000),
        ] {
            assert_eq!(parse_duration_nanos(text), Ok(want), "{text}");
        }
        for (text, want) in [
            ("abc", r#"time: invalid duration "abc""#),
            ("", r#"time: invalid duration """#),
            ("10", r#"time: missing unit in duration "10""#),
            ("10x", r#"time: unknown unit "x" in duration "10x""#),
            (".s", r#"time: invalid duration ".s""#),
            ("9999999999h", r#"time: invalid duration "9999999999h""#),
        ] {
            assert_eq!(
                parse_duration_nanos(text),
                Err(GoError::Invalid(want.to_owned())),
                "{text}"
            );
        }
    }

    #[test]
    fn durations_print_as_go_does() {
        for (millis, want) in [
            (0, "0s"),
            (2, "2ms"),
            (10_000, "10s"),
            (60_000, "1m0s"),
            (1_500, "1.5s"),
            (3_600_000, "1h0m0s"),
            (3_601_050, "1h0m1.05s"),
        ] {
            assert_eq!(format_duration(millis), want);
        }
        assert_eq!((millis(1), millis(1_000_000), millis(-5)), (1, 1, 0));
    }

    #[test]
    fn quotes_escape() {
        assert_eq!(quoted("a\"b\\\n\u{1}"), "\"a\\\"b\\\\\\n\\x01\"");
    }
}

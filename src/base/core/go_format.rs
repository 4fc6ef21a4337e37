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

/// Parses a signed integer of 64 bits, in the forms of [`parse_integer_into`].
pub fn parse_integer(text: &str) -> Result<i64, GoError> {
    parse_integer_into(text)
}

/// Parses an integer that `T` can hold. As in Go's source code, the number may have a sign, a prefix `0x`,
/// `0o`, `0b` or `0`, and `_` between digits.
///
/// Source: Go standard library, `strconv.ParseInt` with base 0.
pub fn parse_integer_into<T: TryFrom<i128>>(text: &str) -> Result<T, GoError> {
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text).to_ascii_lowercase();
    let (digits, radix) = split_radix(&unsigned);

    // An underscore may also follow the prefix, so the prefix counts as a digit here.
    let has_stray_underscore = unsigned.split('_').any(str::is_empty);
    let digits = digits.replace('_', "");
    if has_stray_underscore || digits.is_empty() || !digits.chars().all(|c| c.is_digit(radix)) {
        return Err(invalid_integer(text, "invalid syntax"));
    }

    let sign = if text.starts_with('-') { -1 } else { 1 };
    let magnitude = i128::from_str_radix(&digits, radix).ok();
    let number = magnitude.and_then(|magnitude| T::try_from(sign * magnitude).ok());
    number.ok_or_else(|| invalid_integer(text, "value out of range"))
}

/// The digits of an integer in lower case and without a sign, and their radix.
fn split_radix(number: &str) -> (&str, u32) {
    match number.split_at_checked(2) {
        Some(("0x", digits)) => (digits, 16),
        Some(("0o", digits)) => (digits, 8),
        Some(("0b", digits)) => (digits, 2),
        _ if number.starts_with('0') => (number, 8),
        _ => (number, 10),
    }
}

fn invalid_integer(text: &str, why: &str) -> GoError {
    GoError::Invalid(format!("strconv.ParseInt: parsing {}: {why}", quoted(text)))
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
        for text in [
            "", "-", "80.5", "_80", "80_", "8__0", "0x", "08", "0b2", "+-1", "1e3", "0x_", "0_x1",
            "0x+1", "0é",
        ] {
            let want = format!("strconv.ParseInt: parsing \"{text}\": invalid syntax");
            assert_eq!(parse_integer(text), Err(GoError::Invalid(want)));
        }
        let big = "99999999999999999999";
        let want = format!("strconv.ParseInt: parsing \"{big}\": value out of range");
        assert_eq!(parse_integer(big), Err(GoError::Invalid(want)));
    }

    #[test]
    fn the_type_limits_an_integer() {
        for (text, wanted) in
            [("0X_2A", Some(42_u8)), ("255", Some(255)), ("256", None), ("-1", None)]
        {
            assert_eq!(parse_integer_into(text).ok(), wanted, "{text}");
        }
        assert_eq!(parse_integer_into("0xffff_ffff_ffff_ffff"), Ok(u64::MAX));
        assert!(parse_integer_into::<i128>(&"9".repeat(40)).is_err());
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

//! Parses sizes and durations.

use crate::{Bytes, Duration};

/// Parses a size such as `512`, `64MB` or `1.5 GiB`. All units are binary.
pub(crate) fn size(text: &str) -> Option<Bytes> {
    if let Ok(bytes) = text.parse() {
        return Some(Bytes(bytes));
    }
    let number = text.trim_end_matches(|c: char| c.is_ascii_alphabetic());
    let unit = text.strip_prefix(number)?.to_ascii_lowercase();
    let power = match unit.as_bytes() {
        [] | [b'b'] => 0,
        [prefix] | [prefix, b'b'] | [prefix, b'i', b'b'] => {
            b"kmgtp".iter().position(|known| known == prefix)? + 1
        }
        _ => return None,
    };
    scale(number.strip_suffix(' ').unwrap_or(number), 1 << (10 * power)).map(Bytes)
}

/// Parses a duration such as `90s`, `1m30s` or `1.5d`.
pub(crate) fn duration(text: &str) -> Option<Duration> {
    const SECOND: i64 = 1_000_000_000;
    let mut rest = text.strip_prefix(['+', '-']).unwrap_or(text);
    if rest == "0" {
        return Some(Duration(0));
    }
    let is_numeric = |c: char| c.is_ascii_digit() || c == '.';
    let mut total = 0_i64;
    loop {
        let (number, after) = rest.split_at(rest.find(|c| !is_numeric(c))?);
        let (unit, after) = after.split_at(after.find(is_numeric).unwrap_or(after.len()));
        let nanos = match unit {
            "ns" => 1,
            "us" | "\u{b5}s" | "\u{3bc}s" => 1_000,
            "ms" => 1_000_000,
            "s" => SECOND,
            "m" => 60 * SECOND,
            "h" => 3600 * SECOND,
            "d" => 24 * 3600 * SECOND,
            "w" => 7 * 24 * 3600 * SECOND,
            _ => return None,
        };
        total = total.checked_add(scale(number, nanos)?)?;
        if after.is_empty() {
            return Some(Duration(if text.starts_with('-') { -total } else { total }));
        }
        rest = after;
    }
}

/// Multiplies a decimal number with a unit, and drops the result's fraction.
fn scale(number: &str, unit: i64) -> Option<i64> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let digits = i128::from(format!("{whole}{fraction}").parse::<u64>().ok()?);
    let divisor = 10_i128.checked_pow(u32::try_from(fraction.len()).ok()?)?;
    i64::try_from(digits * i128::from(unit) / divisor).ok()
}

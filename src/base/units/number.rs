//! A decimal number before a unit.

/// Further digits after the point are worth less than a nanosecond or a byte.
const FRACTION_DIGITS_MAX: usize = 18;

/// Whether the text has digits, and nothing else but one point.
pub(crate) fn is_decimal(text: &str) -> bool {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let mut digits = whole.bytes().chain(fraction.bytes()).peekable();
    digits.peek().is_some() && digits.all(|digit| digit.is_ascii_digit())
}

/// Multiplies such a number with a unit, and drops the result's fraction. `None` if the result is too large.
pub(crate) fn scale(number: &str, unit: i64) -> Option<i64> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let mut digits: i128 = if whole.is_empty() { 0 } else { whole.parse::<i64>().ok()?.into() };
    let mut divisor = 1;
    for digit in fraction.bytes().take(FRACTION_DIGITS_MAX) {
        digits = digits * 10 + i128::from(digit - b'0');
        divisor *= 10;
    }
    (digits.checked_mul(unit.into())? / divisor).try_into().ok()
}

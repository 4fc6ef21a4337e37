//! Gives an unquoted YAML scalar its type.
//!
//! Booleans follow YAML 1.2, so `no` is a string. Numbers and dates follow YAML 1.1, so `0755` is
//! octal and `1_000` is a number. Only base 60 is left out: `22:22` is a string.

use crate::tree::Value;

pub(crate) fn resolve(text: &str) -> Value {
    match text {
        "" | "~" | "null" | "Null" | "NULL" => return Value::Null,
        "true" | "True" | "TRUE" => return Value::Bool(true),
        "false" | "False" | "FALSE" => return Value::Bool(false),
        "-0" => return Value::Float(-0.0),
        _ => {}
    }
    if !text.starts_with(|c: char| c.is_ascii_digit() || "+-.".contains(c))
        || text.starts_with("._")
    {
        return text.into();
    }
    if let Some(time) = Timestamp::parse(text) {
        return Value::Time(Box::new(time));
    }
    let digits = text.replace('_', "");
    if let Some(number) = integer(&digits) {
        return Value::Int(number);
    }
    let float = digits.parse().ok().filter(|number: &f64| number.is_finite());
    float.map_or_else(|| text.into(), Value::Float)
}

/// Parses an integer that has 64 bits, with or without a sign.
fn integer(text: &str) -> Option<i128> {
    let number = base::go_format::parse_integer_into(text).ok()?;
    (i128::from(i64::MIN)..=i128::from(u64::MAX)).contains(&number).then_some(number)
}

/// Formats a number as Go's `%v` does.
pub(crate) fn format_float(number: f64) -> String {
    let scientific = format!("{number:e}");
    let parts = scientific.split_once('e');
    match parts.and_then(|(digits, exponent)| Some((digits, exponent.parse::<i32>().ok()?))) {
        Some((digits, exponent)) if !(-4..6).contains(&exponent) => {
            format!("{digits}e{exponent:+03}")
        }
        _ => number.to_string(),
    }
}

/// An unquoted date, with or without a time.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Timestamp {
    date: String,
    clock: String,
    /// The offset like `+02:00`, or `None` for UTC.
    zone: Option<String>,
}

impl Timestamp {
    fn parse(text: &str) -> Option<Self> {
        let (date, time) = text.split_once(['T', 't', ' ']).unwrap_or((text, "0:0:0"));
        let [year, month, day] = three_numbers(date, '-', 4)?;
        let leap = year % 4 == 0 && (year % 100 != 0 || year % 400 == 0);
        let days = match month {
            2 => 28 + u32::from(leap),
            4 | 6 | 9 | 11 => 30,
            1..=12 => 31,
            _ => return None,
        };
        let (clock, zone) = time.split_at(time.find(['Z', '+', '-']).unwrap_or(time.len()));
        let (clock, fraction) = clock.split_once('.').unwrap_or((clock, "0"));
        let [hour, minute, second] = three_numbers(clock, ':', 2)?;
        let zone_is_valid = match zone.as_bytes() {
            [] => !text.contains(['T', 't']),
            [b'Z'] | [b'+' | b'-', b'0'..=b'2', b'0'..=b'9', b':', b'0'..=b'5', b'0'..=b'9'] => {
                !text.contains(' ')
            }
            _ => false,
        };
        let in_range = (1..=days).contains(&day) && hour < 24 && minute < 60 && second < 60;
        if !(zone_is_valid && in_range && is_digits(fraction)) {
            return None;
        }
        let fraction = format!(".{fraction:.9}");
        let fraction = fraction.trim_end_matches('0').trim_end_matches('.');
        Some(Self {
            date: format!("{year:04}-{month:02}-{day:02}"),
            clock: format!("{hour:02}:{minute:02}:{second:02}{fraction}"),
            zone: (zone.len() > 1 && !zone.ends_with("00:00")).then(|| zone.to_owned()),
        })
    }

    pub(crate) fn go_text(&self) -> String {
        let Self { date, clock, zone } = self;
        match zone.as_ref().map(|zone| zone.replace(':', "")) {
            Some(zone) => format!("{date} {clock} {zone} {zone}"),
            None => format!("{date} {clock} +0000 UTC"),
        }
    }

    pub(crate) fn json_text(&self) -> String {
        format!("{}T{}{}", self.date, self.clock, self.zone.as_deref().unwrap_or("Z"))
    }
}

/// Parses a date or a clock. A year has four digits, and each other number has one or two.
fn three_numbers(text: &str, separator: char, first_width: usize) -> Option<[u32; 3]> {
    let mut parts = text.splitn(3, separator);
    let mut next = |width: usize| {
        let fits = |part: &&str| part.len() == width || (width == 2 && part.len() == 1);
        parts.next().filter(fits).filter(|part| is_digits(part))?.parse().ok()
    };
    Some([next(first_width)?, next(2)?, next(2)?])
}

pub(crate) fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

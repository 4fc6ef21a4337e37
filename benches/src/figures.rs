//! Statistics of measurements, and the formatting of numbers.

/// Converts a count to a float. This is exact up to 2^53, far above any count of a run.
#[expect(clippy::cast_precision_loss, reason = "counts of a run stay far below 2^53")]
pub(crate) fn float(count: u64) -> f64 {
    count as f64
}

/// `whole / parts`, or zero when there are no parts.
pub(crate) fn per(whole: f64, parts: f64) -> f64 {
    if parts > 0.0 { whole / parts } else { 0.0 }
}

/// The median, minimum and maximum of several runs.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Spread {
    /// The middle value, or the mean of the two middle values.
    pub(crate) median: f64,
    /// The minimum.
    pub(crate) min: f64,
    /// The maximum.
    pub(crate) max: f64,
}

/// The spread of the values, or `None` if there are none.
pub(crate) fn spread(values: impl IntoIterator<Item = f64>) -> Option<Spread> {
    let mut sorted: Vec<f64> = values.into_iter().collect();
    sorted.sort_by(f64::total_cmp);
    let (min, max) = (*sorted.first()?, *sorted.last()?);
    let upper = sorted.len() / 2;
    let lower = (sorted.len() - 1) / 2;
    Some(Spread { median: f64::midpoint(sorted[lower], sorted[upper]), min, max })
}

/// Formats a number with at least about three digits: `12,345`, `12.3`, `1.23`, `0.012`.
pub(crate) fn short(value: f64) -> String {
    match value.abs() {
        size if size >= 99.95 => thousands(value),
        size if size >= 9.995 => format!("{value:.1}"),
        size if (0.000_5..0.995).contains(&size) => format!("{value:.3}"),
        _ => format!("{value:.2}"),
    }
}

/// Formats a number like [`short`], without trailing zeros after the point.
pub(crate) fn trimmed(value: f64) -> String {
    let text = short(value);
    if text.contains('.') {
        text.trim_end_matches('0').trim_end_matches('.').to_owned()
    } else {
        text
    }
}

/// Formats a count with all its digits.
pub(crate) fn whole(count: u32) -> String {
    thousands(f64::from(count))
}

/// Rounds to an integer and separates the thousands with commas.
fn thousands(value: f64) -> String {
    let digits = format!("{value:.0}");
    let mut out = String::with_capacity(digits.len() + digits.len() / 3);
    for (at, digit) in digits.chars().enumerate() {
        let left = digits.len() - at;
        if at > 0 && left.is_multiple_of(3) && !out.ends_with('-') {
            out.push(',');
        }
        out.push(digit);
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn medians_of_odd_even_and_no_values() {
        let of = |values: &[f64]| spread(values.iter().copied());
        assert_eq!(of(&[3.0, 1.0, 2.0]), Some(Spread { median: 2.0, min: 1.0, max: 3.0 }));
        assert_eq!(of(&[4.0, 1.0]), Some(Spread { median: 2.5, min: 1.0, max: 4.0 }));
        assert_eq!(of(&[]), None);
    }

    #[test]
    fn counts_are_whole() {
        assert_eq!([0, 10, 1_000_000].map(whole), ["0", "10", "1,000,000"]);
    }

    #[test]
    fn figures_are_short() {
        let written: Vec<_> = [1_234_567.4, 1866.0, 99.96, 29.4, 3.21, 0.996, 0.0123, 0.0]
            .into_iter()
            .map(short)
            .collect();
        assert_eq!(written, ["1,234,567", "1,866", "100", "29.4", "3.21", "1.00", "0.012", "0.00"]);
    }
}

//! Sizes and shares, as `docker stats` prints them.
#![expect(clippy::cast_precision_loss, reason = "people read these numbers")]

/// Bytes of memory, such as `1.234MiB`.
pub fn binary(bytes: u64) -> String {
    scaled(bytes, 1024.0, 4, ["B", "KiB", "MiB", "GiB", "TiB", "PiB"])
}

/// Bytes of traffic, such as `1.23MB`.
pub fn decimal(bytes: u64) -> String {
    scaled(bytes, 1000.0, 3, ["B", "kB", "MB", "GB", "TB", "PB"])
}

/// How many percent `part` is of `whole`.
pub fn percent(part: u64, whole: u64) -> f64 {
    part as f64 * 100.0 / whole.max(1) as f64
}

fn scaled(bytes: u64, step: f64, digits: usize, units: [&str; 6]) -> String {
    let (mut number, mut at) = (bytes as f64, 0);
    while number >= step && at + 1 < units.len() {
        (number, at) = (number / step, at + 1);
    }
    let decimals = digits.saturating_sub(format!("{:.0}", number.floor()).len());
    let text = format!("{number:.decimals$}");
    let text = if decimals > 0 { text.trim_end_matches('0').trim_end_matches('.') } else { &text };
    format!("{text}{}", units[at])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_have_a_few_digits_and_no_zeros_after_the_point() {
        assert_eq!(
            [0, 1000, 100 << 20, 1_293_943].map(binary),
            ["0B", "1000B", "100MiB", "1.234MiB"]
        );
        assert_eq!([100, 1200, 45_678_000].map(decimal), ["100B", "1.2kB", "45.7MB"]);
    }
}

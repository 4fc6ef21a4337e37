//! A histogram of latencies, with fixed memory and an error below 1 %.

use std::time::Duration;

/// Longest latency that is recorded exactly, in nanoseconds: 68 seconds.
const NANOS_MAX: u64 = (1 << 36) - 1;
/// Significant decimal digits of a recorded latency. Each worker has a histogram, and a third digit
/// would raise its size from 30 KB to 220 KB.
const DIGITS: u8 = 2;

/// Counts of latencies.
#[derive(Clone, Debug)]
pub(crate) struct Histogram(hdrhistogram::Histogram<u64>);

impl Default for Histogram {
    fn default() -> Self {
        let nanos = hdrhistogram::Histogram::new_with_max(NANOS_MAX, DIGITS);
        Self(nanos.expect("the bounds are valid"))
    }
}

impl Histogram {
    /// Records one latency. A latency above 68 seconds counts as 68 seconds.
    pub(crate) fn record(&mut self, latency: Duration) {
        self.0.saturating_record(u64::try_from(latency.as_nanos()).unwrap_or(NANOS_MAX));
    }

    /// Adds the latencies of another histogram.
    pub(crate) fn merge(&mut self, other: &Self) {
        self.0.add(&other.0).expect("all histograms have the same bounds");
    }

    /// The number of recorded latencies.
    pub(crate) fn total(&self) -> u64 {
        self.0.len()
    }

    /// The latency that `per_mille` of all recorded ones did not exceed. Zero if there are none.
    pub(crate) fn quantile(&self, per_mille: u32) -> Duration {
        let nanos = self.0.value_at_quantile(f64::from(per_mille) / 1e3);
        Duration::from_nanos(self.0.median_equivalent(nanos))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantiles_of_merged_histograms_are_within_one_percent() {
        let mut half = Histogram::default();
        let mut all = Histogram::default();
        for micros in 1..=500 {
            all.record(Duration::from_micros(micros));
            half.record(Duration::from_micros(micros + 500));
        }
        all.merge(&half);
        assert_eq!(all.total(), 1000);
        for (per_mille, micros) in [(500, 500), (990, 990), (1000, 1000)] {
            let found = all.quantile(per_mille).as_nanos().abs_diff(micros * 1000);
            assert!(found <= micros * 10, "{per_mille} per mille is {found} ns off");
        }
        assert_eq!(Histogram::default().quantile(990), Duration::ZERO);
    }

    #[test]
    fn latency_above_the_limit_counts_as_the_limit() {
        let mut one = Histogram::default();
        one.record(Duration::from_hours(2));
        assert_eq!(one.quantile(500).as_secs(), 68);
    }
}

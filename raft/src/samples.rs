//! The last few measurements of a duration.

use std::collections::VecDeque;
use std::time::Duration;

/// With five samples, the median ignores two outliers and follows a lasting change after three.
const KEPT: usize = 5;

/// The newest measurements.
#[derive(Debug, Default)]
pub(crate) struct Samples(VecDeque<Duration>);

impl Samples {
    pub(crate) fn add(&mut self, sample: Duration) {
        if self.0.len() == KEPT {
            self.0.pop_front();
        }
        self.0.push_back(sample);
    }

    /// The median, or the shorter of the two middle samples. `None` without samples.
    pub(crate) fn median(&self) -> Option<Duration> {
        let mut sorted: Vec<Duration> = self.0.iter().copied().collect();
        sorted.sort_unstable();
        sorted.get(sorted.len().checked_sub(1)? / 2).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_median_ignores_outliers_and_follows_a_lasting_change() {
        for (millis, expected) in [
            (&[][..], None),
            (&[900, 160], Some(160)),
            (&[1, 1, 1, 6000, 6000], Some(1)),
            (&[1, 1, 1, 1, 1, 300, 300, 300], Some(300)),
        ] {
            let mut samples = Samples::default();
            for sample in millis {
                samples.add(Duration::from_millis(*sample));
            }
            assert_eq!(samples.median(), expected.map(Duration::from_millis), "{millis:?}");
        }
    }
}

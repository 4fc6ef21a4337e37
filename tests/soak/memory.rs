//! Compares the memory of a server in the last sixth of a run with that in the second sixth (pure).
//!
//! The first sixth fills the caches. Snapshots and compactions make memory rise and fall, so the means count.

use std::fmt;

const CHANGE_PERCENT_MAX: f64 = 10.0;

/// The samples of one figure, in MiB, by the sixth of the run.
#[derive(Default)]
pub(super) struct Series([Vec<f64>; 6]);

#[expect(clippy::cast_precision_loss, reason = "the numbers are small")]
impl Series {
    /// Adds a sample, unless the run is over.
    pub(super) fn add(&mut self, sixth: usize, bytes: usize) {
        if let Some(samples) = self.0.get_mut(sixth) {
            samples.push(bytes as f64 / f64::from(1 << 20));
        }
    }

    fn means(&self) -> [f64; 6] {
        self.0.each_ref().map(|samples| samples.iter().sum::<f64>() / samples.len() as f64)
    }

    fn change_percent(&self) -> f64 {
        let [_, second, .., last] = self.means();
        (last / second - 1.0) * 100.0
    }

    /// This is false if one of the two sixths has no sample.
    pub(super) fn is_flat(&self) -> bool {
        self.change_percent().abs() <= CHANGE_PERCENT_MAX
    }
}

impl fmt::Display for Series {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            out,
            "{:.1?} MiB, {:+.1} % from the second to the last",
            self.means(),
            self.change_percent()
        )
    }
}

#[test]
fn only_the_second_and_the_last_sixth_count() {
    for (samples, is_flat) in [
        (vec![10, 100, 200, 200, 200, 109, 200], true),
        (vec![100, 100, 100, 100, 100, 111], false),
        (vec![100, 100, 100], false),
    ] {
        let mut series = Series::default();
        for (sixth, mib) in samples.into_iter().enumerate() {
            series.add(sixth, mib << 20);
        }
        assert_eq!(series.is_flat(), is_flat, "{series}");
    }
}

//! Sizes and shares, as `docker stats` prints them.
#![expect(clippy::cast_precision_loss, reason = "people read these numbers")]

pub use units::size::{binary, decimal};

/// How many percent `part` is of `whole`.
pub fn percent(part: u64, whole: u64) -> f64 {
    part as f64 * 100.0 / whole.max(1) as f64
}

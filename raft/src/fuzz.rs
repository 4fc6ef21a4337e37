//! The fuzz targets of this crate. [`mod@support::fuzz`] says what a target is.

pub use support::fuzz::{INPUT_BYTES_MAX, Input, SlowReader, Target, pieces};

/// The targets of this crate.
pub const TARGETS: &[&[Target]] =
    &[crate::peer::fuzz::TARGETS, crate::snapshot::fuzz::TARGETS, crate::wal::fuzz::TARGETS];

//! Parses sizes and durations.

use units::duration::Notation;

use crate::{Bytes, Duration};

/// Parses a size such as `512`, `64MB` or `1.5 GiB`. A bare number may be negative, as in `memswap_limit: -1`.
pub(crate) fn size(text: &str) -> Option<Bytes> {
    text.parse().ok().or_else(|| units::size::parse(text)?.try_into().ok()).map(Bytes)
}

/// Parses a duration such as `90s`, `1m30s` or `1.5d`.
pub(crate) fn duration(text: &str) -> Option<Duration> {
    units::duration::parse(text, Notation::Compose).ok().map(Duration)
}

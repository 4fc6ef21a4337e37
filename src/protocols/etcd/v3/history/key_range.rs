//! The meaning of the fields `key` and `range_end` of a request.

use std::ops::{Bound, RangeBounds};

/// One key, all keys from one on, or the keys in a half-open interval.
#[derive(Clone, Copy, Debug)]
pub struct KeyRange<'a> {
    start: &'a [u8],
    end: Bound<&'a [u8]>,
}

impl<'a> KeyRange<'a> {
    /// An empty `range_end` means one key, and a single zero byte means that there is no end.
    pub fn new(key: &'a [u8], range_end: &'a [u8]) -> Self {
        let end = match range_end {
            [] => Bound::Included(key),
            [0] => Bound::Unbounded,
            _ => Bound::Excluded(range_end.max(key)),
        };
        Self { start: key, end }
    }

    /// Whether `key` is in the range.
    pub fn contains(&self, key: &[u8]) -> bool {
        RangeBounds::<[u8]>::contains(&(Bound::Included(self.start), self.end), key)
    }

    pub(crate) fn start(&self) -> &'a [u8] {
        self.start
    }

    /// The end is never before the start.
    pub(crate) fn end(&self) -> Bound<&'a [u8]> {
        self.end
    }
}

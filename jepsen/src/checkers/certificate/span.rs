//! Computes the ranges of revisions in which a key was absent.

use super::log::{KeyLog, Log};

/// A half-open range of revisions.
pub(super) type Span = (u64, u64);

/// The maximum number of ranges examined for one response. A stale read could match any time.
const SPANS_MAX: usize = 4_096;

/// The timing of a read. It determines which unplaced writes the read can or must observe.
#[derive(Clone, Copy)]
pub(super) struct Reader {
    pub(super) invoked: u64,
    pub(super) completed: u64,
    /// Whether the read must observe everything that completed before its invocation.
    pub(super) is_linearizable: bool,
}

/// Returns up to `max_spans` ranges within `window` in which a key may have been absent, latest
/// first. If there are too many ranges to examine, it returns the whole window.
pub(super) fn absent_spans(
    log: &Log<'_>,
    key: &KeyLog,
    window: Span,
    reader: Reader,
    max_spans: usize,
) -> Vec<Span> {
    let (from, to) = window;
    let mut spans = Vec::new();
    let last_set = if reader.is_linearizable { key.unplaced.last_set(reader.invoked) } else { 0 };
    let mut end = to;
    let mut position = if to == 0 { None } else { key.last_at_or_before(to - 1) };
    for _ in 0..SPANS_MAX {
        let (start, is_value) = position.map_or((0, false), |position| {
            let (revision, entry) = key.placed[position];
            (revision, log.entries[entry].value.is_some())
        });
        let limit = key.next_revision(start);
        if end.min(limit) <= from || spans.len() >= max_spans {
            return spans;
        }
        let overwritten =
            reader.is_linearizable && key.unplaced.definitely_set(reader.invoked, start);
        if !is_value && !overwritten {
            spans.push((start.max(from), end));
        } else if let Some(first) = earliest_delete(key, start, limit, last_set, reader)
            && first.max(from) < end
        {
            spans.push((first.max(from), end));
        }
        end = end.min(start);
        match position {
            None => return spans,
            Some(op_index) => position = op_index.checked_sub(1),
        }
    }
    vec![window]
}

/// Returns the lowest revision that an unplaced delete can have between two placed writes.
fn earliest_delete(
    key: &KeyLog,
    start: u64,
    limit: u64,
    last_set: u64,
    reader: Reader,
) -> Option<u64> {
    let deletes = key.unplaced.deletes(reader.completed, start);
    deletes
        .filter(|delete| delete.completed > last_set && delete.fits(start, limit))
        .map(|delete| delete.above.max(start) + 1)
        .min()
}

/// Intersects two lists of ranges. Both must be sorted latest first.
pub(super) fn intersect(one: &[Span], other: &[Span]) -> Vec<Span> {
    let mut shared = Vec::new();
    let (mut left, mut right) = (one.iter().peekable(), other.iter().peekable());
    while let (Some(&&(from, to)), Some(&&(begin, end))) = (left.peek(), right.peek()) {
        if from.max(begin) < to.min(end) {
            shared.push((from.max(begin), to.min(end)));
        }
        if from >= begin {
            left.next()
        } else {
            right.next()
        };
    }
    shared
}

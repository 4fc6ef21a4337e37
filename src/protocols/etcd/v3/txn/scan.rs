//! Collects, filters and sorts the keys of a range.

use bytes::Bytes;
use etcd_proto::Error;
use etcd_proto::etcdserverpb::RangeRequest;
use etcd_proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use serde::{Deserialize, Serialize};

use super::walk::{PIECE_KEYS, Walk};
use crate::operation::protobuf;
use crate::{Keyspace, Position, Version};

/// The read of one range. It holds pointers to the versions, and copies no value.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Scan {
    /// The request without its keys, which the walk has.
    #[serde(with = "protobuf")]
    options: RangeRequest,
    walk: Walk,
    /// The versions to return.
    pub found: Vec<Version>,
    /// The number of keys in the range, regardless of the limit and the filters.
    pub count: i64,
    /// Whether the limit has left keys out.
    pub has_more: bool,
    /// The encoded length of all versions that were found.
    pub(super) found_bytes: usize,
    #[serde(skip)]
    answer_bytes: usize,
}

impl Scan {
    /// A scan that sees all changes below `now`, unless the request names a revision.
    pub(super) fn new(request: &RangeRequest, now: Position) -> Self {
        let position = if request.revision > 0 { Position::after(request.revision) } else { now };
        Self {
            options: RangeRequest { key: Bytes::new(), range_end: Bytes::new(), ..*request },
            walk: Walk::new(&request.key, &request.range_end, position),
            found: Vec::new(),
            count: 0,
            has_more: false,
            found_bytes: 0,
            answer_bytes: 0,
        }
    }

    /// Whether the client wants no values.
    pub fn is_keys_only(&self) -> bool {
        self.options.keys_only
    }

    /// The length of the found versions as a repeated field of an answer. It is known when the scan is finished.
    pub fn answer_bytes(&self) -> usize {
        self.answer_bytes
    }

    fn limit(&self) -> usize {
        usize::try_from(self.options.limit).ok().filter(|limit| *limit > 0).unwrap_or(usize::MAX)
    }

    fn needs_sorting(&self) -> bool {
        self.options.sort_target() != SortTarget::Key
            || self.options.sort_order() == SortOrder::Descend
    }

    /// Returns false if the budget has ended before the range.
    pub(super) fn advance(
        &mut self,
        keyspace: &Keyspace,
        budget: &mut usize,
    ) -> Result<bool, Error> {
        let options = &self.options;
        let modified = [options.min_mod_revision, options.max_mod_revision];
        let created = [options.min_create_revision, options.max_create_revision];
        let has_filter = [modified, created] != [[0; 2]; 2];
        let wanted = if options.count_only {
            0
        } else if self.needs_sorting() && (has_filter || options.sort_order() != SortOrder::None) {
            usize::MAX
        } else {
            // One more key shows that there are more. Without an explicit order, etcd sorts only these.
            self.limit().saturating_add(1)
        };
        let passes = |version: &Version| {
            is_between(version.revision(), modified)
                && is_between(version.fields().create_revision, created)
        };
        self.walk.advance(keyspace, budget, |version| {
            self.count += 1;
            if self.found.len() < wanted && (!has_filter || passes(version)) {
                self.found_bytes = self.found_bytes.saturating_add(version.encoded().len());
                self.found.push(version.clone());
            }
            true
        })
    }

    /// Equal versions stay in the order of their keys.
    fn sort(&mut self) {
        if self.needs_sorting() {
            let (target, order) = (self.options.sort_target(), self.options.sort_order());
            self.found.sort_by(|left, right| {
                let ascending = match target {
                    SortTarget::Key => left.key().cmp(right.key()),
                    SortTarget::Version => left.fields().version.cmp(&right.fields().version),
                    SortTarget::Create => {
                        left.fields().create_revision.cmp(&right.fields().create_revision)
                    }
                    SortTarget::Mod => left.revision().cmp(&right.revision()),
                    SortTarget::Value => left.fields().value.cmp(right.fields().value),
                };
                if order == SortOrder::Descend { ascending.reverse() } else { ascending }
            });
        }
    }

    /// Drops the versions that a small limit will cut off anyway.
    pub(super) fn trim(&mut self) {
        if self.limit() < PIECE_KEYS && self.found.len() > self.limit() + 1 {
            self.sort();
            self.found.truncate(self.limit() + 1);
        }
    }

    /// Sorts, and applies the limit.
    pub(super) fn finish(&mut self) {
        self.sort();
        self.has_more = self.found.len() > self.limit();
        self.found.truncate(self.limit());
        let parts = self.found.iter().map(|version| version.encoded_parts(self.options.keys_only));
        let lengths = parts.map(|[start, end]| start.len() + end.len());
        self.answer_bytes =
            lengths.map(|length| 1 + prost::length_delimiter_len(length) + length).sum();
    }
}

/// A bound of 0 means that there is none.
fn is_between(revision: i64, [min, max]: [i64; 2]) -> bool {
    (min == 0 || revision >= min) && (max == 0 || revision <= max)
}

//! Remembers which queries had a large answer, so that they run on a thread for costly work when
//! they are repeated.
//!
//! The size of an answer is known only when the store has made it, which takes a tenth of a second
//! for a million keys. So the first read with a large answer delays small requests for that long.
//! Later reads of the same query, and blocking reads that wait for its changes, do not delay small
//! requests.

use std::collections::hash_map::RandomState;
use std::hash::BuildHasher as _;
use std::sync::atomic::{AtomicU64, Ordering};

use base::model::Query;

/// Maximum number of queries that are remembered. The hash of a query selects its slot. If two
/// queries have the same slot, the later query replaces the earlier one.
const SLOTS: usize = 256;

/// The queries that had a large answer when they were last read.
#[derive(Debug)]
pub(crate) struct LargeQueries {
    hasher: RandomState,
    hashes: [AtomicU64; SLOTS],
}

impl Default for LargeQueries {
    fn default() -> Self {
        Self { hasher: RandomState::new(), hashes: [const { AtomicU64::new(0) }; SLOTS] }
    }
}

/// The slot that stores whether one query had a large answer.
pub(crate) struct Remembered<'a> {
    hash: u64,
    slot: &'a AtomicU64,
}

impl LargeQueries {
    /// Finds the slot of a query.
    pub(crate) fn of(&self, query: &Query) -> Remembered<'_> {
        let hash = self.hasher.hash_one(query).max(1); // 0 marks an empty slot
        let slot = usize::try_from(hash % SLOTS as u64).unwrap_or_default();
        Remembered { hash, slot: &self.hashes[slot] }
    }
}

impl Remembered<'_> {
    /// Whether the last answer was large.
    pub(crate) fn is_large(&self) -> bool {
        self.slot.load(Ordering::Relaxed) == self.hash
    }

    /// Remembers whether the answer was large this time.
    pub(crate) fn set(&self, is_large: bool) {
        match (self.is_large(), is_large) {
            (false, true) => self.slot.store(self.hash, Ordering::Relaxed),
            (true, false) => self.slot.store(0, Ordering::Relaxed),
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_answer_is_remembered() {
        let queries = LargeQueries::default();
        let (one, other) = (Query::KvTree("a".to_owned()), Query::KvTree("b".to_owned()));
        assert!(!queries.of(&one).is_large());
        queries.of(&one).set(true);
        assert!(queries.of(&one).is_large() && !queries.of(&other).is_large());
        queries.of(&other).set(false);
        queries.of(&one).set(false);
        assert!(!queries.of(&one).is_large());
    }
}

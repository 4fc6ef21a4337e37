//! Encoded answers about services, which stay valid until the service changes.
//!
//! Each answer is stored with the index of the query result that it was made from. Before an answer
//! is used, the current index of the service is looked up, which costs no more than the look-up of
//! the answer. So an answer is never older than the result of a read would be, and a new
//! registration is visible immediately. If answers expired after some time instead, a new
//! registration could be invisible for that time. A subscription for each cached service would save
//! the look-up of the index, but for a moment after a change, this server would send old answers.

use std::sync::Arc;

use base::limits::{DNS_CACHE_ANSWER_BYTES_MAX, DNS_CACHE_BYTES_MAX, DNS_CACHE_ENTRIES_MAX};
use base::model::Index;
use hickory_proto::rr::{Name, RecordType};
use parking_lot::Mutex;

use super::encoded::EncodedAnswer;
use super::lru::LruCache;

/// Everything in a question about a service that its answer depends on. The transport and the size
/// that the client accepts are not part of the key, because they matter only for truncation.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Key {
    /// The service, in lower case.
    pub(super) name: String,
    /// The tag, in lower case.
    pub(super) tag: Option<String>,
    /// The type of the records.
    pub(super) kind: RecordType,
    /// The domain of the names in the answer.
    pub(super) zone: Name,
}

impl Key {
    fn memory_bytes(&self) -> usize {
        self.name.len() + self.tag.as_ref().map_or(0, String::len) + size_of::<(Self, Entry)>()
    }
}

/// A cache of encoded answers. Its size is limited by [`DNS_CACHE_ENTRIES_MAX`] and
/// [`DNS_CACHE_BYTES_MAX`].
#[derive(Debug)]
pub(super) struct AnswerCache(Mutex<LruCache<Key, Entry>>);

#[derive(Debug)]
struct Entry {
    index: Index,
    answer: Arc<EncodedAnswer>,
}

impl Default for AnswerCache {
    fn default() -> Self {
        Self(Mutex::new(LruCache::new(DNS_CACHE_ENTRIES_MAX, DNS_CACHE_BYTES_MAX)))
    }
}

impl AnswerCache {
    /// The answer for `key`, if it is still valid at the current `index` of the service.
    pub(super) fn get(&self, key: &Key, index: Index) -> Option<Arc<EncodedAnswer>> {
        let mut entries = self.0.lock();
        let entry = entries.get(key).filter(|entry| is_valid(entry.index, index))?;
        Some(Arc::clone(&entry.answer))
    }

    /// Returns the answer for `key` and the index of its data, if this index is between `from` and
    /// `to` (inclusive).
    pub(super) fn get_between(
        &self,
        key: &Key,
        from: Index,
        to: Index,
    ) -> Option<(Arc<EncodedAnswer>, Index)> {
        let mut entries = self.0.lock();
        let entry = entries.get(key).filter(|entry| (from..=to).contains(&entry.index))?;
        Some((Arc::clone(&entry.answer), entry.index))
    }

    /// The number of records in the last answer for `key`, even if that answer is not valid any
    /// more. 0 if the cache has no answer for `key`.
    pub(super) fn last_answer_count(&self, key: &Key) -> usize {
        self.0.lock().get(key).map_or(0, |entry| entry.answer.answer_count())
    }

    /// Adds an answer, unless it is too large or the cache has a newer one.
    pub(super) fn put(&self, key: Key, index: Index, answer: &Arc<EncodedAnswer>) {
        if answer.memory_bytes() > DNS_CACHE_ANSWER_BYTES_MAX {
            return;
        }
        let mut entries = self.0.lock();
        if entries.get(&key).is_none_or(|entry| entry.index < index) {
            let bytes = key.memory_bytes() + answer.memory_bytes();
            entries.put(key, Entry { index, answer: Arc::clone(answer) }, bytes);
        }
    }
}

/// Whether an answer from data with the index `of` is valid when the current index of the service
/// is `now`.
pub(super) fn is_valid(of: Index, now: Index) -> bool {
    of == now
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(name: &str) -> Key {
        Key { name: name.to_owned(), tag: None, kind: RecordType::A, zone: Name::root() }
    }

    fn answer(bytes: usize) -> Arc<EncodedAnswer> {
        Arc::new(EncodedAnswer::of_size(bytes))
    }

    #[test]
    fn only_an_answer_of_the_index_is_given() {
        let cache = AnswerCache::default();
        assert!(cache.get(&key("a"), Index(1)).is_none());
        cache.put(key("a"), Index(5), &answer(1));
        assert!(cache.get(&key("a"), Index(5)).is_some());
        assert!(cache.get(&key("a"), Index(6)).is_none(), "the service has changed since");
        assert!(cache.get(&key("A"), Index(5)).is_none());
        cache.put(key("a"), Index(4), &answer(1));
        assert!(cache.get(&key("a"), Index(5)).is_some(), "an older answer does not replace it");
        cache.put(key("a"), Index(7), &answer(1));
        assert!(cache.get(&key("a"), Index(7)).is_some());
        let between = |from, to| cache.get_between(&key("a"), Index(from), Index(to)).is_some();
        assert!(between(6, 8) && between(7, 7) && !between(8, 9) && !between(1, 6));
    }

    #[test]
    fn size_is_limited() {
        let cache = AnswerCache::default();
        for at in 0..300 {
            cache.put(key(&at.to_string()), Index(2), &answer(DNS_CACHE_ANSWER_BYTES_MAX));
            assert!(cache.0.lock().size().1 <= DNS_CACHE_BYTES_MAX);
        }
        cache.put(key("long"), Index(1), &answer(DNS_CACHE_ANSWER_BYTES_MAX + 1));
        assert!(cache.get(&key("long"), Index(1)).is_none());
    }
}

//! A cache that limits the number of its entries and their bytes, and removes entries that were not
//! used recently.

use std::borrow::Borrow;
use std::collections::HashMap;
use std::hash::Hash;

/// An approximate LRU cache.
///
/// The cache has two generations. New entries belong to the young generation, and a read moves an
/// entry from the old generation to the young one. When the young generation is full, it replaces
/// the old generation, whose entries are removed. So the cache doesn't have to keep its entries in
/// order of use.
#[derive(Debug)]
pub(super) struct LruCache<K, V> {
    young: Generation<K, V>,
    old: Generation<K, V>,
    entries_max: usize,
    bytes_max: usize,
}

#[derive(Debug)]
struct Generation<K, V> {
    entries: HashMap<K, Entry<V>>,
    bytes: usize,
}

#[derive(Debug)]
struct Entry<V> {
    value: V,
    bytes: usize,
}

impl<K, V> Default for Generation<K, V> {
    fn default() -> Self {
        Self { entries: HashMap::new(), bytes: 0 }
    }
}

impl<K: Hash + Eq, V> LruCache<K, V> {
    /// The limits apply to both generations together.
    pub(super) fn new(entries_max: usize, bytes_max: usize) -> Self {
        Self { young: Generation::default(), old: Generation::default(), entries_max, bytes_max }
    }

    pub(super) fn get<Q: Hash + Eq + ?Sized>(&mut self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        if !self.young.entries.contains_key(key) {
            let (key, entry) = self.old.entries.remove_entry(key)?;
            self.old.bytes -= entry.bytes;
            self.put(key, entry.value, entry.bytes);
        }
        self.young.entries.get(key).map(|entry| &entry.value)
    }

    /// Adds or replaces an entry. `bytes` is the approximate size of its key and value.
    pub(super) fn put(&mut self, key: K, value: V, bytes: usize) {
        if let Some(replaced) = self.young.entries.remove(&key) {
            self.young.bytes -= replaced.bytes;
        }
        let is_full = self.young.entries.len() >= self.entries_max / 2
            || self.young.bytes + bytes > self.bytes_max / 2;
        if is_full {
            self.old = std::mem::take(&mut self.young);
        }
        self.young.bytes += bytes;
        self.young.entries.insert(key, Entry { value, bytes });
    }

    /// The number of entries, and their bytes.
    #[cfg(test)]
    pub(super) fn size(&self) -> (usize, usize) {
        (self.young.entries.len() + self.old.entries.len(), self.young.bytes + self.old.bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn size_is_limited_and_used_entries_stay() {
        let mut cache = LruCache::new(100, 10_000);
        for at in 0..1_000 {
            cache.put(at.to_string(), at, 10);
            assert_eq!(cache.get("0"), Some(&0), "read in each round: {at}");
            assert!(cache.size().0 <= 100);
        }
        assert_eq!(cache.get("1"), None);
        for at in 0..1_000 {
            cache.put(at.to_string(), at, 900);
            assert!(cache.size().1 <= 10_000);
        }
        cache.put("999".to_owned(), 7, 900);
        assert_eq!(cache.get("999"), Some(&7));
    }
}

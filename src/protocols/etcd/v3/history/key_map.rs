//! An ordered map whose keys are those of versions.
//!
//! A key lives in its version's allocation, so each comparison with it may miss the processor's cache. This
//! map avoids most of these comparisons. Its entries are in sorted leaves, whose keys usually share a long prefix.
//! For each key, a leaf has the **head**: the four bytes after that prefix. A search reads only keys with an equal head.
//!
//! The leaves are in one list. A leaf that splits or ends moves the later ones, which copies up to
//! 800 KB with a million keys. That is rare, and costs less than another level of pointers in every search.

use std::ops::Bound;

use super::{KeyRange, Version};

/// The most entries of a leaf. An insertion moves half of them on average.
const LEAF_ENTRIES_MAX: usize = 256;
/// A leaf grows by this many entries at a time, so that little of its memory is unused.
const LEAF_GROWTH: usize = 32;

/// A key with its value.
pub(super) struct Entry<V> {
    /// A replacement must have the same key.
    pub(super) version: Version,
    pub(super) value: V,
}

/// Entries in the order of their keys. A leaf in the map is never empty.
struct Leaf<V> {
    /// All keys share this many bytes at their start.
    prefix_length: usize,
    /// The head of each entry.
    heads: Vec<u32>,
    entries: Vec<Entry<V>>,
}

/// A key that is above all keys of one leaf, and above none of the next.
struct Separator {
    /// A copy of the first bytes, which decides most comparisons.
    start: [u64; 4],
    key: Box<[u8]>,
}

/// Where a key is or belongs.
#[derive(Default)]
struct Place {
    leaf: usize,
    index: usize,
}

pub(super) struct KeyMap<V> {
    leaves: Vec<Leaf<V>>,
    /// One between each two leaves.
    separators: Vec<Separator>,
    len: usize,
}

impl<V> Default for KeyMap<V> {
    fn default() -> Self {
        Self { leaves: Vec::new(), separators: Vec::new(), len: 0 }
    }
}

impl<V> KeyMap<V> {
    pub(super) fn len(&self) -> usize {
        self.len
    }

    /// The index of the leaf in which `key` is or belongs.
    fn leaf_of(&self, key: &[u8]) -> usize {
        let start = start_of(key);
        self.separators
            .partition_point(|separator| (&separator.start, &*separator.key) <= (&start, key))
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<&Entry<V>> {
        let leaf = self.leaves.get(self.leaf_of(key))?;
        Some(&leaf.entries[leaf.search(key).ok()?])
    }

    pub(super) fn get_mut(&mut self, key: &[u8]) -> Option<&mut Entry<V>> {
        let number = self.leaf_of(key);
        let leaf = self.leaves.get_mut(number)?;
        let index = leaf.search(key).ok()?;
        Some(&mut leaf.entries[index])
    }

    /// The entries of a range, in their order.
    pub(super) fn range(&self, range: KeyRange<'_>) -> impl Iterator<Item = &Entry<V>> {
        let start = range.start();
        let (single, first, end) = match range.end() {
            // Only the range of one key includes its end.
            Bound::Included(key) => (self.get(key), Place::default(), Place::default()),
            Bound::Excluded(end) => (None, self.place(start), self.place(end)),
            Bound::Unbounded => {
                (None, self.place(start), Place { leaf: self.leaves.len(), index: 0 })
            }
        };
        let pieces = (first.leaf..=end.leaf).filter_map(move |leaf| {
            let entries = &self.leaves.get(leaf)?.entries;
            let from = if leaf == first.leaf { first.index } else { 0 };
            let to = if leaf == end.leaf { end.index } else { entries.len() };
            Some(&entries[from..to])
        });
        single.into_iter().chain(pieces.flatten())
    }

    fn place(&self, key: &[u8]) -> Place {
        let leaf = self.leaf_of(key);
        Place { leaf, index: self.leaves.get(leaf).map_or(0, |leaf| leaf.rank(key)) }
    }

    /// Adds an entry for the key of `version`, which must have none.
    pub(super) fn insert(&mut self, version: Version, value: V) {
        self.len += 1;
        let number = self.leaf_of(version.key());
        let entry = Entry { version, value };
        let Some(leaf) = self.leaves.get_mut(number) else {
            self.leaves.push(Leaf::new(vec![entry]));
            return;
        };
        leaf.insert(entry);
        if leaf.entries.len() == LEAF_ENTRIES_MAX {
            let (separator, upper) = leaf.split();
            self.separators.insert(number, separator);
            self.leaves.insert(number + 1, upper);
        }
    }

    pub(super) fn remove(&mut self, key: &[u8]) {
        let number = self.leaf_of(key);
        let Some(leaf) = self.leaves.get_mut(number) else { return };
        let Ok(index) = leaf.search(key) else { return };
        leaf.remove(index);
        self.len -= 1;
        if leaf.entries.is_empty() {
            self.leaves.remove(number);
            if !self.separators.is_empty() {
                self.separators.remove(number.saturating_sub(1));
            }
        }
    }
}

impl<V> Leaf<V> {
    /// Finds the prefix and the heads of sorted entries.
    fn new(entries: Vec<Entry<V>>) -> Self {
        let ends = entries.first().zip(entries.last());
        let prefix_length =
            ends.map_or(0, |(first, last)| common_length(first.version.key(), last.version.key()));
        let heads = entries.iter().map(|entry| head(entry.version.key(), prefix_length)).collect();
        Self { prefix_length, heads, entries }
    }

    fn prefix(&self) -> &[u8] {
        &self.entries[0].version.key()[..self.prefix_length]
    }

    /// A binary search. The place of a missing key is right only if that key has the prefix.
    fn search(&self, key: &[u8]) -> Result<usize, usize> {
        let head = head(key, self.prefix_length);
        let from = self.heads.partition_point(|other| *other < head);
        let count = self.heads[from..].iter().take_while(|other| **other == head).count();
        let candidates = &self.entries[from..from + count];
        match candidates.binary_search_by(|entry| entry.version.key().cmp(key)) {
            Ok(index) => Ok(from + index),
            Err(index) => Err(from + index),
        }
    }

    /// The number of entries before `key`.
    fn rank(&self, key: &[u8]) -> usize {
        let prefix = self.prefix();
        if key.starts_with(prefix) {
            self.search(key).unwrap_or_else(|place| place)
        } else if key < prefix {
            0
        } else {
            self.entries.len()
        }
    }

    fn insert(&mut self, entry: Entry<V>) {
        let key = entry.version.key();
        let index = self.rank(key);
        let has_prefix = key.starts_with(self.prefix());
        if self.entries.len() == self.entries.capacity() {
            self.entries.reserve_exact(LEAF_GROWTH.min(self.entries.len()));
        }
        self.heads.insert(index, head(key, self.prefix_length));
        self.entries.insert(index, entry);
        if !has_prefix {
            *self = Self::new(std::mem::take(&mut self.entries));
        }
    }

    fn remove(&mut self, index: usize) {
        self.heads.remove(index);
        self.entries.remove(index);
        if self.entries.len() < self.entries.capacity() / 2 {
            self.heads.shrink_to_fit();
            self.entries.shrink_to_fit();
        }
    }

    /// Moves the upper half into a new leaf. Returns it with the shortest separator between the halves.
    fn split(&mut self) -> (Separator, Self) {
        let mut lower = std::mem::take(&mut self.entries);
        let middle = lower.len() / 2;
        let first_upper = lower[middle].version.key();
        let shared = common_length(lower[middle - 1].version.key(), first_upper);
        let key = &first_upper[..=shared];
        let separator = Separator { start: start_of(key), key: key.into() };
        let upper = lower.split_off(middle);
        lower.shrink_to_fit();
        *self = Self::new(lower);
        (separator, Self::new(upper))
    }
}

/// The first bytes, padded with zeros. If these are smaller for one key than for another, so is the key.
fn padded<const N: usize>(key: &[u8]) -> [u8; N] {
    let mut bytes = [0; N];
    let count = key.len().min(N);
    bytes[..count].copy_from_slice(&key[..count]);
    bytes
}

fn head(key: &[u8], prefix_length: usize) -> u32 {
    u32::from_be_bytes(padded(key.get(prefix_length..).unwrap_or_default()))
}

fn start_of(key: &[u8]) -> [u64; 4] {
    let bytes = padded::<32>(key);
    std::array::from_fn(|index| u64::from_be_bytes(bytes.as_chunks().0[index]))
}

fn common_length(one: &[u8], other: &[u8]) -> usize {
    one.iter().zip(other).take_while(|(one, other)| one == other).count()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use etcd_proto::mvccpb::KeyValue;
    use rand::rngs::StdRng;
    use rand::{RngExt as _, SeedableRng as _};

    use super::*;
    use crate::Position;

    /// Keys that are prefixes of each other, end in zeros, or differ only after their heads.
    fn random_key(random: &mut StdRng) -> Vec<u8> {
        let parts: [&[u8]; 6] =
            [b"\0", b"a", b"b", b"\xff", b"/registry/pods/", b"\0\0\0\0\0\0\0\0"];
        let count = random.random_range(1..=6);
        (0..count).flat_map(|_| parts[random.random_range(0..parts.len())]).copied().collect()
    }

    fn version(key: &[u8]) -> Version {
        let pair = KeyValue { key: key.to_vec().into(), version: 1, ..KeyValue::default() };
        Version::new(Position::first_of(2), &pair)
    }

    fn compare_ranges(map: &KeyMap<u32>, model: &BTreeMap<Vec<u8>, u32>, random: &mut StdRng) {
        let start = random_key(random);
        for end in [Vec::new(), vec![0], start.clone(), random_key(random)] {
            let range = KeyRange::new(&start, &end);
            let found: Vec<_> = map.range(range).map(|entry| entry.value).collect();
            let wanted = model.iter().filter(|(key, _)| range.contains(key));
            assert_eq!(found, wanted.map(|(_, value)| *value).collect::<Vec<_>>(), "{range:?}");
        }
    }

    #[test]
    fn map_agrees_with_a_btree_while_it_grows_and_shrinks() {
        let mut random = StdRng::seed_from_u64(1);
        let mut map = KeyMap::default();
        let mut model = BTreeMap::new();
        for step in 0..20_000 {
            let key = random_key(&mut random);
            assert_eq!(map.get(&key).map(|entry| &entry.value), model.get(&key), "{key:?}");
            match map.get_mut(&key) {
                Some(entry) => entry.value = step,
                None => map.insert(version(&key), step),
            }
            model.insert(key, step);
            if step % 500 == 0 {
                compare_ranges(&map, &model, &mut random);
            }
            if step % 5_000 == 4_999 {
                // This empties whole leaves, also the first one.
                assert!(map.leaves.len() > 10);
                let limit = random_key(&mut random);
                for (key, _) in model.extract_if(.., |key, value| *key < limit || *value % 3 > 0) {
                    map.remove(&key);
                }
                compare_ranges(&map, &model, &mut random);
            }
            assert_eq!(map.len(), model.len());
        }
        for key in model.keys() {
            map.remove(key);
        }
        assert_eq!((map.len(), map.leaves.len()), (0, 0));
    }
}

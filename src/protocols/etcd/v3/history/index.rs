//! Finds versions by their key and by their lease.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound;

use super::key_map::{self, KeyMap};
use super::version::ByKey;
use super::{KeyRange, Position, Version, Versions};

/// The versions of a key after its oldest one. Most keys have none, and pay only for a pointer.
#[derive(Default)]
struct Newer(VecDeque<Version>);

/// The versions with their indexes.
#[derive(Default)]
pub(crate) struct History {
    versions: Versions,
    /// The version of each entry is the oldest one of its key.
    keys: KeyMap<Option<Box<Newer>>>,
    /// The current versions that have a lease, by its id.
    attached: BTreeMap<i64, BTreeSet<ByKey>>,
    live_keys: u64,
    cost: u64,
}

/// The versions of one key.
#[derive(Clone, Copy)]
pub(crate) struct KeyVersions<'a> {
    oldest: &'a Version,
    newer: Option<&'a Newer>,
}

impl<'a> KeyVersions<'a> {
    fn new(entry: &'a key_map::Entry<Option<Box<Newer>>>) -> Self {
        Self { oldest: &entry.version, newer: entry.value.as_deref() }
    }

    pub(crate) fn key(self) -> &'a [u8] {
        self.oldest.key()
    }

    /// The key's value after all changes below `position`.
    pub(crate) fn before(self, position: Position) -> Option<&'a Version> {
        let is_before = |version: &Version| version.position() < position;
        let newer = self.newer.and_then(|Newer(newer)| match newer.back() {
            Some(newest) if is_before(newest) => Some(newest),
            _ => newer.get(newer.partition_point(is_before).checked_sub(1)?),
        });
        let version = newer.unwrap_or(self.oldest);
        (is_before(version) && !version.is_tombstone()).then_some(version)
    }
}

impl History {
    pub(crate) fn versions(&self) -> &Versions {
        &self.versions
    }

    pub(crate) fn live_keys(&self) -> u64 {
        self.live_keys
    }

    /// The number of keys, including the deleted ones that still have a history.
    pub(crate) fn indexed_keys(&self) -> usize {
        self.keys.len()
    }

    pub(crate) fn cost(&self) -> u64 {
        self.cost
    }

    /// The value of `key` after all changes below `position`.
    pub(crate) fn before(&self, key: &[u8], position: Position) -> Option<&Version> {
        KeyVersions::new(self.keys.get(key)?).before(position)
    }

    pub(crate) fn version_count(&self, key: &[u8]) -> usize {
        self.keys
            .get(key)
            .map_or(0, |entry| 1 + entry.value.as_ref().map_or(0, |newer| newer.0.len()))
    }

    pub(crate) fn range(&self, range: KeyRange<'_>) -> impl Iterator<Item = KeyVersions<'_>> {
        self.keys.range(range).map(KeyVersions::new)
    }

    /// The keys of a lease in their order, from `start` on.
    pub(crate) fn attached(&self, lease: i64, start: &[u8]) -> impl Iterator<Item = &Version> {
        let bounds = (Bound::Included(start), Bound::Unbounded);
        let keys = self.attached.get(&lease).map(|keys| keys.range::<[u8], _>(bounds));
        keys.into_iter().flatten().map(|key| &key.0)
    }

    /// Adds a version whose position is above all others.
    pub(crate) fn push(&mut self, version: Version) {
        let replaced = if let Some(entry) = self.keys.get_mut(version.key()) {
            let replaced = KeyVersions::new(entry).before(version.position()).cloned();
            entry.value.get_or_insert_default().0.push_back(version.clone());
            replaced
        } else {
            self.keys.insert(version.clone(), None);
            None
        };
        if let Some(replaced) = replaced {
            self.live_keys -= 1;
            self.detach(&replaced);
        }
        let lease = version.fields().lease;
        if lease != 0 {
            self.attached.entry(lease).or_default().insert(ByKey(version.clone()));
        }
        self.live_keys += u64::from(!version.is_tombstone());
        self.cost += version.cost();
        self.versions.push(version);
    }

    fn detach(&mut self, version: &Version) {
        if let Entry::Occupied(mut keys) = self.attached.entry(version.fields().lease) {
            keys.get_mut().remove(version.key());
            if keys.get().is_empty() {
                keys.remove();
            }
        }
    }

    /// Removes the oldest version of `key` if it is below `limit`, and returns its position.
    /// The caller makes sure that this is not the key's current value.
    pub(crate) fn remove_oldest(&mut self, key: &[u8], limit: Position) -> Option<Position> {
        let entry = self.keys.get_mut(key).filter(|entry| entry.version.position() < limit)?;
        let oldest = entry.version.clone();
        if let Some(mut newer) = entry.value.take()
            && let Some(next) = newer.0.pop_front()
        {
            if newer.0.len() < newer.0.capacity() / 4 {
                newer.0.shrink_to_fit();
            }
            entry.version = next;
            entry.value = (!newer.0.is_empty()).then_some(newer);
        } else {
            self.keys.remove(key);
        }
        self.cost -= oldest.cost();
        self.versions.remove(oldest.position());
        Some(oldest.position())
    }
}

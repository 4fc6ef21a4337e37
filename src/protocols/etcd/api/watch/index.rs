//! Finds the watchers of a key without looking at the others.
//!
//! Watchers of the same keys form a group. A group is filed under its *stem*, a prefix that all its keys
//! share. For a watch of one key or of a prefix, that is the key or the prefix itself. A key is then looked up
//! once for each length of stem in use. An interval tree would also separate arbitrary ranges with the same stem,
//! but clients hardly watch those.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use etcd_v3::Change;

use super::outbox::Events;
use super::watcher::Watcher;

/// Stems are cut to this length, which bounds the lookups for one key.
const STEM_BYTES_MAX: usize = 512;

/// A range of keys that is not empty.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Keys {
    start: Bytes,
    /// The first key after the range.
    end: Option<Bytes>,
}

impl Keys {
    /// Reads the protocol's form of a range. It copies the keys, so that they don't hold a connection's buffer.
    pub(super) fn new(key: &[u8], range_end: &[u8]) -> Option<Self> {
        let end = match range_end {
            [] => Some([key, &[0]].concat().into()),
            [0] => None,
            end if end > key => Some(Bytes::copy_from_slice(end)),
            _ => return None,
        };
        Some(Self { start: Bytes::copy_from_slice(key), end })
    }

    pub(super) fn bytes(&self) -> usize {
        self.start.len() + self.end.as_ref().map_or(0, Bytes::len)
    }

    fn stem(&self) -> Bytes {
        let Some(end) = &self.end else { return Bytes::new() };
        let common = self.start.iter().zip(end).take_while(|(one, other)| one == other).count();
        let is_prefix = matches!((&self.start[common..], &end[common..]), ([last, ..], [after]) if after - last == 1);
        self.start.slice(..(common + usize::from(is_prefix)).min(STEM_BYTES_MAX))
    }
}

type Group = BTreeMap<(u64, i64), Arc<Watcher>>;

/// A set of watchers.
#[derive(Default)]
pub(super) struct Index {
    /// The groups by the length of their stem, their stem, and their keys. No map in it is empty.
    groups: BTreeMap<usize, BTreeMap<Bytes, BTreeMap<Keys, Group>>>,
    len: usize,
}

impl Index {
    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub(super) fn insert(&mut self, watcher: Arc<Watcher>) {
        let stem = watcher.keys.stem();
        let groups = self.groups.entry(stem.len()).or_default().entry(stem).or_default();
        let group = groups.entry(watcher.keys.clone()).or_default();
        self.len += usize::from(group.insert(watcher.name(), watcher).is_none());
    }

    pub(super) fn remove(&mut self, watcher: &Watcher) {
        let stem = watcher.keys.stem();
        let Some(stems) = self.groups.get_mut(&stem.len()) else { return };
        let Some(groups) = stems.get_mut(&stem) else { return };
        let Some(group) = groups.get_mut(&watcher.keys) else { return };
        self.len -= usize::from(group.remove(&watcher.name()).is_some());
        if group.is_empty() {
            groups.remove(&watcher.keys);
        }
        if groups.is_empty() {
            stems.remove(&stem);
        }
        if stems.is_empty() {
            self.groups.remove(&stem.len());
        }
    }

    pub(super) fn watchers(&self) -> impl Iterator<Item = &Arc<Watcher>> {
        self.groups
            .values()
            .flat_map(BTreeMap::values)
            .flat_map(BTreeMap::values)
            .flat_map(BTreeMap::values)
    }

    /// The groups that watch `key`.
    pub(super) fn groups_of<'a>(
        &'a self,
        key: &'a [u8],
    ) -> impl Iterator<Item = (&'a Keys, &'a Group)> {
        self.groups
            .range(..=key.len())
            .filter_map(|(length, stems)| stems.get(&key[..*length]))
            .flat_map(move |groups| groups.iter().take_while(move |(keys, _)| keys.start <= key))
            .filter(move |(keys, _)| keys.end.as_ref().is_none_or(|end| *end > key))
    }

    /// Calls `deliver` for each watcher that needs some of `changes`, which are complete up to `revision`.
    pub(super) fn distribute(
        &self,
        changes: &[Change],
        revision: i64,
        mut deliver: impl FnMut(&Arc<Watcher>, Events),
    ) {
        let mut matches = BTreeMap::new();
        for change in changes {
            for (keys, group) in self.groups_of(change.version.key()) {
                matches.entry(keys).or_insert((group, Vec::new())).1.push(change.clone());
            }
        }
        for (group, changes) in matches.into_values() {
            let shared: Arc<[Change]> = changes.into();
            for watcher in group.values() {
                let first =
                    shared.partition_point(|change| change.version.revision() < watcher.next());
                let (options, part) = (watcher.options, first..shared.len());
                let events = Events { options, revision, shared: Arc::clone(&shared), part };
                if events.changes().next().is_some() {
                    deliver(watcher, events);
                }
            }
        }
    }
}

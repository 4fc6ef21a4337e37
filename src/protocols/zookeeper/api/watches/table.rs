//! Finds the watches that an event triggers, without visiting any others.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use zookeeper_proto::{EventKind, path};

use crate::limits::WATCH_BYTES_MAX;

/// The memory of a watch without its path, in bytes.
const WATCH_BYTES: usize = 224;

/// A connection, as the id and the epoch of its session.
pub(super) type Watcher = (i64, u64);

/// What a watch waits for. A persistent watch has two halves, which a client can remove separately.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    Data,
    Children,
    PersistentData,
    PersistentChildren,
    Recursive,
}

impl Kind {
    pub(crate) const PERSISTENT: &[Self] = &[Self::PersistentData, Self::PersistentChildren];
    const OF_DATA: &[Self] = &[Self::Data, Self::PersistentData, Self::Recursive];
    const OF_CHILDREN: &[Self] = &[Self::Children, Self::PersistentChildren];
    const ALL: &[Self] = &[
        Self::Data,
        Self::Children,
        Self::PersistentData,
        Self::PersistentChildren,
        Self::Recursive,
    ];

    /// The kinds that `checkWatches` and `removeWatches` mean by `code`. Clients of 3.9 send the last two.
    pub(crate) fn selected_by(code: i32) -> Option<&'static [Self]> {
        match code {
            1 => Some(Self::OF_CHILDREN),
            2 => Some(Self::OF_DATA),
            3 => Some(Self::ALL),
            4 => Some(Self::PERSISTENT),
            5 => Some(&[Self::Recursive]),
            _ => None,
        }
    }

    fn triggered_by(event: EventKind) -> &'static [Self] {
        match event {
            EventKind::Created | EventKind::DataChanged => Self::OF_DATA,
            EventKind::ChildrenChanged => Self::OF_CHILDREN,
            EventKind::Deleted => Self::ALL,
        }
    }
}

#[derive(Default)]
struct Owned {
    watches: BTreeSet<(Kind, Arc<str>)>,
    bytes: usize,
}

#[derive(Default)]
pub(super) struct Table {
    /// For each kind, the watchers of each path.
    by_path: [HashMap<Arc<str>, BTreeSet<Watcher>>; Kind::ALL.len()],
    by_watcher: BTreeMap<Watcher, Owned>,
    bytes: usize,
}

impl Table {
    pub(super) fn contains(&self, watcher: Watcher, kind: Kind, path: &str) -> bool {
        self.by_path[kind as usize].get(path).is_some_and(|watchers| watchers.contains(&watcher))
    }

    pub(super) fn has_watches(&self, watcher: Watcher) -> bool {
        self.by_watcher.contains_key(&watcher)
    }

    /// Sets all these watches, or returns false if they would exceed a limit.
    pub(super) fn add(
        &mut self,
        watcher: Watcher,
        kinds: &[Kind],
        path: &str,
        limit: usize,
    ) -> bool {
        let new = kinds.iter().filter(|kind| !self.contains(watcher, **kind, path)).count();
        let bytes = new * (WATCH_BYTES + path.len());
        let (own_count, own_bytes) = self
            .by_watcher
            .get(&watcher)
            .map_or((0, 0), |owned| (owned.watches.len(), owned.bytes));
        if own_count + new > limit
            || own_bytes + bytes > WATCH_BYTES_MAX / 4
            || self.bytes + bytes > WATCH_BYTES_MAX
        {
            return false;
        }
        let owned = self.by_watcher.entry(watcher).or_default();
        owned.bytes += bytes;
        self.bytes += bytes;
        for &kind in kinds {
            let entry = self.by_path[kind as usize].entry(path.into());
            owned.watches.insert((kind, Arc::clone(entry.key())));
            entry.or_default().insert(watcher);
        }
        true
    }

    /// Returns whether the watch was set.
    pub(super) fn remove(&mut self, watcher: Watcher, kind: Kind, path: &Arc<str>) -> bool {
        let paths = &mut self.by_path[kind as usize];
        let (Some(watchers), Some(owned)) =
            (paths.get_mut(path), self.by_watcher.get_mut(&watcher))
        else {
            return false;
        };
        if !watchers.remove(&watcher) {
            return false;
        }
        if watchers.is_empty() {
            paths.remove(path);
        }
        owned.watches.remove(&(kind, Arc::clone(path)));
        owned.bytes -= WATCH_BYTES + path.len();
        self.bytes -= WATCH_BYTES + path.len();
        if owned.watches.is_empty() {
            self.by_watcher.remove(&watcher);
        }
        true
    }

    /// Removes one watch of the watcher, and returns whether it had one.
    pub(super) fn remove_any(&mut self, watcher: Watcher) -> bool {
        let first = self.by_watcher.get(&watcher).and_then(|owned| owned.watches.first()).cloned();
        first.is_some_and(|(kind, path)| self.remove(watcher, kind, &path))
    }

    /// Returns each watcher of the event once, and removes the one-shot watches that it triggers.
    pub(super) fn trigger(&mut self, event: EventKind, path: &Arc<str>) -> Vec<Watcher> {
        let mut found = Vec::new();
        for &kind in Kind::triggered_by(event) {
            let (start, paths) = (found.len(), &self.by_path[kind as usize]);
            found.extend(paths.get(path).into_iter().flatten().copied());
            match kind {
                Kind::Data | Kind::Children => {
                    for watcher in &found[start..] {
                        self.remove(*watcher, kind, path);
                    }
                }
                Kind::Recursive if !paths.is_empty() => {
                    let ancestors =
                        std::iter::successors(path::split(path), |(parent, _)| path::split(parent));
                    found.extend(ancestors.filter_map(|(parent, _)| paths.get(parent)).flatten());
                }
                _ => {}
            }
        }
        found.sort_unstable();
        found.dedup();
        found
    }

    pub(super) fn count(&self) -> usize {
        self.by_watcher.values().map(|owned| owned.watches.len()).sum()
    }

    /// The sessions and paths of the watches of data, which are those that ZooKeeper lists.
    pub(super) fn list(&self) -> Vec<(i64, Arc<str>)> {
        let mut list = Vec::new();
        for ((session, _), owned) in &self.by_watcher {
            let of_data = owned.watches.iter().filter(|(kind, _)| Kind::OF_DATA.contains(kind));
            list.extend(of_data.map(|(_, path)| (*session, Arc::clone(path))));
        }
        list
    }
}

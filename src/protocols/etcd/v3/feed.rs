//! Keeps a compaction from overtaking the task that hands changes to watchers.
//!
//! That task reads the history after the store has applied a batch of operations, and the same batch may
//! have compacted it. So the task leaves its position here, and a compaction sets aside what it has not read.
//! This is local to one server: it is in no row, and no reply depends on it.

use parking_lot::Mutex;

use crate::{Keyspace, Position, Version};

/// The most changes that are set aside. A reader that is further behind loses its place.
const SPARED_MAX: usize = 1 << 20;

/// An event of a watch.
#[derive(Clone)]
pub struct Change {
    /// The new version of the key, or its tombstone.
    pub version: Version,
    /// The version that it replaces, unless that is compacted.
    pub previous: Option<Version>,
}

/// The place of the one reader.
#[derive(Default)]
pub(crate) struct Feed(Mutex<Option<Unread>>);

/// What the reader of the changes has still to read.
pub struct Unread {
    /// The changes that compactions have set aside.
    pub spared: Vec<Change>,
    /// Where the history continues after them.
    pub next: Position,
}

impl Keyspace {
    /// The event that has made this version.
    pub fn change(&self, version: &Version) -> Change {
        Change { version: version.clone(), previous: self.previous(version).cloned() }
    }

    /// Keeps all changes from `next` on, until [`Keyspace::take_unread`] is called.
    pub fn keep_unread(&self, next: Position) {
        *self.feed.0.lock() = Some(Unread { spared: Vec::new(), next });
    }

    /// Ends [`Keyspace::keep_unread`]. A keyspace that was loaded since then returns `None`.
    pub fn take_unread(&self) -> Option<Unread> {
        self.feed.0.lock().take()
    }

    /// Sets aside the unread changes that a compaction at `revision` is about to affect.
    pub(crate) fn spare_unread(&self, revision: i64) {
        let mut unread = self.feed.0.lock();
        let Some(Unread { spared, next }) = &mut *unread else { return };
        if !(self.compacted()..=revision).contains(&next.revision) {
            return;
        }
        for version in
            self.versions_from(*next).take_while(|version| version.revision() <= revision)
        {
            if spared.len() == SPARED_MAX {
                *next = version.position();
                return;
            }
            spared.push(self.change(version));
        }
        *next = Position::first_of(revision + 1);
    }
}

//! Reads the history in short pieces, because the store applies nothing in the meantime.

use etcd_v3::{Change, Keyspace, Position, Unread};

use super::index::Index;
use super::outbox::bytes_of;

/// The work in one piece. Each version counts once, and once more for each group that watches it.
pub(super) const PIECE_WORK: usize = 500;
/// This many bytes of a watched version count as one more unit of work, which bounds the size of a piece.
const BYTES_PER_WORK: usize = 32 << 10;

/// A position in the history.
pub(super) struct Scan {
    /// The first version that was not read.
    pub next: Position,
    /// The watched changes that were read but not returned, because their revision was not read to its end.
    pending: Vec<Change>,
}

impl Scan {
    pub(super) fn starting_at(revision: i64) -> Self {
        Self { next: Position::first_of(revision), pending: Vec::new() }
    }

    /// The last revision that was read to its end.
    pub(super) fn reached(&self) -> i64 {
        self.next.revision - 1
    }

    /// Takes over the changes that a compaction has set aside for this scan.
    pub(super) fn resume(&mut self, unread: Unread) {
        self.pending.extend(unread.spared);
        self.next = unread.next;
    }

    /// Reads one piece, and returns the watched changes of whole revisions. `None` means that the piece is compacted.
    pub(super) fn read(&mut self, keyspace: &Keyspace, watchers: &Index) -> Option<Vec<Change>> {
        if self.next.revision < keyspace.compacted() {
            return None;
        }
        let versions = keyspace.versions_from(self.next);
        self.next = self.next.max(Position::first_of(keyspace.revision() + 1));
        let mut work = 0;
        for version in versions {
            if work >= PIECE_WORK {
                self.next = version.position();
                break;
            }
            let groups = watchers.groups_of(version.key()).count();
            work += 1 + groups;
            if groups > 0 {
                let change = keyspace.change(version);
                work += bytes_of(&change) / BYTES_PER_WORK;
                self.pending.push(change);
            }
        }
        let whole =
            self.pending.partition_point(|change| change.version.revision() <= self.reached());
        if whole == 0 {
            return Some(Vec::new());
        }
        let rest = self.pending.split_off(whole);
        Some(std::mem::replace(&mut self.pending, rest))
    }
}

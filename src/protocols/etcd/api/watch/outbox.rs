//! What waits to be sent on one stream.

use std::ops::Range;
use std::sync::Arc;

use etcd_v3::Change;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::watcher::Options;

/// An outbox takes no more events when it refers to this many bytes. It shares them with the keyspace, but
/// keeps them from being freed by a compaction.
const OUTBOX_BYTES_MAX: usize = 16 << 20;
/// What a message counts for besides its changes.
const MESSAGE_BYTES: usize = 256;

/// The events of one message.
#[derive(Clone)]
pub(crate) struct Events {
    pub(super) options: Options,
    /// With this message, the watcher has all its events up to this revision.
    pub(super) revision: i64,
    /// The changes for all watchers of the same keys.
    pub(super) shared: Arc<[Change]>,
    /// The indexes of those that are for this watcher, before its filters.
    pub(super) part: Range<usize>,
}

impl Events {
    pub(crate) fn changes(&self) -> impl Iterator<Item = &Change> {
        self.shared[self.part.clone()].iter().filter(|change| self.options.wants(change))
    }
}

/// A message before it is encoded.
pub(crate) enum Notice {
    Created {
        id: i64,
        revision: i64,
    },
    Refused {
        reason: String,
        revision: i64,
    },
    Events(Events),
    Progress {
        id: i64,
        revision: i64,
    },
    Canceled {
        id: i64,
        revision: i64,
    },
    /// The watch has ended, because the history now begins at `revision`.
    Compacted {
        id: i64,
        revision: i64,
    },
}

/// The way from the hub to a stream.
#[derive(Default)]
pub(super) struct Outbox {
    contents: Mutex<Contents>,
    filled: Notify,
}

#[derive(Default)]
pub(super) struct Contents {
    pub messages: Vec<Events>,
    /// The ids of the watchers that have fallen behind after these messages.
    pub behind: Vec<i64>,
    bytes: usize,
}

impl Outbox {
    /// Adds a message, or returns `false` if the outbox is full.
    pub(super) fn offer(&self, events: Events) -> bool {
        let mut contents = self.contents.lock();
        if contents.bytes >= OUTBOX_BYTES_MAX {
            return false;
        }
        if contents.messages.last().is_none_or(|last| !Arc::ptr_eq(&last.shared, &events.shared)) {
            contents.bytes += events.shared.iter().map(bytes_of).sum::<usize>();
        }
        contents.bytes += MESSAGE_BYTES;
        contents.messages.push(events);
        let is_first = contents.messages.len() == 1;
        drop(contents);
        if is_first {
            self.filled.notify_one();
        }
        true
    }

    pub(super) fn report_behind(&self, id: i64) {
        self.contents.lock().behind.push(id);
        self.filled.notify_one();
    }

    pub(super) fn take(&self) -> Contents {
        std::mem::take(&mut self.contents.lock())
    }

    /// Waits until there may be something to take. Cancel safe.
    pub(super) async fn filled(&self) {
        self.filled.notified().await;
    }
}

/// The size of the versions to which a change refers.
pub(super) fn bytes_of(change: &Change) -> usize {
    change.version.encoded().len()
        + change.previous.as_ref().map_or(0, |previous| previous.encoded().len())
}

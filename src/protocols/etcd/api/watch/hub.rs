//! Hands each new revision to the synced watchers of this server.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use base::space::Replicated;
use etcd_v3::{Change, Keyspace, Position};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;

use super::index::Index;
use super::scan::Scan;
use super::watcher::Watcher;

/// The synced watchers of a server.
pub(crate) struct Hub {
    pub(super) replica: Arc<dyn Replicated<Keyspace>>,
    state: Mutex<State>,
    first_joined: Notify,
    streams: AtomicU64,
}

struct State {
    synced: Index,
    /// This is out of date while there is no watcher.
    scan: Scan,
}

/// The locked hub. It delivers nothing while this lives, except in [`Locked::advance`].
pub(super) struct Locked<'a> {
    hub: &'a Hub,
    state: MutexGuard<'a, State>,
}

impl Hub {
    pub(crate) fn new(replica: Arc<dyn Replicated<Keyspace>>) -> Arc<Self> {
        Arc::new(Self {
            replica,
            state: Mutex::new(State { synced: Index::default(), scan: Scan::starting_at(1) }),
            first_joined: Notify::new(),
            streams: AtomicU64::new(0),
        })
    }

    /// Follows the keyspace. Without watchers, writes don't wake this task.
    pub(crate) async fn run(self: Arc<Self>) {
        let mut progress = self.replica.subscribe();
        loop {
            while !self.lock().advance() {
                tokio::task::yield_now().await;
            }
            if self.state.lock().synced.is_empty() {
                self.first_joined.notified().await;
            } else if progress.changed().await.is_err() {
                return;
            }
        }
    }

    pub(super) fn lock(&self) -> Locked<'_> {
        Locked { hub: self, state: self.state.lock() }
    }

    pub(super) fn next_stream(&self) -> u64 {
        self.streams.fetch_add(1, Ordering::Relaxed)
    }
}

impl Locked<'_> {
    /// The revision up to which all events of synced watchers are in their outboxes.
    pub(super) fn reached(&self) -> i64 {
        self.state.scan.reached()
    }

    /// Adds a watcher, or returns `false` if it has to read the history first.
    pub(super) fn join(&mut self, watcher: &Arc<Watcher>, keyspace: &Keyspace) -> bool {
        let is_first = self.state.synced.is_empty();
        if is_first {
            self.skip_to_end(keyspace);
        }
        if Position::first_of(watcher.next()) < self.state.scan.next {
            return false;
        }
        self.state.synced.insert(Arc::clone(watcher));
        if is_first {
            keyspace.keep_unread(self.state.scan.next);
            self.hub.first_joined.notify_one();
        }
        true
    }

    pub(super) fn remove(&mut self, watcher: &Watcher) {
        let was_empty = self.state.synced.is_empty();
        self.state.synced.remove(watcher);
        if self.state.synced.is_empty() && !was_empty {
            self.skip_to_end(&self.hub.replica.read());
        }
    }

    /// Delivers one piece of the history. Returns whether that was the last one.
    pub(super) fn advance(&mut self) -> bool {
        let keyspace = self.hub.replica.read();
        if self.state.synced.is_empty() {
            self.skip_to_end(&keyspace);
            return true;
        }
        let State { synced, scan } = &mut *self.state;
        let undelivered = scan.next.revision;
        if let Some(unread) = keyspace.take_unread() {
            scan.resume(unread);
        }
        let Some(changes) = scan.read(&keyspace, synced) else {
            // A backup or a snapshot of Raft has replaced the history. Each stream finds out what is left for it.
            self.skip_to_end(&keyspace);
            drop(keyspace);
            for watcher in std::mem::take(&mut self.state.synced).watchers() {
                watcher.advance_to(undelivered);
                watcher.outbox.report_behind(watcher.options.id);
            }
            return true;
        };
        keyspace.keep_unread(scan.next);
        let is_last = scan.reached() >= keyspace.revision();
        drop(keyspace);
        for revision in
            changes.chunk_by(|one, other| one.version.revision() == other.version.revision())
        {
            self.deliver(revision);
        }
        is_last
    }

    /// Delivers the changes of one revision.
    fn deliver(&mut self, changes: &[Change]) {
        let revision = changes[0].version.revision();
        let mut slow = Vec::new();
        self.state.synced.distribute(changes, revision, |watcher, events| {
            if !watcher.outbox.offer(events) {
                slow.push(Arc::clone(watcher));
            }
        });
        for watcher in slow {
            self.remove(&watcher);
            watcher.advance_to(revision);
            watcher.outbox.report_behind(watcher.options.id);
        }
    }

    fn skip_to_end(&mut self, keyspace: &Keyspace) {
        keyspace.take_unread();
        self.state.scan = Scan::starting_at(keyspace.revision() + 1);
    }
}

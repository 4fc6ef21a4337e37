//! One watch: its keys, its options, and how far it has come.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use etcd_proto::etcdserverpb::WatchCreateRequest;
use etcd_proto::etcdserverpb::watch_create_request::FilterType;
use etcd_v3::Change;

use super::index::Keys;
use super::outbox::Outbox;

/// What decides the form of a watcher's messages.
#[derive(Clone, Copy)]
#[expect(clippy::struct_excessive_bools, reason = "the protocol's options are independent")]
pub(super) struct Options {
    /// The id within the stream.
    pub id: i64,
    pub puts: bool,
    pub deletes: bool,
    pub previous: bool,
    pub fragments: bool,
    pub progress: bool,
}

impl Options {
    pub(super) fn new(id: i64, request: &WatchCreateRequest) -> Self {
        Self {
            id,
            puts: !request.filters.contains(&FilterType::Noput.into()),
            deletes: !request.filters.contains(&FilterType::Nodelete.into()),
            previous: request.prev_kv,
            fragments: request.fragment,
            progress: request.progress_notify,
        }
    }

    pub(super) fn wants(self, change: &Change) -> bool {
        if change.version.is_tombstone() { self.deletes } else { self.puts }
    }
}

pub(super) struct Watcher {
    /// The number of the stream on this server.
    pub stream: u64,
    pub keys: Keys,
    pub options: Options,
    pub outbox: Arc<Outbox>,
    /// The watcher needs no revision before this one. It is not kept up to date while the watcher is synced.
    pub next: AtomicI64,
}

impl Watcher {
    /// Identifies the watcher on this server. The watchers of one stream sort next to each other.
    pub(super) fn name(&self) -> (u64, i64) {
        (self.stream, self.options.id)
    }

    pub(super) fn next(&self) -> i64 {
        self.next.load(Ordering::Relaxed)
    }

    /// Notes that the watcher has all events before `revision`.
    pub(super) fn advance_to(&self, revision: i64) {
        self.next.fetch_max(revision, Ordering::Relaxed);
    }
}

//! The watchers of one stream: their ids, their way through the history, and their progress.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use etcd_proto::etcdserverpb::WatchCreateRequest;

use super::hub::Hub;
use super::index::{Index, Keys};
use super::outbox::{Notice, Outbox, bytes_of};
use super::scan::{PIECE_WORK, Scan};
use super::watcher::{Options, Watcher};

/// The id in a message that is about no single watch.
pub(super) const NO_WATCH: i64 = -1;
/// The most memory for the watchers of one stream.
const STREAM_BYTES_MAX: usize = 256 << 20;
/// What a watcher counts for besides its keys.
const WATCHER_BYTES: usize = 1024;
/// How many pieces of the history a stream reads before other tasks get their turn.
const STEP_PIECES: usize = 32;
/// The most revisions in a message from the history. Clients are used to etcd's number.
const STEP_REVISIONS_MAX: usize = 1000;
/// A message from the history takes no further piece when it has this size.
const STEP_BYTES: usize = 16 << 20;
/// The most requests for progress that wait. Further ones share their answers.
const PROGRESS_REQUESTS_MAX: usize = 1024;

/// Why a watch was not created.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Refusal {
    #[error("{}", etcd_proto::Error::Compacted)]
    NegativeRevision,
    #[error("mvcc: watcher range is empty")]
    EmptyRange,
    #[error("mvcc: duplicate watch ID provided on the WatchStream")]
    DuplicateId,
    #[error("this stream has too many watches")]
    TooMany,
}

/// The watchers of one stream.
pub(crate) struct Subscription {
    hub: Arc<Hub>,
    stream: u64,
    outbox: Arc<Outbox>,
    /// The next messages. They come before those in the outbox.
    ready: VecDeque<Notice>,
    watchers: BTreeMap<i64, Arc<Watcher>>,
    bytes: usize,
    next_id: i64,
    behind: Index,
    /// Where `behind` continues. `None` if it has got a new watcher.
    scan: Option<Scan>,
    /// The watchers that a compaction has ended. As in etcd, they keep their ids until they are canceled.
    ended: BTreeSet<i64>,
    /// The watchers that skip the next periodic notification, because they have had events.
    active: BTreeSet<i64>,
    /// The highest revision that the client may know. Progress is not reported below it.
    seen: i64,
    progress_requests: usize,
    is_notification_due: bool,
}

impl Subscription {
    pub(crate) fn new(hub: &Arc<Hub>) -> Self {
        Self {
            hub: Arc::clone(hub),
            stream: hub.next_stream(),
            outbox: Arc::default(),
            ready: VecDeque::new(),
            watchers: BTreeMap::new(),
            bytes: 0,
            next_id: 0,
            behind: Index::default(),
            scan: None,
            ended: BTreeSet::new(),
            active: BTreeSet::new(),
            seen: 0,
            progress_requests: 0,
            is_notification_due: false,
        }
    }

    /// The number of all watchers, and of those that are behind.
    pub(super) fn counts(&self) -> [usize; 2] {
        [self.watchers.len(), self.behind.len()]
    }

    /// Starts a watch. The caller has checked the client's rights.
    pub(crate) fn create(&mut self, request: &WatchCreateRequest) -> Result<(), Refusal> {
        if request.start_revision < 0 {
            return Err(Refusal::NegativeRevision);
        }
        let keys = Keys::new(&request.key, &request.range_end).ok_or(Refusal::EmptyRange)?;
        if self.bytes >= STREAM_BYTES_MAX {
            return Err(Refusal::TooMany);
        }
        let id = self.choose_id(request.watch_id)?;
        self.bytes += WATCHER_BYTES + keys.bytes();
        let mut hub = self.hub.lock();
        let keyspace = self.hub.replica.read();
        let revision = keyspace.revision();
        let start = match request.start_revision {
            0 => revision + 1,
            start => start,
        };
        let watcher = Arc::new(Watcher {
            stream: self.stream,
            keys,
            options: Options::new(id, request),
            outbox: Arc::clone(&self.outbox),
            next: start.into(),
        });
        if start <= revision || !hub.join(&watcher, &keyspace) {
            self.behind.insert(Arc::clone(&watcher));
            self.scan = None;
        }
        self.watchers.insert(id, watcher);
        self.seen = revision;
        self.ready.push_back(Notice::Created { id, revision });
        Ok(())
    }

    fn choose_id(&mut self, wanted: i64) -> Result<i64, Refusal> {
        if wanted != 0 {
            return if self.watchers.contains_key(&wanted) {
                Err(Refusal::DuplicateId)
            } else {
                Ok(wanted)
            };
        }
        while self.watchers.contains_key(&self.next_id) {
            self.next_id += 1;
        }
        self.next_id += 1;
        Ok(self.next_id - 1)
    }

    /// Answers a request for a watch that was not created.
    pub(super) fn refuse(&mut self, reason: String) {
        self.ready.push_back(Notice::Refused { reason, revision: self.revision() });
    }

    /// Ends a watch. An unknown id gets no answer.
    pub(super) fn cancel(&mut self, id: i64) {
        let Some(watcher) = self.watchers.remove(&id) else { return };
        let mut hub = self.hub.lock();
        // The client gets the events of its last writes, also if the hub's task has not run yet.
        hub.advance();
        hub.remove(&watcher);
        drop(hub);
        self.empty_outbox();
        self.behind.remove(&watcher);
        self.ended.remove(&id);
        self.active.remove(&id);
        self.bytes -= WATCHER_BYTES + watcher.keys.bytes();
        self.ready.push_back(Notice::Canceled { id, revision: self.revision() });
    }

    /// Asks for one notification for the whole stream. It comes as soon as no watcher is behind.
    pub(super) fn request_progress(&mut self) {
        self.seen = self.revision();
        self.progress_requests = PROGRESS_REQUESTS_MAX.min(self.progress_requests + 1);
    }

    /// Notifies each synced watcher that wants it, and has had no event since the last call.
    pub(super) fn notify_idle(&mut self) {
        self.seen = self.revision();
        self.is_notification_due = true;
    }

    /// Waits for the next message. Cancel safe.
    pub(crate) async fn next(&mut self) -> Notice {
        loop {
            if let Some(notice) = self.pop() {
                return notice;
            }
            self.wait().await;
            self.refill();
        }
    }

    /// The next message that needs no further work.
    pub(super) fn pop(&mut self) -> Option<Notice> {
        let notice = self.ready.pop_front();
        match &notice {
            Some(Notice::Events(events))
                if events.options.progress && self.watchers.contains_key(&events.options.id) =>
            {
                self.active.insert(events.options.id);
            }
            Some(_) => {}
            None => self.ready.shrink_to(self.watchers.len().max(4)),
        }
        notice
    }

    /// Waits until [`Subscription::refill`] has work. Cancel safe.
    pub(super) async fn wait(&self) {
        if self.behind.is_empty() && !self.owes_progress() {
            self.outbox.filled().await;
        } else {
            tokio::task::yield_now().await;
        }
    }

    /// Does a bounded amount of work to make more messages ready.
    pub(super) fn refill(&mut self) {
        self.empty_outbox();
        if !self.behind.is_empty() {
            self.end_compacted();
            self.read_history();
        }
        if self.owes_progress() {
            self.report_progress();
        }
    }

    fn revision(&self) -> i64 {
        self.hub.replica.read().revision()
    }

    fn owes_progress(&self) -> bool {
        self.is_notification_due || (self.progress_requests > 0 && self.behind.is_empty())
    }

    fn empty_outbox(&mut self) {
        let contents = self.outbox.take();
        self.ready.extend(contents.messages.into_iter().map(Notice::Events));
        for watcher in contents.behind.iter().filter_map(|id| self.watchers.get(id)) {
            self.behind.insert(Arc::clone(watcher));
            self.scan = None;
        }
    }

    /// Ends the watchers whose history is gone. A restore counts too, because it compacts beyond all old revisions.
    fn end_compacted(&mut self) {
        let revision = self.hub.replica.read().compacted();
        let is_lost = |watcher: &&Arc<Watcher>| watcher.next() < revision;
        for watcher in self.behind.watchers().filter(is_lost).cloned().collect::<Vec<_>>() {
            self.ready.push_back(Notice::Compacted { id: watcher.options.id, revision });
            self.ended.insert(watcher.options.id);
            self.behind.remove(&watcher);
            self.scan = None;
        }
    }

    /// Reads the history once for all watchers that are behind. At its end they join the hub.
    fn read_history(&mut self) {
        let Some(oldest) = self.behind.watchers().map(|watcher| watcher.next()).min() else {
            return;
        };
        let mut scan = self.scan.take().unwrap_or_else(|| Scan::starting_at(oldest));
        let (mut changes, mut bytes, mut is_at_end) = (Vec::new(), 0, false);
        for _ in 0..STEP_PIECES {
            let keyspace = self.hub.replica.read();
            let Some(piece) = scan.read(&keyspace, &self.behind) else { return };
            self.seen = keyspace.revision();
            drop(keyspace);
            is_at_end = scan.reached() >= self.seen;
            bytes += piece.iter().map(bytes_of).sum::<usize>();
            changes.extend(piece);
            if is_at_end
                || bytes >= STEP_BYTES
                || changes.len() + PIECE_WORK / 2 > STEP_REVISIONS_MAX
            {
                break;
            }
        }
        self.behind.distribute(&changes, scan.reached(), |_, events| {
            self.ready.push_back(Notice::Events(events));
        });
        self.behind.watchers().for_each(|watcher| watcher.advance_to(scan.next.revision));
        if !is_at_end {
            self.scan = Some(scan);
            return;
        }
        let mut hub = self.hub.lock();
        for watcher in std::mem::take(&mut self.behind).watchers() {
            if !hub.join(watcher, &self.hub.replica.read()) {
                self.behind.insert(Arc::clone(watcher));
            }
        }
    }

    fn report_progress(&mut self) {
        let hub = Arc::clone(&self.hub);
        let mut hub = hub.lock();
        hub.advance();
        let revision = hub.reached();
        self.empty_outbox();
        drop(hub);
        if revision < self.seen {
            return;
        }
        if std::mem::take(&mut self.is_notification_due) {
            let mut skipped = std::mem::take(&mut self.active);
            skipped.extend(self.behind.watchers().map(|watcher| watcher.options.id));
            skipped.extend(&self.ended);
            // A client resumes after the reported revision, so that must not be before the start of its watch.
            let idle = self.watchers.iter().filter(|(id, watcher)| {
                watcher.options.progress && !skipped.contains(id) && watcher.next() <= revision + 1
            });
            self.ready.extend(idle.map(|(&id, _)| Notice::Progress { id, revision }));
        }
        if self.behind.is_empty() {
            self.answer_progress_requests(revision);
        }
    }

    /// A notification for the whole stream would set back a watch that starts in the future. Beside such a watch,
    /// each of the others gets its own.
    fn answer_progress_requests(&mut self, revision: i64) {
        let requests = std::mem::take(&mut self.progress_requests);
        if requests == 0 || self.watchers.len() <= self.ended.len() {
            return;
        }
        let has_begun = |watcher: &Arc<Watcher>| watcher.next() <= revision + 1;
        if self.watchers.values().all(has_begun) {
            self.ready.extend((0..requests).map(|_| Notice::Progress { id: NO_WATCH, revision }));
        } else {
            let running = self
                .watchers
                .iter()
                .filter(|(id, watcher)| has_begun(watcher) && !self.ended.contains(id));
            self.ready.extend(running.map(|(&id, _)| Notice::Progress { id, revision }));
        }
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        for watcher in self.watchers.values() {
            self.hub.lock().remove(watcher);
        }
    }
}

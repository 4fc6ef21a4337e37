//! The leader's side of a replication connection.
//!
//! openraft replicates to each follower in sessions: it passes a stream of append requests and
//! expects a stream of results. A session splits large requests, and sends several before it has the
//! first answer (`pace`). The answers arrive in the order of the requests. A request may take any time
//! while the follower sends receipts.
//!
//! # Decisions
//!
//! - **The commit index goes to the followers with the next entries**, or alone when no further
//!   proposal is expected. openraft alone would send the commit index at once. Under load, the next
//!   entries follow immediately, so a leader would send twice as many requests. Read barriers on
//!   other nodes are not delayed: they make the leader send the commit index at once.

use std::collections::VecDeque;
use std::io;
use std::time::Duration;

use futures::{Stream, StreamExt};
use openraft::EntryPayload;
use openraft::errors::RPCError;
use openraft::raft::{AppendEntriesRequest, AppendResult};
use tokio::sync::watch;
use tokio::time::Instant;

use super::client::Peers;
use super::connection::{Connection, send, text, timed_out};
use super::frame::{self, Frame, Kind};
use super::messages::{self, AppendRange, AppendResponseBody};
use super::network::network_error;
use super::pace::{InFlight, Pace};
use crate::limits::COMMIT_DELAY;
use crate::options::NodeId;
use crate::types::{RaftLogEntry, Types};

/// openraft probes a follower's log with up to this many entries, and takes only one answer for them.
const PROBE_ENTRIES: usize = 8;

type Item = Result<AppendResult<Types>, RPCError<Types>>;
type Append = AppendEntriesRequest<Types>;

/// What outlives the sessions with one follower.
pub(super) struct Link {
    pub(super) connection: Option<Connection>,
    pace: Pace,
}

impl Link {
    pub(super) fn new(window: usize) -> Link {
        Link { connection: None, pace: Pace::new(window) }
    }
}

/// One session.
///
/// When its input ends, the session waits for the pending answers and then ends with `None`. If the
/// session ended with an error, openraft would pause before the next session, although nothing is
/// wrong.
pub(super) struct Session<'s, S> {
    link: &'s mut Link,
    input: Option<S>,
    peers: &'s Peers,
    target: NodeId,
    /// A request of the input, or its rest, that waits for room in the window.
    queued: Option<Append>,
    pending: VecDeque<Pending>,
    /// The bytes of payload that this session has sent, and those that were acknowledged.
    sent_bytes: usize,
    acknowledged_bytes: usize,
    /// While requests are pending, the follower has sent nothing since this time.
    silent_since: Instant,
    /// How long that may last with a follower that sends receipts.
    patience: Duration,
    ended: bool,
    /// A request without entries, which only contains a new commit index, and the time until which
    /// it may be delayed. If a request with entries comes before this time, that request replaces
    /// the delayed one.
    delayed: Option<(Append, Instant)>,
    /// The last commit index that was sent to the follower.
    committed: u64,
    /// Every commit index up to this one must be sent without delay.
    urgent: watch::Receiver<u64>,
}

/// A request that waits for its answer.
struct Pending {
    seq: u64,
    /// The term of the leader.
    term: u64,
    range: AppendRange,
    bytes: usize,
    sent: Instant,
    /// [`Session::acknowledged_bytes`] at that time.
    acknowledged_before: usize,
}

/// What happened on the connection.
enum Event {
    Read(io::Result<Option<Frame>>),
    Sent(io::Result<()>),
    Input(Option<Append>),
    /// The next request may be sent, or the follower may have been silent for too long.
    Timer,
    /// The delayed request must be sent.
    DelayOver,
}

impl<'s, S> Session<'s, S>
where
    S: Stream<Item = Append> + Unpin,
{
    pub(super) fn new(link: &'s mut Link, input: S, peers: &'s Peers, target: NodeId) -> Self {
        Session {
            link,
            input: Some(input),
            peers,
            target,
            queued: None,
            pending: VecDeque::new(),
            sent_bytes: 0,
            acknowledged_bytes: 0,
            silent_since: Instant::now(),
            patience: peers.contacts().timeouts().answer * 2,
            ended: false,
            delayed: None,
            committed: 0,
            urgent: peers.urgent_commits(),
        }
    }

    /// Returns the next result and the session. This is the function for `futures::stream::unfold`.
    pub(super) async fn step(mut self) -> Option<(Item, Session<'s, S>)> {
        loop {
            let is_done = self.input.is_none() && self.queued.is_none() && self.pending.is_empty();
            if self.ended || is_done {
                return None;
            }
            let event = self.event().await?;
            match self.handle(event) {
                Ok(None) => {}
                Ok(Some(result)) => return Some((Ok(result), self)),
                Err(error) => {
                    self.peers.contacts().replication_failed(self.target);
                    self.link.connection = None;
                    self.ended = true;
                    return Some((Err(network_error(&error)), self));
                }
            }
        }
    }

    fn handle(&mut self, event: Event) -> io::Result<Option<AppendResult<Types>>> {
        match event {
            Event::Input(Some(request)) => self.take(request),
            Event::Input(None) => {
                self.input = None;
                self.put_delayed();
            }
            Event::DelayOver => self.put_delayed(),
            Event::Sent(sent) => sent?,
            Event::Read(read) => {
                self.silent_since = Instant::now();
                if let Some(frame) = read? {
                    return self.on_answer(&frame);
                }
            }
            Event::Timer if Instant::now() >= self.silence_end() => {
                self.link.pace.fell_silent();
                return Err(timed_out());
            }
            Event::Timer => {}
        }
        Ok(None)
    }

    fn silence_end(&self) -> Instant {
        self.silent_since + self.link.pace.silence_max(self.patience)
    }

    /// The time before which no further request is sent. `None` if one may be sent at once.
    fn full_until(&self) -> Option<Instant> {
        let (oldest, newest) = self.pending.front().zip(self.pending.back())?;
        let in_flight = InFlight {
            requests: self.pending.len(),
            bytes: self.sent_bytes - self.acknowledged_bytes,
            span: newest.sent - oldest.sent,
        };
        let Some(pause) = self.link.pace.pause(in_flight) else { return Some(self.silence_end()) };
        Some(newest.sent + pause).filter(|until| !pause.is_zero() && Instant::now() < *until)
    }

    /// Waits for the next event. Every branch is cancel safe: a frame stays in the reader's buffer,
    /// unsent bytes in `out`, a request in the input or in this session.
    async fn event(&mut self) -> Option<Event> {
        let mut full_until = self.full_until();
        while full_until.is_none() && self.queued.is_some() {
            self.put_queued();
            full_until = self.full_until();
        }
        let silence_end = self.silence_end();
        let timer =
            tokio::time::sleep_until(full_until.map_or(silence_end, |at| at.min(silence_end)));
        let Connection { reader, writer, out, .. } = self.link.connection.as_mut()?;
        let is_waiting = !self.pending.is_empty();
        let unsent = !out.is_empty();
        let is_delayed = self.delayed.is_some();
        let delay = async {
            let until = self.delayed.as_ref().map_or_else(Instant::now, |(_, until)| *until);
            let read = self.urgent.wait_for(|urgent| *urgent > self.committed);
            drop(tokio::time::timeout_at(until, read).await);
        };
        let input = async {
            match &mut self.input {
                Some(input) if full_until.is_none() => input.next().await,
                _ => std::future::pending().await,
            }
        };
        Some(tokio::select! {
            biased;
            read = reader.step(), if is_waiting => Event::Read(read),
            sent = send(writer, out), if unsent => Event::Sent(sent),
            request = input => Event::Input(request),
            () = delay, if is_delayed => Event::DelayOver,
            () = timer, if is_waiting => Event::Timer,
        })
    }

    /// Takes a request of the input. A request without entries is delayed: see [`COMMIT_DELAY`].
    fn take(&mut self, request: Append) {
        let before = self.delayed.take();
        if request.entries.is_empty() {
            let until = before.map_or_else(|| Instant::now() + COMMIT_DELAY, |(_, until)| until);
            self.delayed = Some((request, until));
        } else {
            self.queue(request);
        }
    }

    /// Takes the request that is sent next. [`Session::event`] then sends it.
    pub(super) fn queue(&mut self, request: Append) {
        self.queued = Some(request);
    }

    /// Puts the delayed request on the connection, if there is one.
    fn put_delayed(&mut self) {
        if let Some((request, _)) = self.delayed.take() {
            self.put(request);
        }
    }

    /// Puts as much of the queued request on the connection as the pace allows.
    fn put_queued(&mut self) {
        if let Some(mut request) = self.queued.take() {
            self.queued = split_off(&mut request, self.link.pace.request_bytes());
            self.put(request);
        }
    }

    fn put(&mut self, request: Append) {
        self.committed = request.leader_commit.map_or(0, |commit| commit.index);
        self.peers.announce_commit(self.committed);
        let Some(connection) = self.link.connection.as_mut() else { return };
        let pending = Pending {
            seq: connection.take_seq(),
            term: request.vote.leader_id.term,
            range: AppendRange::of(&request),
            bytes: request.entries.iter().map(size).sum(),
            sent: Instant::now(),
            acknowledged_before: self.acknowledged_bytes,
        };
        frame::put_with(&mut connection.out, Kind::Append, pending.seq, |out| {
            messages::put_append(request, out);
        });
        if self.pending.is_empty() {
            self.silent_since = pending.sent;
        }
        self.sent_bytes += pending.bytes;
        self.pending.push_back(pending);
    }

    /// Handles an answer. Returns `None` for a receipt, and for an answer to an earlier session.
    fn on_answer(&mut self, frame: &Frame) -> io::Result<Option<AppendResult<Types>>> {
        let front = self.pending.front().map_or(0, |pending| pending.seq);
        if frame.seq < front {
            return Ok(None);
        }
        let pending = self.pending.pop_front().filter(|pending| pending.seq == frame.seq);
        let pending = pending.ok_or_else(|| io::Error::other("an answer without a request"))?;
        if frame.kind != Kind::Answer {
            return Err(io::Error::other(text(frame)));
        }
        let body: AppendResponseBody = messages::decode(&frame.body)?;
        self.acknowledged_bytes += pending.bytes;
        let delivered = self.acknowledged_bytes - pending.acknowledged_before;
        self.link.pace.answered(pending.bytes, delivered, self.silent_since - pending.sent);
        if !matches!(body, AppendResponseBody::HigherVote(_)) {
            self.peers.contacts().answered(self.target, pending.term);
        }
        let result = pending.range.result(body)?;
        // If the follower refused a request or accepted only a part of it, the follower will refuse
        // the next requests too.
        self.ended = result != Ok(pending.range.last);
        Ok(Some(result))
    }
}

/// The size of an entry's payload in bytes.
fn size(entry: &RaftLogEntry) -> usize {
    match &entry.payload {
        EntryPayload::Normal(payload) => payload.0.len(),
        EntryPayload::Blank | EntryPayload::Membership(_) => 0,
    }
}

/// Shortens a request to about `bytes`, and returns a request with the other entries, if there are any.
fn split_off(request: &mut Append, bytes: usize) -> Option<Append> {
    if request.entries.len() <= PROBE_ENTRIES {
        return None;
    }
    let mut total = 0;
    let kept = 1 + request.entries.iter().position(|entry| {
        total += size(entry);
        total >= bytes
    })?;
    let entries = request.entries.split_off(kept);
    let prev_log_id = request.entries.last().map(|entry| entry.log_id);
    let rest = Append { entries, prev_log_id, ..*request };
    (!rest.entries.is_empty()).then_some(rest)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use futures::channel::mpsc;
    use openraft::entry::RaftEntry as _;
    use support::tasks::Tasks;

    use super::*;
    use crate::codec;
    use crate::healing::{DataFolder, Storage};
    use crate::liveness::Contacts;
    use crate::options::Options;
    use crate::peer::Identity;
    use crate::peer::connection::Receipts;
    use crate::peer::connection::tests::pair;
    use crate::types::{self, LogId, Payload};
    use crate::wal::VoteRecord;

    fn log_id(index: u64) -> LogId {
        LogId::new_term_index(1, index)
    }

    /// An append with the entries after `committed` up to `last`.
    fn request(committed: u64, last: u64) -> AppendEntriesRequest<Types> {
        let entry =
            |at| RaftLogEntry::new_normal(log_id(at), Payload(Bytes::from_static(&[0; 1024])));
        AppendEntriesRequest {
            vote: types::vote(VoteRecord { term: 1, node: 1, committed: true }),
            prev_log_id: Some(log_id(committed)),
            entries: (committed + 1..=last).map(entry).collect(),
            leader_commit: Some(log_id(committed)),
        }
    }

    /// The leader's side and the follower's end of a connection.
    async fn connected() -> (Peers, Link, Connection) {
        let dir = tempfile::tempdir().unwrap();
        let options = Options::new(1, "test", dir.path());
        let storage =
            Storage::open(&options, DataFolder::of_node(dir.path()), Ok(None)).await.unwrap();
        let wal = storage.wal.clone();
        storage.close().await;
        let peers = Peers::new(Identity::of(&options), Contacts::new(&options, wal), Tasks::new());
        let (here, there) = pair();
        (peers, Link { connection: Some(here), ..Link::new(2) }, there)
    }

    /// Receives and answers a request on the follower's side. Returns the request's commit index
    /// and its number of entries.
    async fn receive(peer: &mut Connection) -> (u64, usize) {
        let frame = peer.reader.next().await.unwrap();
        frame::put(
            &mut peer.out,
            Kind::Answer,
            frame.seq,
            &codec::encode(&AppendResponseBody::Success),
        );
        peer.flush().await.unwrap();
        let request = messages::append_request(frame.body).unwrap();
        (request.leader_commit.unwrap().index, request.entries.len())
    }

    #[tokio::test(start_paused = true)]
    async fn the_commit_index_waits_for_entries_unless_a_reader_needs_it() {
        let (peers, mut link, mut peer) = connected().await;
        let (asks, input) = mpsc::unbounded();
        let session = Session::new(&mut link, input, &peers, 2);
        let answers = futures::stream::unfold(session, Session::step);
        let all = async {
            let ask = |committed, last| asks.unbounded_send(request(committed, last)).unwrap();
            ask(1, 2);
            assert_eq!(receive(&mut peer).await, (1, 1));
            let begin = Instant::now();
            ask(2, 2);
            ask(2, 3);
            assert_eq!(receive(&mut peer).await, (2, 1), "in one request with the next entry");
            assert_eq!(begin.elapsed(), Duration::ZERO);
            ask(3, 3);
            assert_eq!(receive(&mut peer).await, (3, 0));
            assert!(begin.elapsed() >= COMMIT_DELAY);
            let begin = Instant::now();
            peers.send_commit_now(4);
            ask(4, 4);
            assert_eq!(receive(&mut peer).await, (4, 0));
            assert_eq!(begin.elapsed(), Duration::ZERO, "a reader needs it");
            ask(5, 5);
            asks.close_channel();
            assert_eq!(receive(&mut peer).await, (5, 0));
            assert_eq!(begin.elapsed(), Duration::ZERO, "the input has ended");
        };
        let (answers, ()) = futures::join!(answers.collect::<Vec<_>>(), all);
        assert_eq!(answers.len(), 5, "{answers:?}");
        assert!(answers.iter().all(|answer| matches!(answer, Ok(Ok(_)))), "{answers:?}");
    }

    /// Sends one request to a follower that does `work`. Returns the results, as the last stored index.
    async fn replicate(
        request: Append,
        work: impl AsyncFnOnce(&mut Connection),
    ) -> Vec<Option<u64>> {
        let (peers, mut link, mut peer) = connected().await;
        let session = Session::new(&mut link, futures::stream::iter([request]), &peers, 2);
        let answers = futures::stream::unfold(session, Session::step);
        let index = |answer: Item| Some(answer.ok()?.ok()??.index);
        futures::join!(answers.map(index).collect(), work(&mut peer)).0
    }

    #[tokio::test(start_paused = true)]
    async fn a_large_request_is_sent_and_acknowledged_in_parts() {
        let answers = replicate(request(0, 100), async |peer| {
            assert_eq!([receive(peer).await.1, receive(peer).await.1], [64, 36]);
        });
        assert_eq!(answers.await, [Some(64), Some(100)]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_fails_only_if_the_follower_is_silent() {
        let slow = replicate(request(0, 1), async |peer| {
            let mut receipts = Receipts::new();
            for _ in 0..100 {
                tokio::time::sleep_until(receipts.due()).await;
                receipts.put(&mut peer.out);
                peer.flush().await.unwrap();
            }
            receive(peer).await;
        });
        assert_eq!(slow.await, [Some(1)]);
        assert_eq!(replicate(request(0, 1), async |_| ()).await, [None]);
    }
}

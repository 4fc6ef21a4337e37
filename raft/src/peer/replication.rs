//! The leader's side of a replication connection.
//!
//! openraft replicates to each follower in sessions: it passes a stream of append requests and
//! expects a stream of results. A session sends up to `window` requests before it has the first
//! answer. The answers arrive in the order of the requests.
//!
//! # Decisions
//!
//! - **The commit index goes to the followers with the next entries**, or alone when all proposals
//!   have their replies. openraft alone would send the commit index at once. Under load, the next
//!   entries follow immediately, so a leader would send twice as many requests. Read barriers on
//!   other nodes are not delayed: they make the leader send the commit index at once.

use std::collections::VecDeque;
use std::io;
use std::time::Duration;

use futures::{Stream, StreamExt};
use openraft::errors::RPCError;
use openraft::raft::{AppendEntriesRequest, StreamAppendResult};
use tokio::sync::watch;
use tokio::time::Instant;

use super::client::{network_error, put_append};
use super::connection::{Connection, send, text};
use super::frame::{Frame, Kind};
use super::messages::{self, AppendResponseBody};
use crate::limits::COMMIT_DELAY;
use crate::types::{LogId, Types};

type Item = Result<StreamAppendResult<Types>, RPCError<Types>>;

/// One session.
///
/// When its input ends, the session waits for the pending answers and then ends with `None`. If the
/// session ended with an error, openraft would pause before the next session, although nothing is
/// wrong.
pub(super) struct Session<'s, S> {
    stream: &'s mut Option<Connection>,
    input: Option<S>,
    window: usize,
    patience: Duration,
    /// The error to report when an answer is late.
    late: RPCError<Types>,
    pending: VecDeque<Pending>,
    ended: bool,
    /// A request without entries, which only contains a new commit index, and the time until which
    /// it may be delayed. If a request with entries comes before this time, that request replaces
    /// the delayed one.
    delayed: Option<(AppendEntriesRequest<Types>, Instant)>,
    /// The last commit index that was sent to the follower.
    committed: u64,
    /// Every commit index up to this one must be sent without delay.
    urgent: watch::Receiver<u64>,
}

/// A request that waits for its answer.
struct Pending {
    seq: u64,
    previous: Option<LogId>,
    last: Option<LogId>,
    /// When the session ends with an error if there is no answer.
    until: Instant,
}

/// What happened on the connection.
enum Event {
    Read(io::Result<Frame>),
    Sent(io::Result<()>),
    Input(Option<AppendEntriesRequest<Types>>),
    /// The answer to the oldest pending request is late.
    Late,
    /// The delayed request must be sent.
    DelayOver,
}

impl<'s, S> Session<'s, S>
where
    S: Stream<Item = AppendEntriesRequest<Types>> + Unpin,
{
    /// If an answer takes longer than `patience`, the session ends with the error `late`.
    pub(super) fn new(
        stream: &'s mut Option<Connection>,
        input: S,
        window: usize,
        (patience, late): (Duration, RPCError<Types>),
        urgent: watch::Receiver<u64>,
    ) -> Session<'s, S> {
        Session {
            stream,
            input: Some(input),
            window: window.max(1),
            patience,
            late,
            pending: VecDeque::new(),
            ended: false,
            delayed: None,
            committed: 0,
            urgent,
        }
    }

    /// Returns the next result and the session. This is the function for `futures::stream::unfold`.
    pub(super) async fn step(mut self) -> Option<(Item, Session<'s, S>)> {
        loop {
            if self.ended || (self.input.is_none() && self.pending.is_empty()) {
                return None;
            }
            let item = match self.event().await? {
                Event::Input(Some(request)) => {
                    self.take(request);
                    continue;
                }
                Event::Input(None) => {
                    self.input = None;
                    self.put_delayed();
                    continue;
                }
                Event::DelayOver => {
                    self.put_delayed();
                    continue;
                }
                Event::Sent(Ok(())) => continue,
                Event::Read(Ok(frame)) => match self.on_answer(&frame) {
                    Ok(Some(result)) => Ok(result),
                    Ok(None) => continue,
                    Err(error) => Err(self.fail(network_error(&error))),
                },
                Event::Sent(Err(error)) | Event::Read(Err(error)) => {
                    Err(self.fail(network_error(&error)))
                }
                Event::Late => {
                    let late = self.late.clone();
                    Err(self.fail(late))
                }
            };
            return Some((item, self));
        }
    }

    /// Waits for the next event. Every branch is cancel safe: a frame stays in the reader's buffer,
    /// unsent bytes in `out`, a request in the input or in this session.
    async fn event(&mut self) -> Option<Event> {
        let Connection { reader, writer, out, .. } = self.stream.as_mut()?;
        let waiting = self.pending.len();
        let until = self.pending.front().map(|pending| pending.until);
        let late = tokio::time::sleep_until(until.unwrap_or_else(Instant::now));
        let unsent = !out.is_empty();
        let is_delayed = self.delayed.is_some();
        let delay = async {
            let until = self.delayed.as_ref().map_or_else(Instant::now, |(_, until)| *until);
            let read = self.urgent.wait_for(|urgent| *urgent > self.committed);
            drop(tokio::time::timeout_at(until, read).await);
        };
        let input = async {
            match &mut self.input {
                Some(input) if waiting < self.window => input.next().await,
                _ => std::future::pending().await,
            }
        };
        Some(tokio::select! {
            biased;
            read = reader.next(), if waiting > 0 => Event::Read(read),
            sent = send(writer, out), if unsent => Event::Sent(sent),
            request = input => Event::Input(request),
            () = delay, if is_delayed => Event::DelayOver,
            () = late, if waiting > 0 => Event::Late,
        })
    }

    /// Queues a request of the input on the connection. A request without entries is delayed: see
    /// [`COMMIT_DELAY`].
    fn take(&mut self, request: AppendEntriesRequest<Types>) {
        let before = self.delayed.take();
        if request.entries.is_empty() {
            let until = before.map_or_else(|| Instant::now() + COMMIT_DELAY, |(_, until)| until);
            self.delayed = Some((request, until));
        } else {
            self.put(request);
        }
    }

    /// Queues the delayed request on the connection, if there is one.
    fn put_delayed(&mut self) {
        if let Some((request, _)) = self.delayed.take() {
            self.put(request);
        }
    }

    /// Queues a request on the connection. [`Session::event`] then sends the request.
    pub(super) fn put(&mut self, request: AppendEntriesRequest<Types>) {
        self.committed = request.leader_commit.map_or(0, |commit| commit.index);
        let previous = request.prev_log_id;
        let last = request.entries.last().map(|entry| entry.log_id).or(previous);
        let Some(connection) = self.stream.as_mut() else { return };
        let seq = put_append(connection, request);
        let until = Instant::now() + self.patience;
        self.pending.push_back(Pending { seq, previous, last, until });
    }

    /// Handles an answer. Returns `None` if the answer belongs to an earlier session.
    fn on_answer(&mut self, frame: &Frame) -> io::Result<Option<StreamAppendResult<Types>>> {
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
        let partial = matches!(&body, AppendResponseBody::Partial(_));
        let response = messages::append_response(body);
        if pending.previous.is_none() && response.is_conflict() {
            return Err(io::Error::other("a conflict before the first entry"));
        }
        let result = response.into_stream_result(pending.previous, pending.last);
        // If the follower refused a request or accepted only a part of it, the follower will refuse
        // the next requests too.
        self.ended = match &result {
            Ok(matched) => partial && *matched != pending.last,
            Err(_) => true,
        };
        Ok(Some(result))
    }

    /// Closes the connection and ends the session.
    fn fail(&mut self, error: RPCError<Types>) -> RPCError<Types> {
        *self.stream = None;
        self.ended = true;
        error
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use futures::channel::mpsc;
    use openraft::entry::RaftEntry as _;
    use support::transport::{Halves, ReadHalf, WriteHalf};

    use super::*;
    use crate::codec;
    use crate::peer::frame;
    use crate::types::{self, Payload, RaftLogEntry};
    use crate::wal::VoteRecord;

    fn log_id(index: u64) -> LogId {
        LogId::new_term_index(1, index)
    }

    /// An append with the entries after `committed` up to `last`.
    fn request(committed: u64, last: u64) -> AppendEntriesRequest<Types> {
        let entry = |at| RaftLogEntry::new_normal(log_id(at), Payload(Bytes::new()));
        AppendEntriesRequest {
            vote: types::vote(VoteRecord { term: 1, node: 1, committed: true }),
            prev_log_id: Some(log_id(committed)),
            entries: (committed + 1..=last).map(entry).collect(),
            leader_commit: Some(log_id(committed)),
        }
    }

    fn wrapped(stream: tokio::io::DuplexStream) -> Connection {
        let (reader, writer) = tokio::io::split(stream);
        let (reader, writer) = (Box::new(reader), Box::new(writer));
        Connection::new(Halves {
            reader: ReadHalf::Wrapped(reader),
            writer: WriteHalf::Wrapped(writer),
        })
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
        let (here, there) = tokio::io::duplex(4096);
        let (mut stream, mut peer) = (Some(wrapped(here)), wrapped(there));
        let (asks, input) = mpsc::unbounded();
        let urgent = watch::Sender::new(0);
        let patience = Duration::from_secs(1);
        let late = network_error(&io::Error::from(io::ErrorKind::TimedOut));
        let session = Session::new(&mut stream, input, 2, (patience, late), urgent.subscribe());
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
            urgent.send_replace(4);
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
}

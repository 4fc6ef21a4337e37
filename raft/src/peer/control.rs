//! The requesting side of a control connection: sends the requests of many callers to one node,
//! which may answer them in any order.
//!
//! [`run`] is the task of one connection. The task connects when the first request comes. After an
//! error, it connects again for the next request.
//!
//! A connection that falls silent may be broken, or may recover in a few seconds. So new requests get
//! a new connection, and those that are safe to repeat fail. The others stay on the old connection, where
//! their answer may still arrive, until another node has taken the place of this one.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use parking_lot::Mutex;
use support::tasks::Tasks;
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, timeout};

use super::connection::{Connection, send, text, timed_out};
use super::frame::{self, Frame, Kind, malformed};
use crate::error::CallError;
use crate::limits::{ANSWER_BYTES_MAX, ENTRY_BYTES_MAX, LATE_ANSWER_MAX};

const STOPPING: &str = "this node is stopping";

/// A request and the caller that waits for its answer.
pub(super) struct Request {
    kind: Kind,
    body: Bytes,
    reply: oneshot::Sender<Result<Bytes, CallError>>,
    /// Closes when the caller gives up; the request is then cancelled on the node. `None` if the
    /// node need not be notified.
    gone: Option<oneshot::Receiver<()>>,
    /// Whether the request stays on a silent connection.
    is_patient: bool,
}

/// Receives the answer to a [`Request`].
pub(super) type Reply = oneshot::Receiver<Result<Bytes, CallError>>;

impl Request {
    pub(super) fn new(kind: Kind, body: Bytes) -> (Request, Reply) {
        let (reply, answer) = oneshot::channel();
        (Request { kind, body, reply, gone: None, is_patient: false }, answer)
    }

    /// Like [`Request::new`], but the request is cancelled on the node when the third value is
    /// dropped.
    pub(super) fn cancellable(kind: Kind, body: Bytes) -> (Request, Reply, oneshot::Sender<()>) {
        let (request, answer) = Request::new(kind, body);
        let (cancel, gone) = oneshot::channel();
        (Request { gone: Some(gone), ..request }, answer, cancel)
    }

    /// Sets whether the request stays on a silent connection.
    pub(super) fn patient(self, is_patient: bool) -> Request {
        Request { is_patient, ..self }
    }
}

/// Refuses a request for which the other side would close the connection.
pub(super) fn check_length(request: &[u8], most: usize) -> Result<(), CallError> {
    if request.len() > most {
        return Err(CallError::NotSent(format!("{} bytes, more than {most}", request.len())));
    }
    Ok(())
}

/// Puts a request for the node `to` into the queue of its connection, and waits for the answer.
pub(super) async fn ask(
    queue: &mpsc::Sender<Request>,
    (request, answer): (Request, Reply),
    to: impl Display,
    limit: Duration,
) -> Result<Bytes, CallError> {
    check_length(&request.body, ENTRY_BYTES_MAX)?;
    queue.try_send(request).map_err(|error| {
        CallError::NotSent(match error {
            TrySendError::Full(_) => format!("too many requests wait for {to}"),
            TrySendError::Closed(_) => STOPPING.to_owned(),
        })
    })?;
    match timeout(limit, answer).await {
        Ok(Ok(result)) => result,
        Ok(Err(_closed)) => Err(CallError::Unknown(STOPPING.to_owned())),
        Err(_elapsed) => Err(CallError::Unknown(format!("no answer within {limit:?}"))),
    }
}

/// The options of a control connection.
#[derive(Clone)]
pub(super) struct ControlOptions {
    /// If the node sends nothing for this time while requests are pending, this side sends a ping.
    /// If the node does not answer the ping within the same time, the connection is silent.
    pub(super) patience: Duration,
    /// Maximum number of requests that wait for their answer.
    pub(super) pending: usize,
    /// The connection is closed after this time without requests. With `None`, the connection stays
    /// open.
    pub(super) idle: Option<Duration>,
    /// When the node last sent anything.
    pub(super) last_contact: Arc<Mutex<Option<Instant>>>,
    /// Whether another node has taken the place of this one, whose connection is silent since this time.
    pub(super) is_replaced: Arc<dyn Fn(Instant) -> bool + Send + Sync>,
    /// Runs the silent connections.
    pub(super) tasks: Tasks,
}

/// A caller that waits for an answer.
struct Waiting {
    reply: oneshot::Sender<Result<Bytes, CallError>>,
    is_patient: bool,
}

/// Sends the requests of the queue to one node, until the queue closes.
pub(super) async fn run<C, F>(
    connect: C,
    options: ControlOptions,
    mut requests: mpsc::Receiver<Request>,
) where
    C: Fn() -> F + Send,
    F: Future<Output = io::Result<Connection>> + Send,
{
    while let Some(first) = requests.recv().await {
        if first.reply.is_closed() {
            continue;
        }
        match connect().await {
            Ok(connection) => {
                let mut link = Link::new(connection, options.clone());
                link.mark_alive();
                link.put(first);
                let error = link.serve(&mut requests).await;
                let link_is_silent = error.kind() == io::ErrorKind::TimedOut;
                link.fail_pending(&error, |waiting| !(link_is_silent && waiting.is_patient));
                if !link.pending.is_empty() {
                    options.tasks.spawn_until_shutdown(link.linger());
                }
            }
            Err(error) => {
                tracing::debug!(%error, "could not open a control connection");
                let what = error.to_string();
                answer(first.reply, Err(CallError::NotSent(what.clone())));
                while let Ok(request) = requests.try_recv() {
                    answer(request.reply, Err(CallError::NotSent(what.clone())));
                }
            }
        }
    }
}

/// An open control connection and its pending requests.
struct Link {
    connection: Connection,
    /// The callers that wait, by the sequence number of their request.
    pending: BTreeMap<u64, Waiting>,
    /// The parts of long answers that have arrived, by the sequence number of the request.
    parts: BTreeMap<u64, BytesMut>,
    /// Each future returns a request's sequence number when its caller gives up.
    cancelled: FuturesUnordered<BoxFuture<'static, u64>>,
    /// If answers are pending, the node has sent nothing since this time. Otherwise, the connection
    /// has been idle since this time.
    silent_since: Instant,
    /// Whether this side has sent a ping that the node has not answered.
    pinged: bool,
    options: ControlOptions,
}

impl Link {
    fn new(connection: Connection, options: ControlOptions) -> Link {
        Link {
            connection,
            pending: BTreeMap::new(),
            parts: BTreeMap::new(),
            cancelled: FuturesUnordered::new(),
            silent_since: Instant::now(),
            pinged: false,
            options,
        }
    }

    /// Sends requests and receives answers until the connection fails; returns the error. Every
    /// branch is cancel safe: a frame stays in the reader's buffer, unsent bytes in `out`, a
    /// request in the queue, and a cancellation in `cancelled`.
    async fn serve(&mut self, requests: &mut mpsc::Receiver<Request>) -> io::Error {
        loop {
            let room = self.pending.len() < self.options.pending && self.connection.has_room();
            let due = !self.pending.is_empty();
            let watched = !self.cancelled.is_empty();
            let Connection { reader, writer, out, .. } = &mut self.connection;
            let unsent = !out.is_empty();
            let most = if due { Some(self.options.patience) } else { self.options.idle };
            let wait = self.silent_since + most.unwrap_or_default();
            let done = tokio::select! {
                biased;
                frame = reader.step() => frame.and_then(|frame| self.take(frame)),
                request = requests.recv(), if room => match request {
                    Some(request) => {
                        self.put(request);
                        Ok(())
                    }
                    None => Err(io::Error::other("this node is stopping")),
                },
                sent = send(writer, out), if unsent => sent,
                Some(seq) = self.cancelled.next(), if watched => {
                    self.cancel(seq);
                    Ok(())
                }
                () = tokio::time::sleep_until(wait), if most.is_some() => self.on_silence(),
            };
            if let Err(error) = done {
                return error;
            }
        }
    }

    /// Waits for the late answers on a connection that has fallen silent.
    async fn linger(mut self) {
        let began = Instant::now();
        let error = loop {
            self.pending.retain(|_, waiting| !waiting.reply.is_closed());
            let silence = self.silent_since.elapsed();
            let is_replaced = silence >= self.options.patience && (self.options.is_replaced)(began);
            if self.pending.is_empty() || silence > LATE_ANSWER_MAX || is_replaced {
                break timed_out();
            }
            let Connection { reader, writer, out, .. } = &mut self.connection;
            let unsent = !out.is_empty();
            // Every branch is cancel safe: see `serve`.
            let done = tokio::select! {
                biased;
                frame = reader.step() => frame.and_then(|frame| self.take(frame)),
                sent = send(writer, out), if unsent => sent,
                () = tokio::time::sleep(self.options.patience / 4) => Ok(()),
            };
            if let Err(error) = done {
                break error;
            }
        };
        self.fail_pending(&error, |_| true);
    }

    /// Queues a request on the connection.
    fn put(&mut self, request: Request) {
        if self.pending.is_empty() {
            self.silent_since = Instant::now();
            self.pinged = false;
        }
        if self.pending.len() >= self.options.pending / 2 {
            self.pending.retain(|_, waiting| !waiting.reply.is_closed());
        }
        let seq = self.connection.take_seq();
        frame::put(&mut self.connection.out, request.kind, seq, &request.body);
        self.pending.insert(seq, Waiting { reply: request.reply, is_patient: request.is_patient });
        if let Some(gone) = request.gone {
            self.cancelled.push(gone.map(move |_gone| seq).boxed());
        }
    }

    /// Cancels a request whose caller has given up, unless it was answered already.
    fn cancel(&mut self, seq: u64) {
        if self.pending.remove(&seq).is_some() {
            self.parts.remove(&seq);
            frame::put(&mut self.connection.out, Kind::Cancel, seq, &[]);
        }
    }

    /// Stores that the node has just sent something.
    fn mark_alive(&mut self) {
        self.silent_since = Instant::now();
        self.pinged = false;
        *self.options.last_contact.lock() = Some(self.silent_since);
    }

    /// Handles a frame from the node, or a part of one.
    fn take(&mut self, frame: Option<Frame>) -> io::Result<()> {
        self.mark_alive();
        let Some(frame) = frame.filter(|frame| self.pending.contains_key(&frame.seq)) else {
            return Ok(());
        };
        if frame.kind == Kind::Part {
            let so_far = self.parts.entry(frame.seq).or_default();
            if so_far.len() + frame.body.len() > ANSWER_BYTES_MAX {
                return Err(malformed(format!("answer of more than {ANSWER_BYTES_MAX} bytes")));
            }
            so_far.extend_from_slice(&frame.body);
            return Ok(());
        }
        let Some(Waiting { reply, .. }) = self.pending.remove(&frame.seq) else { return Ok(()) };
        let parts = self.parts.remove(&frame.seq);
        let result = match frame.kind {
            Kind::Answer => Ok(join_parts(parts, frame.body)),
            Kind::Busy => Err(CallError::NotSent(text(&frame))),
            _ => Err(CallError::Unknown(text(&frame))),
        };
        answer(reply, result);
        Ok(())
    }

    /// Handles a connection on which nothing came for too long. If answers are pending, the first
    /// call sends a ping, and the second call returns an error. If no answers are pending, the
    /// connection is idle, and the first call returns an error.
    fn on_silence(&mut self) -> io::Result<()> {
        if self.pending.is_empty() {
            return Err(io::Error::other("the connection is idle"));
        }
        if self.pinged {
            return Err(timed_out());
        }
        self.pinged = true;
        self.silent_since = Instant::now();
        let seq = self.connection.take_seq();
        frame::put(&mut self.connection.out, Kind::Ping, seq, &[]);
        Ok(())
    }

    /// Answers the pending requests that `fails` selects with the connection's error.
    fn fail_pending(&mut self, error: &io::Error, fails: impl Fn(&Waiting) -> bool) {
        for (_, Waiting { reply, .. }) in self.pending.extract_if(.., |_, waiting| fails(waiting)) {
            answer(reply, Err(CallError::Unknown(format!("the connection failed: {error}"))));
        }
    }
}

/// Joins the parts of a long answer.
fn join_parts(parts: Option<BytesMut>, last: Bytes) -> Bytes {
    match parts {
        Some(mut parts) => {
            parts.extend_from_slice(&last);
            parts.freeze()
        }
        None => last,
    }
}

/// Sends the result of a request to its caller.
fn answer(reply: oneshot::Sender<Result<Bytes, CallError>>, result: Result<Bytes, CallError>) {
    if reply.send(result).is_err() {
        tracing::trace!("the caller no longer waits for its answer");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peer::connection::tests::pair;

    const PATIENCE: Duration = Duration::from_secs(2);

    /// Sends one request to a node that answers after `stall`. Returns the result and its time.
    async fn ask_stalled(stall: u64, is_patient: bool, is_replaced: bool) -> (bool, u64) {
        let (here, mut there) = pair();
        let here = Mutex::new(Some(here));
        let options = ControlOptions {
            patience: PATIENCE,
            pending: 8,
            idle: None,
            last_contact: Arc::default(),
            is_replaced: Arc::new(move |_| is_replaced),
            tasks: Tasks::new(),
        };
        let (queue, requests) = mpsc::channel(1);
        let connect = move || std::future::ready(here.lock().take().ok_or_else(timed_out));
        options.tasks.spawn_until_shutdown(run(connect, options.clone(), requests));
        options.tasks.spawn_until_shutdown(async move {
            let request = there.reader.next().await.unwrap();
            tokio::time::sleep(Duration::from_secs(stall)).await;
            frame::put(&mut there.out, Kind::Answer, request.seq, b"late");
            drop(there.flush().await);
            std::future::pending::<()>().await;
        });
        let began = Instant::now();
        let (request, answer) = Request::new(Kind::Call, Bytes::new());
        let asked = ask(&queue, (request.patient(is_patient), answer), "n", Duration::from_mins(1));
        let result = (asked.await.is_ok(), began.elapsed().as_secs());
        options.tasks.stop_tasks().await;
        result
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_that_cannot_be_repeated_outlasts_a_stall() {
        assert_eq!(ask_stalled(12, true, false).await, (true, 12));
        assert_eq!(ask_stalled(12, false, false).await, (false, 4), "it is safe to repeat");
        assert_eq!(ask_stalled(12, true, true).await, (false, 4), "another node has taken over");
        assert_eq!(ask_stalled(50, true, false).await, (false, 22), "the stall is too long");
    }
}

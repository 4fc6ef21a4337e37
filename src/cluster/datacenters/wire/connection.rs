//! An open connection: [`Connection`] makes calls, and [`Driver`] moves the bytes and serves the other side.
//!
//! Both sides send pings, so a working connection is never silent for long. After a short silence it is
//! suspect, and its owner can look for a replacement. It is closed much later, because it may recover.

use std::convert::Infallible;
use std::fmt;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::FutureExt as _;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::sync::{Notify, oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use super::error::{CallError, Refusal, WireError};
use super::exchange::{Exchange, Job};
use super::frame::{Frame, Kind, PART_BYTES_MAX};

const PING_INTERVAL: Duration = Duration::from_millis(200);
/// The silence after which a fast connection is suspect. TCP repairs a lost packet well within it.
const SUSPECT_AFTER: Duration = Duration::from_secs(1);
/// The same for a slow connection, in round trips.
const SUSPECT_AFTER_ROUND_TRIPS: u32 = 5;
/// The silence after which a connection is closed. After a stall of seven seconds, TCP repeats a packet at 13.
const SILENCE_MAX: Duration = Duration::from_secs(14);
/// The longest silence after which a connection is only suspect.
const SUSPECT_AFTER_MAX: Duration = Duration::from_secs(5);
/// How long the last frame may take to reach the other side.
const CLOSE_TIME_MAX: Duration = Duration::from_secs(1);

pub(super) trait Stream: AsyncRead + AsyncWrite + Send + Sync + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Sync + Unpin> Stream for T {}

/// One side of a connection. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Connection(Arc<Inner>);

struct Inner {
    exchange: Mutex<Exchange>,
    has_output: Notify,
    is_closed: watch::Sender<bool>,
    opened: Instant,
    last_received: Mutex<Instant>,
    /// The smoothed round trip of the pings.
    measured: Mutex<Option<Duration>>,
    /// The round trip until the first ping is answered.
    estimated: Duration,
}

impl fmt::Debug for Connection {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("Connection").field("silence", &self.silence()).finish_non_exhaustive()
    }
}

struct CancelOnDrop<'a>(&'a Inner, u64);

impl Drop for CancelOnDrop<'_> {
    fn drop(&mut self) {
        if self.0.exchange.lock().cancel(self.1) {
            self.0.has_output.notify_one();
        }
    }
}

impl Connection {
    pub(super) fn new(stream: Box<dyn Stream>, estimated: Duration) -> (Self, Driver) {
        let connection = Self(Arc::new(Inner {
            exchange: Mutex::default(),
            has_output: Notify::new(),
            is_closed: watch::Sender::new(false),
            opened: Instant::now(),
            last_received: Mutex::new(Instant::now()),
            measured: Mutex::default(),
            estimated,
        }));
        (connection.clone(), Driver { connection, stream })
    }

    /// Sends a request and waits for its answer, without a time limit. Dropping the future cancels the
    /// call at the other side.
    pub(crate) async fn call(&self, request: Bytes) -> Result<Bytes, CallError> {
        let (caller, outcome) = oneshot::channel();
        let id = self.change(|exchange| exchange.call(request, caller))?;
        let _cancel = CancelOnDrop(&self.0, id);
        outcome.await.unwrap_or(Err(CallError::Unknown))
    }

    pub(crate) fn round_trip(&self) -> Duration {
        self.0.measured.lock().unwrap_or(self.0.estimated)
    }

    /// The time since anything was received.
    pub(crate) fn silence(&self) -> Duration {
        self.0.last_received.lock().elapsed()
    }

    /// Whether the connection is closed, or has been silent for unusually long.
    pub(crate) fn is_suspect(&self) -> bool {
        let limit = self.round_trip() * SUSPECT_AFTER_ROUND_TRIPS;
        self.is_closed() || self.silence() >= limit.clamp(SUSPECT_AFTER, SUSPECT_AFTER_MAX)
    }

    /// Ends all calls of both sides at once. The driver reports the cause to the other side.
    pub(crate) fn close(&self, refusal: Option<Refusal>) {
        self.0.is_closed.send_replace(true);
        self.change(|exchange| exchange.close(refusal));
    }

    pub(crate) fn is_closed(&self) -> bool {
        *self.0.is_closed.borrow()
    }

    /// Waits until the connection is closed. Cancel safe.
    pub(crate) async fn closed(&self) {
        // The sender lives as long as `self`.
        drop(self.0.is_closed.subscribe().wait_for(|is_closed| *is_closed).await);
    }

    fn change<T>(&self, change: impl FnOnce(&mut Exchange) -> T) -> T {
        let result = change(&mut self.0.exchange.lock());
        self.0.has_output.notify_one();
        result
    }

    async fn read<F: Future<Output = Bytes> + Send + 'static>(
        &self,
        mut reader: impl AsyncRead + Unpin,
        handler: impl Fn(Bytes) -> F,
    ) -> Result<Infallible, WireError> {
        let (mut input, mut jobs) = (BytesMut::new(), JoinSet::new());
        loop {
            input.reserve(PART_BYTES_MAX);
            if reader.read_buf(&mut input).await? == 0 {
                return Err(WireError::Closed);
            }
            *self.0.last_received.lock() = Instant::now();
            while jobs.try_join_next().is_some() {}
            while let Some(frame) = Frame::decode(&mut input)? {
                if frame.kind == Kind::Pong {
                    self.measure(Duration::from_micros(frame.id));
                } else if let Some(mut job) = self.change(|exchange| exchange.receive(&frame))? {
                    let work = Box::pin(handler(std::mem::take(&mut job.request)));
                    jobs.spawn(self.clone().serve(job, work));
                }
            }
            // The reader and the writer share a task, and take turns.
            tokio::task::yield_now().await;
        }
    }

    async fn serve(self, job: Job, work: impl Future<Output = Bytes>) {
        tokio::select! {
            biased;
            _ = job.cancelled => {}
            answer = AssertUnwindSafe(work).catch_unwind() => {
                drop(job.memory);
                self.change(|exchange| exchange.answer(job.id, answer.ok()));
            }
        }
    }

    /// Smooths as TCP does (RFC 6298). The pings that one stall has held up arrive together, so a sample
    /// counts as at most twice the average.
    fn measure(&self, sent: Duration) {
        let sample = self.0.opened.elapsed().saturating_sub(sent).min(SILENCE_MAX);
        let smooth =
            |old: Duration| (old * 7 + sample.min(old * 2 + Duration::from_millis(10))) / 8;
        let mut measured = self.0.measured.lock();
        *measured = Some(measured.map_or(sample, smooth));
    }

    async fn write(&self, mut writer: impl AsyncWrite + Unpin) -> Result<Infallible, WireError> {
        loop {
            let output = self.0.exchange.lock().take_output();
            if output.is_empty() {
                self.0.has_output.notified().await;
            } else {
                writer.write_all(&output).await?;
                writer.flush().await?;
                tokio::task::yield_now().await;
            }
        }
    }

    async fn ping(&self) -> WireError {
        while self.silence() < SILENCE_MAX {
            let now = u64::try_from(self.0.opened.elapsed().as_micros()).unwrap_or(u64::MAX);
            self.change(|exchange| exchange.signal(Kind::Ping, now));
            if timeout(PING_INTERVAL, self.closed()).await.is_ok() {
                // The other side hangs up when it has the last frame, which ends this wait.
                sleep(CLOSE_TIME_MAX).await;
                return WireError::Closed;
            }
        }
        WireError::Silent
    }
}

/// The socket of a connection. Dropping it closes the connection.
pub(crate) struct Driver {
    connection: Connection,
    stream: Box<dyn Stream>,
}

impl Driver {
    /// Runs the connection, and returns why it has ended. `handler` answers the calls of the other side, each
    /// in a task that ends with its call.
    pub(crate) async fn run<F: Future<Output = Bytes> + Send + 'static>(
        mut self,
        handler: impl Fn(Bytes) -> F,
    ) -> WireError {
        let (connection, (reader, writer)) = (&self.connection, tokio::io::split(&mut self.stream));
        // The reader is first, so that a pause of this process does not count as the other side's silence.
        let error = tokio::select! {
            biased;
            Err(error) = connection.read(reader, handler) => error,
            error = connection.ping() => error,
            Err(error) = connection.write(writer) => error,
        };
        if connection.is_closed() { WireError::Closed } else { error }
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        self.connection.close(None);
    }
}

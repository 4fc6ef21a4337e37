//! The stream between hyper and the socket of a client. It ends connections that take too long,
//! notices that a client hangs up while its answer is made, and escapes characters in a request
//! line that Go's server accepts and hyper refuses.
//!
//! hyper could notice itself that a client hangs up. But it would allocate a buffer of eight
//! kilobytes for that, and it would stop watching when the client sends another request before the
//! answer. [`SharedStream::hung_up`] uses a small buffer on the stack instead.

use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use base::limits::{
    HTTP_EARLY_BYTES_MAX, HTTP_HEAD_TIME_MAX, HTTP_IDLE_MAX, HTTP_WRITE_SILENCE_MAX,
};
use base::time;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep};

use super::activity::{Activity, Phase};
use super::refusal::Refusal;

/// Maximum number of bytes in one read while the client waits for its answer.
const WATCH_BYTES: usize = 512;

/// The stream of a client, shared by hyper and the answer that is being made. Clones share one
/// stream. They take turns, so the lock is hardly ever contended.
#[derive(Debug)]
pub(super) struct SharedStream<S>(Arc<Mutex<Shared<S>>>);

#[derive(Debug)]
struct Shared<S> {
    stream: S,
    /// Bytes that were already read from `stream`, but that hyper has not received yet.
    early: Vec<u8>,
}

impl<S> Clone for SharedStream<S> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<S: AsyncRead + Unpin> SharedStream<S> {
    /// Wraps a stream of which nothing has been read yet.
    pub(super) fn new(stream: S) -> Self {
        Self(Arc::new(Mutex::new(Shared { stream, early: Vec::new() })))
    }

    /// Returns when the client has hung up. Requests that the client sends in the meantime are kept
    /// for hyper. Call this only when the body of the current request has been read. The future may
    /// be dropped at any time.
    ///
    /// A client that has closed only its sending side is treated as gone too, because the server
    /// cannot see the difference before it sends an answer.
    pub(super) async fn hung_up(&self) {
        poll_fn(|context| self.poll_hung_up(context)).await;
    }

    fn poll_hung_up(&self, context: &mut Context<'_>) -> Poll<()> {
        let Shared { stream, early } = &mut *self.0.lock();
        let mut part = [0; WATCH_BYTES];
        // A client that sends this many bytes before it gets its answer has not hung up. The server
        // reads from the client again after the answer.
        while early.len() < HTTP_EARLY_BYTES_MAX {
            let mut part = ReadBuf::new(&mut part);
            let read = ready!(Pin::new(&mut *stream).poll_read(context, &mut part));
            if read.is_err() || part.filled().is_empty() {
                return Poll::Ready(());
            }
            early.extend_from_slice(part.filled());
        }
        Poll::Pending
    }

    fn poll_read(&self, context: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let Shared { stream, early } = &mut *self.0.lock();
        if early.is_empty() {
            return Pin::new(stream).poll_read(context, into);
        }
        let count = early.len().min(into.remaining());
        into.put_slice(&early[..count]);
        early.drain(..count);
        if early.is_empty() {
            *early = Vec::new(); // frees the memory
        }
        Poll::Ready(Ok(()))
    }

    /// Reads and discards what the client still sends, until the client hangs up. If the connection
    /// were closed with unread bytes, the system would reset it, and the client might lose the
    /// answer.
    pub(super) async fn discard(&self) {
        let mut part = [0; WATCH_BYTES];
        poll_fn(|context| {
            loop {
                let mut part = ReadBuf::new(&mut part);
                let read = ready!(self.poll_read(context, &mut part));
                if read.is_err() || part.filled().is_empty() {
                    return Poll::Ready(());
                }
            }
        })
        .await;
    }

    /// The socket. `None` if a clone still exists, or if the client has sent something ahead.
    pub(super) fn into_inner(self) -> Option<S> {
        let Shared { stream, early } = Arc::into_inner(self.0)?.into_inner();
        early.is_empty().then_some(stream)
    }

    /// Makes the next read return these bytes first.
    fn put_back(&self, bytes: &[u8]) {
        self.0.lock().early.splice(..0, bytes.iter().copied());
    }
}

/// A [`SharedStream`] with time limits, for hyper to read requests from and to write answers to.
///
/// It fails with `TimedOut` when no request comes for [`HTTP_IDLE_MAX`], when the head of a request
/// takes longer than [`HTTP_HEAD_TIME_MAX`], and when the client reads nothing of its answer for
/// [`HTTP_WRITE_SILENCE_MAX`].
pub(super) struct ClientStream<S> {
    stream: SharedStream<S>,
    activity: Activity,
    idle: IdleTimer,
    /// Runs while only a part of a request's head has arrived.
    head: Timer,
    /// Runs while the client reads nothing of its answer.
    silence: Timer,
    /// Whether the next bytes belong to a request line.
    in_request_line: bool,
    /// The refusal of a request that is too long, while it is sent.
    refusal: Option<Box<Refusal>>,
}

/// A timer that is allocated when it is first needed, because it is larger than the rest of the
/// stream's state.
#[derive(Default)]
struct Timer(Option<Pin<Box<Sleep>>>);

/// Measures how long the connection has been waiting for a request. Setting the timer again for
/// each request would cost as much as reading the request's head. So a request doesn't stop the
/// timer. If the timer ends too early because of that, the timer is set again for the remaining
/// time.
#[derive(Default)]
struct IdleTimer {
    since: Option<Instant>,
    timer: Timer,
}

impl<S> ClientStream<S> {
    /// Adds time limits to a stream, and reports to `activity` what is read.
    pub(super) fn new(stream: SharedStream<S>, activity: Activity) -> Self {
        let (idle, head, silence) = <(IdleTimer, Timer, Timer)>::default();
        Self { stream, activity, idle, head, silence, in_request_line: false, refusal: None }
    }

    /// Fails if the client has read nothing of its answer for [`HTTP_WRITE_SILENCE_MAX`]. `wrote`
    /// is the result of the current write.
    fn limit_silence<T>(
        &mut self,
        context: &mut Context<'_>,
        wrote: Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        if wrote.is_pending() {
            return self.silence.poll(context, HTTP_WRITE_SILENCE_MAX).map(Err);
        }
        self.silence.stop();
        wrote
    }
}

impl<S: AsyncWrite + Unpin> ClientStream<S> {
    /// If `bytes` are hyper's refusal of a request that is too long, sends an answer with a reason
    /// instead of them. Otherwise returns `None`.
    fn poll_refuse(
        &mut self,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Option<Poll<io::Result<usize>>> {
        if self.refusal.is_none() && self.activity.phase() == Phase::Head {
            self.refusal = Refusal::replacing(bytes, self.in_request_line).map(Box::new);
        }
        let refusal = self.refusal.as_mut()?;
        while !refusal.rest().is_empty() {
            let mut shared = self.stream.0.lock();
            match Pin::new(&mut shared.stream).poll_write(context, refusal.rest()) {
                Poll::Ready(Ok(count)) if count > 0 => refusal.note_sent(count),
                other => return Some(other),
            }
        }
        self.refusal = None;
        Some(Poll::Ready(Ok(bytes.len())))
    }
}

impl Timer {
    /// Returns a timeout error when the time `after` has passed since the first call. After `stop`,
    /// the next call counts as the first.
    fn poll(&mut self, context: &mut Context<'_>, after: Duration) -> Poll<io::Error> {
        let sleep = self.0.get_or_insert_with(|| Box::pin(tokio::time::sleep(after)));
        sleep.as_mut().poll(context).map(|()| io::ErrorKind::TimedOut.into())
    }

    fn stop(&mut self) {
        self.0 = None;
    }
}

impl IdleTimer {
    /// Since when the connection has been waiting for a request.
    fn since(&mut self) -> Instant {
        *self.since.get_or_insert_with(time::now)
    }

    /// Returns a timeout error if no request comes for [`HTTP_IDLE_MAX`].
    fn poll(&mut self, context: &mut Context<'_>) -> Poll<io::Error> {
        let until = self.since() + HTTP_IDLE_MAX;
        loop {
            let ended = ready!(self.timer.poll(context, HTTP_IDLE_MAX));
            match &mut self.timer.0 {
                Some(sleep) if sleep.deadline() < until => sleep.as_mut().reset(until),
                _ => return Poll::Ready(ended),
            }
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for ClientStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = into.filled().len();
        let read = self.stream.poll_read(context, into);
        if read.is_ready() {
            self.idle.since = None;
            if self.activity.note_read() {
                self.head.stop(); // the timer may still run for an earlier head
                self.in_request_line = true;
            }
            if self.in_request_line {
                self.in_request_line = !into.filled()[before..].contains(&b'\n');
                escape(&self.stream, into, before);
            }
        }
        match self.activity.phase() {
            Phase::Head if read.is_pending() => {
                self.head.poll(context, HTTP_HEAD_TIME_MAX).map(Err)
            }
            Phase::Head => read,
            Phase::Idle if read.is_pending() => {
                self.head.stop();
                let since = self.idle.since();
                self.activity.note_idle(since, context)?;
                self.idle.poll(context).map(Err)
            }
            Phase::Idle | Phase::Answer => {
                self.head.stop();
                read
            }
        }
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for ClientStream<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let wrote = self.poll_refuse(context, bytes).unwrap_or_else(|| {
            Pin::new(&mut self.stream.0.lock().stream).poll_write(context, bytes)
        });
        self.limit_silence(context, wrote)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let first = parts.first().map_or(&[][..], |part| part);
        let wrote = self.poll_refuse(context, first).unwrap_or_else(|| {
            Pin::new(&mut self.stream.0.lock().stream).poll_write_vectored(context, parts)
        });
        self.limit_silence(context, wrote)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.0.lock().stream.is_write_vectored()
    }

    /// With TLS, the end of an answer waits for the client here.
    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let flushed = Pin::new(&mut self.stream.0.lock().stream).poll_flush(context);
        self.limit_silence(context, flushed)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let ended = Pin::new(&mut self.stream.0.lock().stream).poll_shutdown(context);
        self.limit_silence(context, ended)
    }
}

/// Escapes a request line that begins at `from` in the buffer, as [`escaped`] does. Bytes that no
/// longer fit into the buffer are returned by the next read.
fn escape<S: AsyncRead + Unpin>(stream: &SharedStream<S>, into: &mut ReadBuf<'_>, from: usize) {
    let Some(escaped) = escaped(&into.filled()[from..]) else { return };
    let fitting = escaped.len().min(into.capacity() - from);
    into.set_filled(from);
    into.put_slice(&escaped[..fitting]);
    stream.put_back(&escaped[fitting..]);
}

/// Escapes the quotes, backticks and angle brackets in the first line of these bytes, which Go's
/// server accepts and hyper refuses. Returns `None` if the line has no such characters.
///
/// Source: `curl 'http://…/v1/catalog/nodes?filter=Node=="n1"'`, as Consul's documentation has it.
fn escaped(bytes: &[u8]) -> Option<Vec<u8>> {
    let is_raw = |byte: &u8| matches!(byte, b'"' | b'<' | b'>' | b'`');
    let end = bytes.iter().position(|byte| *byte == b'\n').unwrap_or(bytes.len());
    let (line, rest) = bytes.split_at(end);
    if !line.iter().any(is_raw) {
        return None;
    }
    let mut out = Vec::with_capacity(bytes.len() + 64);
    for byte in line {
        if is_raw(byte) {
            out.extend_from_slice(format!("%{byte:02X}").as_bytes());
        } else {
            out.push(*byte);
        }
    }
    out.extend_from_slice(rest);
    Some(out)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_request_line_is_escaped() {
        let head = b"GET /v1/catalog/nodes?filter=Node==\"n<1\" HTTP/1.1\r\nX: \"a\"\r\n\r\n";
        let want = b"GET /v1/catalog/nodes?filter=Node==%22n%3C1%22 HTTP/1.1\r\nX: \"a\"\r\n\r\n";
        assert_eq!(escaped(head).as_deref(), Some(&want[..]));
        assert_eq!(escaped(b"GET / HTTP/1.1\r\nX: <\r\n\r\n"), None);
        assert_eq!(escaped(b"GET /`").as_deref(), Some(&b"GET /%60"[..]));
    }
}

//! One connection with HTTP/2. Each request is a task, which ends when the client resets its stream.
//!
//! The connection is idle while the client waits for nothing from this server. So it also counts as idle
//! while the client reads none of its answers. Large answers that it doesn't read end it even if it waits
//! for another one, because they hold reserved memory.

use std::convert::Infallible;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::task::{Context, Poll};

use axum::body::{Body, Bytes, HttpBody};
use axum::http::header::HOST;
use axum::http::{HeaderValue, Method, Request, Response};
use base::lifecycle::Tasks;
use base::limits::{
    HTTP_HEAD_BYTES_MAX, HTTP_HEAD_TIME_MAX, HTTP_IDLE_MAX, HTTP_WRITE_SILENCE_MAX,
};
use base::time;
use futures::task::AtomicWaker;
use hyper::body::{Frame, Incoming, SizeHint};
use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::{Instant, Sleep, sleep, timeout};

use super::activity::Activity;
use super::connection::DRAIN_MAX;
use super::request_body::take_body;

/// Maximum number of requests at the same time. Source: Go's server.
const STREAMS_MAX: u32 = 250;
/// A larger answer is handed over in pieces of this size, which shows whether the client reads it.
const PIECE_BYTES: usize = 64 * 1024;

/// What the requests of a connection do.
#[derive(Default)]
pub(super) struct Streams {
    /// For how many of them the client waits, and when the last wait has ended.
    waits: Mutex<(usize, Option<Instant>)>,
    connection: AtomicWaker,
    /// How many large answers wait for the client.
    unread: AtomicUsize,
    /// Whether the client has taken a piece since the last look.
    has_read: AtomicBool,
}

/// Exists while the client waits for this server.
pub(super) struct Wait(Arc<Streams>);

impl Wait {
    pub(super) fn begin(streams: &Arc<Streams>) -> Self {
        streams.waits.lock().0 += 1;
        Self(Arc::clone(streams))
    }
}

impl Drop for Wait {
    fn drop(&mut self) {
        let mut waits = self.0.waits.lock();
        waits.0 -= 1;
        if waits.0 == 0 {
            waits.1 = Some(time::now());
            drop(waits);
            self.0.connection.wake();
        }
    }
}

/// The rest of a large answer.
struct Unread(Arc<Streams>, Bytes);

impl Unread {
    fn new(streams: &Arc<Streams>, bytes: Bytes) -> Self {
        if streams.unread.fetch_add(1, Relaxed) == 0 {
            streams.has_read.store(true, Relaxed);
        }
        Self(Arc::clone(streams), bytes)
    }
}

impl Drop for Unread {
    fn drop(&mut self) {
        self.0.unread.fetch_sub(1, Relaxed);
    }
}

impl Streams {
    /// Ends when large answers have waited for a whole round, and the client has taken nothing of them.
    async fn stalled(&self) {
        loop {
            sleep(HTTP_WRITE_SILENCE_MAX).await;
            if !self.has_read.swap(false, Relaxed) && self.unread.load(Relaxed) > 0 {
                return;
            }
        }
    }

    /// Is ready when the connection has been idle for too long, or has to make room. `timer` begins with
    /// the time for the first request. Without it, the connection may be idle for ever.
    pub(super) fn poll_idle(
        &self,
        activity: &Activity,
        timer: Option<Pin<&mut Sleep>>,
        context: &mut Context<'_>,
    ) -> Poll<()> {
        self.connection.register(context.waker());
        let (count, since) = *self.waits.lock();
        if count > 0 {
            activity.note_read();
            return Poll::Pending;
        }
        if activity.note_idle(since.unwrap_or_else(time::now), context).is_err() {
            return Poll::Ready(());
        }
        let Some(mut timer) = timer else { return Poll::Pending };
        while timer.as_mut().poll(context).is_ready() {
            match since.map(|since| since + HTTP_IDLE_MAX) {
                Some(until) if until > timer.deadline() => timer.as_mut().reset(until),
                _ => return Poll::Ready(()),
            }
        }
        Poll::Pending
    }
}

/// The body of an answer. The client waits while its next part is not ready, as in a stream of the log.
struct Answer {
    body: Body,
    streams: Arc<Streams>,
    wait: Option<Wait>,
    unread: Option<Unread>,
}

impl Answer {
    fn new(body: Body, streams: Arc<Streams>, wait: Wait) -> Self {
        let is_large = body.size_hint().lower() > PIECE_BYTES as u64;
        let unread = is_large.then(|| Unread::new(&streams, Bytes::new()));
        Self { body, streams, wait: Some(wait), unread }
    }

    fn rest(&self) -> usize {
        self.unread.as_ref().map_or(0, |unread| unread.1.len())
    }

    fn piece(&mut self) -> Option<Bytes> {
        let rest = &mut self.unread.as_mut()?.1;
        let piece = match rest.len() {
            0 => return None,
            // The last piece must not keep the whole answer.
            1..=PIECE_BYTES => Bytes::copy_from_slice(&std::mem::take(rest)),
            _ => rest.split_to(PIECE_BYTES),
        };
        self.streams.has_read.store(true, Relaxed);
        self.unread.take_if(|unread| unread.1.is_empty());
        Some(piece)
    }
}

impl HttpBody for Answer {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        if let Some(piece) = self.piece() {
            return Poll::Ready(Some(Ok(Frame::data(piece))));
        }
        let wait = self.wait.take().unwrap_or_else(|| Wait::begin(&self.streams));
        let frame = Pin::new(&mut self.body).poll_frame(context);
        self.wait = frame.is_pending().then_some(wait);
        self.unread = None;
        let split = |bytes: Bytes| {
            if bytes.len() <= PIECE_BYTES {
                return bytes;
            }
            self.unread = Some(Unread::new(&self.streams, bytes));
            self.piece().unwrap_or_default()
        };
        frame.map_ok(|frame| frame.map_data(split))
    }

    fn is_end_stream(&self) -> bool {
        self.rest() == 0 && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        if self.rest() == 0 { self.body.size_hint() } else { SizeHint::default() }
    }
}

#[derive(Clone)]
pub(super) struct Spawner(pub(super) Tasks);

impl<F: Future<Output = ()> + Send + 'static> hyper::rt::Executor<F> for Spawner {
    fn execute(&self, request: F) {
        self.0.spawn(request);
    }
}

/// Answers requests until the client closes the connection, it is idle, or `tasks` shut down.
pub(super) async fn serve<S, A, F>(stream: S, activity: Activity, answer: A, tasks: Tasks)
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    A: Fn(Request<Body>) -> F,
    F: Future<Output = Response<Body>> + Send + 'static,
{
    let (streams, mut shutdown) = (Arc::<Streams>::default(), tasks.shutdown());
    let service = service_fn(|request: Request<Incoming>| {
        let (wait, streams) = (Wait::begin(&streams), Arc::clone(&streams));
        let has_body = request.method() != Method::HEAD;
        let (request, rest) = take_body(with_host(request));
        let response = Box::pin(answer(request));
        async move {
            let response = response.await.map(|body| if has_body { body } else { Body::empty() });
            rest.discard_stream().await;
            Ok::<_, Infallible>(response.map(|body| Answer::new(body, streams, wait)))
        }
    });
    let mut builder = http2::Builder::new(Spawner(tasks));
    builder
        .max_concurrent_streams(STREAMS_MAX)
        .max_header_list_size(u32::try_from(HTTP_HEAD_BYTES_MAX).unwrap_or(u32::MAX));
    let mut connection = pin!(builder.serve_connection(TokioIo::new(stream), service));
    let mut timer = pin!(sleep(HTTP_HEAD_TIME_MAX));
    tokio::select! {
        biased; // a request that has just arrived ends the idle time
        _ = connection.as_mut() => return,
        () = poll_fn(|context| streams.poll_idle(&activity, Some(timer.as_mut()), context)) => {}
        () = streams.stalled() => return,
        () = shutdown.wait() => {}
    }
    connection.as_mut().graceful_shutdown();
    drop(timeout(DRAIN_MAX, connection).await);
}

/// Adds the header that the checks for browsers read. HTTP/2 has its value in the URL.
fn with_host(mut request: Request<Incoming>) -> Request<Incoming> {
    let host = request.uri().authority().map(|it| HeaderValue::from_str(it.as_str()));
    if let Some(Ok(host)) = host {
        request.headers_mut().insert(HOST, host);
    }
    request
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use hyper_util::rt::TokioExecutor;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_large_answer_arrives_whole_and_an_unread_one_ends_a_connection_that_waits() {
        let large: Bytes = (0..1_000_000_u32).flat_map(u32::to_le_bytes).collect();
        let sent = large.clone();
        let answer = move |request: Request<Body>| match request.uri().path() {
            "/wait" => std::future::pending().left_future(),
            _ => std::future::ready(Response::new(Body::from(sent.clone()))).right_future(),
        };
        let (client, server) = tokio::io::duplex(PIECE_BYTES);
        let (mut served, tasks) = (tokio::task::JoinSet::new(), Tasks::new());
        served.spawn(serve(server, Activity::default(), answer, tasks.clone()));
        let mut builder = hyper::client::conn::http2::Builder::new(TokioExecutor::new());
        let opened = builder.initial_stream_window_size(65_535).handshake(TokioIo::new(client));
        let (mut sender, connection) = opened.await.unwrap();
        tasks.spawn(connection.map(drop));
        let mut get = |url| sender.send_request(Request::get(url).body(Body::empty()).unwrap());
        let _waiting = get("https://a/wait");
        let body = Body::new(get("https://a/large").await.unwrap().into_body());
        assert!(axum::body::to_bytes(body, usize::MAX).await.unwrap() == large);
        sleep(HTTP_WRITE_SILENCE_MAX * 3).await;
        assert!(served.try_join_next().is_none());
        let _unread = get("https://a/large").await.unwrap();
        timeout(HTTP_WRITE_SILENCE_MAX * 3, served.join_next()).await.unwrap().unwrap().unwrap();
    }
}

//! One connection: hyper reads requests from it and sends their answers, one after the other.
//!
//! A blocking read may wait for minutes, and many clients give up earlier. So the future that makes
//! an answer is dropped as soon as the client hangs up, which frees its memory and its permits.
//!
//! hyper keeps sixteen kilobytes of buffers for each connection, even while a blocking read waits.
//! These buffers are most of the memory that a blocking read uses. We accept that, so that all
//! requests are served in the same way.

use std::future::Future;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::body::{Body, HttpBody as _};
use axum::http::header::CONNECTION;
use axum::http::{HeaderValue, Request, Response};
use base::lifecycle::Shutdown;
use base::limits::{HTTP_HEAD_BYTES_MAX, HTTP_HEADERS_MAX};
use engines::tunnel::Socket;
use futures::StreamExt as _;
use futures::future::BoxFuture;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};

use super::activity::Activity;
use super::request_body::take_body;
use super::stream::{ClientStream, SharedStream};

/// Maximum time that the current request of a connection may take after the shutdown signal.
pub(super) const DRAIN_MAX: Duration = Duration::from_secs(2);

/// How long a client whose request is too long may take to read the refusal.
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(1);

/// Why a request gets no answer. hyper then closes the connection.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("the client hung up")]
struct HungUp;

/// An extension of a response with the status 101: what serves the connection afterwards, without time
/// limits. Its future is dropped at the shutdown signal.
#[derive(Clone)]
pub struct Takeover(Arc<Serve>);

type Serve = dyn Fn(Box<dyn Socket>) -> BoxFuture<'static, ()> + Send + Sync;

impl Takeover {
    pub fn new(
        serve: impl Fn(Box<dyn Socket>) -> BoxFuture<'static, ()> + Send + Sync + 'static,
    ) -> Self {
        Self(Arc::new(serve))
    }

    /// Serves a connection that has not come through a listener.
    pub fn serve(&self, socket: impl Socket) -> BoxFuture<'static, ()> {
        self.0(Box::new(socket))
    }

    /// The same, but it closes the connection when the future that `end` makes has ended.
    #[must_use]
    pub fn until(self, end: impl Fn() -> BoxFuture<'static, ()> + Send + Sync + 'static) -> Self {
        Self::new(move |socket| {
            let either = futures::future::select(self.0(socket), end());
            Box::pin(async { drop(either.await) })
        })
    }
}

impl std::fmt::Debug for Takeover {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str("Takeover")
    }
}

/// Finds out whether the client has hung up. A request with a long body has this extension, because its handler
/// goes on in that case.
#[derive(Clone)]
pub struct HangUp(Arc<dyn Fn() -> bool + Send + Sync>);

impl HangUp {
    /// A body with fewer bytes is not worth the allocation.
    const BODY_BYTES_MIN: u64 = 8 * 1024;

    fn add_to<S: AsyncRead + Unpin + Send + 'static>(
        request: &mut Request<Body>,
        stream: &SharedStream<S>,
    ) {
        if request.body().size_hint().exact().is_none_or(|bytes| bytes >= Self::BODY_BYTES_MIN) {
            let stream = stream.clone();
            let probe = move || futures::FutureExt::now_or_never(stream.hung_up()).is_some();
            request.extensions_mut().insert(Self(Arc::new(probe)));
        }
    }

    /// Call this only after the body was read to its end.
    pub fn has_happened(&self) -> bool {
        self.0()
    }
}

/// Answers one request after the other until the client closes the connection or exceeds a limit.
/// After the shutdown signal, the current request is the last one.
pub(super) async fn serve<S, A, F>(stream: S, activity: Activity, answer: A, mut shutdown: Shutdown)
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    A: Fn(Request<Body>) -> F,
    F: Future<Output = Response<Body>>,
{
    let signal = shutdown.clone();
    let stream = SharedStream::new(stream);
    let client = TokioIo::new(ClientStream::new(stream.clone(), activity.clone()));
    let takeover = &OnceLock::<Takeover>::new();
    let has_unread_body = &AtomicBool::new(false);
    let service = service_fn(|request: Request<Incoming>| {
        let answering = activity.begin_answer();
        let (mut request, body) = take_body(request);
        HangUp::add_to(&mut request, &stream);
        let watched = (!body.is_of_handler()).then(|| stream.clone());
        // Boxed, so that an idle connection uses no memory for this future.
        let response = Box::pin(answer(request));
        let shutdown = signal.clone();
        async move {
            let mut response = unless_hung_up(response, watched.as_ref()).await?;
            if let Some(next) = response.extensions_mut().remove() {
                takeover.get_or_init(|| next);
            }
            if let Some(client) = watched
                && response.body().size_hint().exact().is_none()
            {
                response = response.map(|body| until_hung_up(body, client));
            }
            let is_unread = !body.discard().await;
            has_unread_body.store(is_unread, Ordering::Relaxed);
            if is_unread || shutdown.is_set() {
                response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
            }
            drop(answering);
            Ok::<_, HungUp>(response)
        }
    });
    let mut builder = http1::Builder::new();
    builder
        .header_read_timeout(None) // `ClientStream` limits this time
        .max_headers(HTTP_HEADERS_MAX)
        .max_buf_size(HTTP_HEAD_BYTES_MAX)
        .half_close(true) // `SharedStream::hung_up` notices when a client hangs up
        .title_case_headers(true);
    let mut connection = builder.serve_connection(client, service);
    let ended = tokio::select! {
        biased; // an answer that is ready is sent even during a shutdown
        ended = &mut connection => Some(ended),
        () = shutdown.wait() => {
            Pin::new(&mut connection).graceful_shutdown();
            tokio::time::timeout(DRAIN_MAX, &mut connection).await.ok()
        }
    };
    if let Some(Err(error)) = ended {
        tracing::trace!(%error, "connection ended");
        if error.is_parse_too_large() {
            drop(tokio::time::timeout(REFUSAL_TIMEOUT, stream.discard()).await);
        }
    } else if let Some(Takeover(serve)) = takeover.get() {
        // The client sends nothing before it has the answer, so hyper has read nothing ahead.
        drop(connection);
        let Some(stream) = stream.into_inner() else { return };
        tokio::select! {
            () = serve(Box::new(stream)) => {}
            () = shutdown.wait() => {}
        }
    } else if has_unread_body.load(Ordering::Relaxed) {
        drop(tokio::time::timeout(REFUSAL_TIMEOUT, stream.discard()).await);
    }
}

/// Waits for a response. If `watched` is given, fails as soon as the client hangs up.
async fn unless_hung_up<S, F>(
    response: Pin<Box<F>>,
    watched: Option<&SharedStream<S>>,
) -> Result<Response<Body>, HungUp>
where
    S: AsyncRead + Unpin,
    F: Future<Output = Response<Body>>,
{
    let Some(stream) = watched else { return Ok(response.await) };
    tokio::select! {
        biased; // if the response is ready at once, nothing is read from the connection
        response = response => Ok(response),
        () = stream.hung_up() => Err(HungUp),
    }
}

/// Ends a body of unknown length when the client hangs up. A stream such as the log may be silent
/// for a long time, so a failed write would not end it soon.
fn until_hung_up<S>(body: Body, client: SharedStream<S>) -> Body
where
    S: AsyncRead + Unpin + Send + 'static,
{
    let gone = async move { client.hung_up().await };
    Body::from_stream(body.into_data_stream().take_until(Box::pin(gone)))
}

//! Connections whose requests and answers are streams that may flow at the same time, and for ever.
//!
//! Unlike in Consul's API, a request lasts until the body of its answer is dropped. With HTTP/2 a client
//! may also read nothing for any time, because the answers are made only as fast as it reads.

use std::convert::Infallible;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};

use axum::body::{Body, Bytes, HttpBody};
use axum::http::{Method, Request, Response};
use base::lifecycle::{Shutdown, Tasks};
use base::limits::HTTP_HEAD_BYTES_MAX;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use hyper::body::{Frame, Incoming, SizeHint};
use hyper::server::conn::{http1, http2};
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::time::timeout;

use super::activity::{Activity, Phase};
use super::connection::DRAIN_MAX;
use super::gathering::Gathering;
use super::grpc::GrpcOptions;
use super::http2::{Spawner, Streams, Wait};
use super::peeked::Peeked;
use super::stream::{ClientStream, SharedStream};

/// How many bytes a client may send ahead on one stream.
const STREAM_WINDOW: u32 = 256 * 1024;
/// The same for its connection. It is far larger, so that a few blocked streams don't block the others.
const CONNECTION_WINDOW: u32 = 16 * 1024 * 1024;
/// How many requests a client may cancel at once, or send into closed streams, before it loses its connection.
const RESETS_MAX: usize = 16 * 1024;

type Answering = BoxFuture<'static, Response<Body>>;

/// A body that keeps its connection from counting as idle.
struct Guarded<G> {
    body: Body,
    _guard: G,
}

impl<G: Unpin> HttpBody for Guarded<G> {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        Pin::new(&mut self.body).poll_frame(context)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

pub(super) async fn serve_http1(
    stream: Peeked,
    activity: Activity,
    answer: impl Fn(Request<Body>) -> Answering,
    mut shutdown: Shutdown,
) {
    let stream = SharedStream::new(stream);
    let client = TokioIo::new(ClientStream::new(stream.clone(), activity.clone()));
    let service = service_fn(|request: Request<Incoming>| {
        let answering = activity.begin_answer();
        let guard = move |body| Guarded { body, _guard: answering };
        answer(request.map(Body::new)).map(|response| Ok::<_, Infallible>(response.map(guard)))
    });
    let mut builder = http1::Builder::new();
    builder.header_read_timeout(None).max_buf_size(HTTP_HEAD_BYTES_MAX).title_case_headers(true);
    let mut connection = builder.serve_connection(client, service);
    let served = poll_fn(|context| match connection.poll_unpin(context) {
        // The idle time begins with a read, and hyper doesn't repeat one that has waited during the answer.
        Poll::Pending if activity.phase() == Phase::Idle && activity.idle_since().is_none() => {
            connection.poll_unpin(context)
        }
        polled => polled,
    });
    tokio::select! {
        biased;
        _ = served => {
            drop(connection);
            // A client that still sends a refused body must be able to read the refusal.
            drop(timeout(DRAIN_MAX, stream.discard()).await);
        }
        () = shutdown.wait() => {
            Pin::new(&mut connection).graceful_shutdown();
            drop(timeout(DRAIN_MAX, connection).await);
        }
    }
}

pub(super) async fn serve_http2(
    stream: Peeked,
    activity: Activity,
    answer: impl Fn(Request<Body>) -> Answering,
    options: GrpcOptions,
    tasks: &Tasks,
) {
    let (streams, mut shutdown) = (Arc::<Streams>::default(), tasks.shutdown());
    let service = service_fn(|request: Request<Incoming>| {
        let (wait, has_body) = (Wait::begin(&streams), request.method() != Method::HEAD);
        let guard =
            move |body| Guarded { body: if has_body { body } else { Body::empty() }, _guard: wait };
        answer(request.map(Body::new)).map(|response| Ok::<_, Infallible>(response.map(guard)))
    });
    let has_pings = !options.ping_interval.is_zero() && !options.ping_timeout.is_zero();
    let mut builder = http2::Builder::new(Spawner(tasks.clone()));
    builder
        .timer(TokioTimer::new())
        .auto_date_header(false)
        .keep_alive_interval(has_pings.then_some(options.ping_interval))
        .keep_alive_timeout(options.ping_timeout)
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .max_pending_accept_reset_streams(RESETS_MAX)
        .max_local_error_reset_streams(RESETS_MAX)
        .max_concurrent_streams(
            Some(options.streams_max).filter(|most| (1..u32::MAX).contains(most)),
        )
        .max_header_list_size(u32::try_from(HTTP_HEAD_BYTES_MAX).unwrap_or(u32::MAX));
    let stream = Gathering::new(stream);
    let mut connection = pin!(builder.serve_connection(TokioIo::new(stream.clone()), service));
    tokio::select! {
        biased; // a request that has just arrived ends the idle time
        () = stream.drive(connection.as_mut()) => return,
        () = poll_fn(|context| streams.poll_idle(&activity, None, context)) => {}
        () = shutdown.wait() => {}
    }
    connection.as_mut().graceful_shutdown();
    drop(timeout(DRAIN_MAX, stream.drive(connection)).await);
}

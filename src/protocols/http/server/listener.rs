//! Accepts connections up to the limits of a listener, and refuses further connections.

use std::future::{Future, poll_fn};
use std::os::fd::AsRawFd as _;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use axum::body::Body;
use axum::http::{Request, Response};
use base::lifecycle::Tasks;
use base::limits::{
    HTTP_CONNECTIONS_A_CLIENT, HTTP_CONNECTIONS_MAX, HTTP_FILES_LEFT, HTTP_REFUSALS_MAX,
};
use base::telemetry::{Metrics, open_files_threshold};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::sync::{RwLock, Semaphore};

use super::accept::{Accept, Connection, Peer};
use super::activity::Activity;
use super::connection;
use super::connections::Connections;
use crate::quota::{Amounts, Quota, Share};

/// How long the listener pauses after it failed to accept a connection.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
/// Maximum number of open files that refused connections may use in addition to `Limits::files`.
const REFUSED_FILES: usize = 64;
/// How long a refused client may take to read the refusal.
const REFUSAL_TIMEOUT: Duration = Duration::from_millis(200);
/// The size of the buffer for the bytes of a refused request, which are read and discarded.
const REFUSED_BYTES: usize = 1024;
/// The answer to a connection that is refused because there are too many connections. Source:
/// Consul since 1.9; Consul 1.8.7 closes the connection without an answer.
const REFUSAL: &[u8] = b"HTTP/1.1 429 Too Many Requests\r\nContent-Type: text/plain\r\n\
    Content-Length: 81\r\nRetry-After: 1\r\nConnection: close\r\n\r\n\
    Your IP is issuing too many concurrent connections, please rate limit your calls\n";

/// The limits of a listener.
#[derive(Clone, Debug)]
pub struct Limits {
    /// Maximum number of connections of one client address. 0 means no limit, as in Consul. The
    /// number may change at any time.
    pub connections_a_client: Arc<AtomicUsize>,
    /// Maximum number of connections of all clients together.
    pub connections: usize,
    /// When this process has this many open files, an idle connection is closed for each new one.
    /// The remaining file descriptors are for the rest of the program.
    pub files: usize,
    /// The amount of each resource for costly requests that one client address may use.
    pub one: Amounts,
    /// What is left of these resources for all client addresses.
    pub all: Arc<Share>,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            connections_a_client: Arc::new(HTTP_CONNECTIONS_A_CLIENT.into()),
            connections: HTTP_CONNECTIONS_MAX,
            files: open_files_threshold(HTTP_FILES_LEFT),
            one: Amounts::of_one(),
            all: Share::of_process(),
        }
    }
}

/// Accepts connections until the shutdown signal. If there are too many in total, an idle
/// connection is closed for each new one. If no connection is idle, or if the client address has
/// too many, the new connection gets the status 429 and is closed.
///
/// `answer` is called with each request, the quota of its client, and its
/// connection. Its future is dropped when the client hangs up.
pub async fn run<A, F>(
    listener: impl Accept,
    limits: Limits,
    metrics: Metrics,
    answer: A,
    tasks: &Tasks,
) where
    A: Fn(Request<Body>, Arc<Quota>, Arc<Connection>) -> F + Clone + Send + Sync + 'static,
    F: Future<Output = Response<Body>> + Send + 'static,
{
    let serve = |stream, activity, quota: Arc<Quota>, peer| {
        let answer = answer.clone();
        let shared = Connection::new(peer);
        let answer = move |request| answer(request, Arc::clone(&quota), Arc::clone(&shared));
        let shutdown = tasks.shutdown();
        move || connection::serve(stream, activity, answer, shutdown)
    };
    accept(listener, (limits, metrics), REFUSAL, serve, tasks).await;
}

/// The loop of [`run`]. `serve` returns what the task of a connection calls. That is no future yet,
/// because the task would then have room for it twice. A connection without room gets `refusal`.
pub(super) async fn accept<L: Accept, S, F>(
    listener: L,
    (limits, metrics): (Limits, Metrics),
    refusal: &'static [u8],
    serve: impl Fn(L::Stream, Activity, Arc<Quota>, Peer) -> S,
    tasks: &Tasks,
) where
    S: FnOnce() -> F + Send + 'static,
    F: Future<Output = ()> + Send,
{
    let mut shutdown = tasks.shutdown();
    let refusals = Arc::new(Semaphore::new(HTTP_REFUSALS_MAX));
    let connections = Arc::new(Connections::new(limits.one, Arc::clone(&limits.all)));
    // The task of each connection reads this lock until it has first looked for a request.
    let starting = Arc::new(RwLock::new(()));
    let mut fails = false;
    loop {
        let accepted = tokio::select! {
            accepted = listener.connection() => accepted,
            () = shutdown.wait() => return,
        };
        let (stream, from, peer) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                if !std::mem::replace(&mut fails, true) {
                    tracing::warn!(%error, "cannot accept connections; idle ones are closed");
                }
                connections.close_idle();
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        fails = false;
        // A new file gets the lowest free descriptor, so at least this many files are open.
        let files = usize::try_from(stream.as_raw_fd()).unwrap_or_default();
        let room = connections.count() < limits.connections && files < limits.files;
        if !room {
            // In a burst, no connection counts as idle yet, and a client would be refused for nothing.
            drop(starting.write().await);
        }
        let most = limits.connections_a_client.load(Ordering::Relaxed);
        if let Some(open) = connections.add(from, most, room) {
            let counted = metrics.http_connection();
            let serve = serve(stream, open.activity.clone(), Arc::clone(&open.quota), peer);
            let mut start = Some(Arc::clone(&starting).read_owned().await);
            tasks.spawn(async move {
                let mut serving = pin!(serve());
                poll_fn(|context| {
                    let polled = serving.as_mut().poll(context);
                    drop(start.take());
                    polled
                })
                .await;
                drop((open, counted));
            });
            continue;
        }
        metrics.http_refused("connections");
        let permit = Arc::clone(&refusals).try_acquire_owned().ok();
        let scarce = files >= limits.files.saturating_add(REFUSED_FILES);
        if let Some(permit) = permit.filter(|_| !scarce) {
            tasks.spawn(async move {
                refuse(stream, refusal).await;
                drop(permit);
            });
        }
    }
}

/// Sends the refusal and closes the connection.
pub(super) async fn refuse(mut stream: impl AsyncRead + AsyncWrite + Unpin, refusal: &[u8]) {
    let sent = async {
        stream.write_all(refusal).await?;
        stream.shutdown().await?;
        // If the connection were closed with unread bytes, the system would reset it, and the
        // client might lose the answer.
        let mut part = [0; REFUSED_BYTES];
        while stream.read(&mut part).await? > 0 {}
        std::io::Result::Ok(())
    };
    // A client that reads too slowly may not get the refusal. Other clients are not affected.
    drop(tokio::time::timeout(REFUSAL_TIMEOUT, sent).await);
}

//! The two ends of a connection that carries streams to Engines.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use base::lifecycle::Tasks;
use bytes::Bytes;
use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use h2::server::SendResponse;
use h2::{Ping, PingPong, RecvStream};
use hyper::{Request, Response, StatusCode};
use percent_encoding::{NON_ALPHANUMERIC, percent_decode, utf8_percent_encode};
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

use super::stream::{CHUNK_BYTES, Socket, Stream, lost};

/// The name of this protocol in the header `Upgrade`.
pub const PROTOCOL: &str = "portolan-engines";

/// The header of a request that names the host, and that of a refusal with its reason.
const HOST: &str = "portolan-host";
const REASON: &str = "portolan-reason";
/// The header of a stream for volumes. The answer repeats it, unless the other end doesn't know it.
const VOLUMES: &str = "portolan-volumes";
/// The same for a stream to a port of a container. Its value is `ID:PORT`.
const PORT: &str = "portolan-port";

/// To what a stream leads on its host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// The Docker Engine.
    Engine,
    /// The `host::volumes::Keeper` of its volumes.
    Volumes,
    /// A TCP port inside a container.
    Port(ContainerPort),
}

/// A TCP port inside a container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ContainerPort {
    /// The container's full id.
    pub container: String,
    /// The port. With 0 the stream is empty, and only shows that the caller can reach the container.
    pub number: u16,
}

impl ContainerPort {
    /// The id becomes a part of a request to the Engine, so no other text is accepted.
    fn parse(text: &str) -> Option<Self> {
        let (id, number) = text.split_once(':')?;
        let is_id = id.len() == 64 && id.bytes().all(|byte| byte.is_ascii_hexdigit());
        is_id.then_some(Self { container: id.to_owned(), number: number.parse().ok()? })
    }
}

/// Maximum number of streams on a connection.
const STREAMS_MAX: u32 = 1000;

/// How much of a stream may be on its way, in bytes. This bounds the memory of a stream whose reader stalls.
const WINDOW_BYTES: u32 = 1 << 20;

/// The same for a connection. Streams that stall can't use it up.
const CONNECTION_WINDOW_BYTES: u32 = (STREAMS_MAX + 1) * WINDOW_BYTES;

/// Maximum size of the headers of a stream, in bytes.
const HEADER_BYTES_MAX: u32 = 16 << 10;

/// The pause between two pings, and how long an answer may take. A dead peer is found within their sum.
const PING_INTERVAL: Duration = Duration::from_secs(3);
const PING_TIMEOUT: Duration = Duration::from_secs(10);

/// Whether an end of a connection checks that the other one is alive. Both always answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pings {
    /// The connection ends if the other end is silent.
    On,
    /// The other end may pause for any time.
    Off,
}

/// Returns when the other end doesn't answer.
async fn silence(pings: Option<PingPong>) {
    let Some(mut pings) = pings else { return std::future::pending().await };
    loop {
        sleep(PING_INTERVAL).await;
        if !matches!(timeout(PING_TIMEOUT, pings.ping(Ping::opaque())).await, Ok(Ok(_))) {
            return;
        }
    }
}

/// The end of a connection that opens streams. Cheap to clone. The connection is closed when all clones
/// and all streams are dropped.
#[derive(Clone, Debug)]
pub struct Link {
    sender: h2::client::SendRequest<Bytes>,
    is_closed: Arc<AtomicBool>,
}

impl Link {
    /// Starts the protocol on a connection, in a task that ends at shutdown.
    ///
    /// # Errors
    ///
    /// The connection is closed.
    pub async fn over(socket: impl Socket, pings: Pings, tasks: &Tasks) -> io::Result<Self> {
        let (sender, mut connection) = h2::client::Builder::new()
            .initial_window_size(WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .max_frame_size(CHUNK_BYTES)
            .max_header_list_size(HEADER_BYTES_MAX)
            .enable_push(false)
            .handshake(socket)
            .await
            .map_err(lost)?;
        let pings = connection.ping_pong().filter(|_| pings == Pings::On);
        let link = Self { sender, is_closed: Arc::default() };
        let is_closed = Arc::clone(&link.is_closed);
        tasks.spawn_until_shutdown(async move {
            tokio::select! {
                _ = &mut connection => {}
                () = silence(pings) => {}
            }
            is_closed.store(true, Ordering::Relaxed);
        });
        Ok(link)
    }

    /// Whether the connection has ended, so that no stream can be opened.
    pub fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::Relaxed)
    }

    /// Opens a stream to the Engine of `host`.
    ///
    /// # Errors
    ///
    /// The connection is lost ([`io::ErrorKind::ConnectionAborted`]), or the other end says why it can't
    /// reach the Engine ([`io::ErrorKind::ConnectionRefused`]).
    pub async fn open(&self, host: &str) -> io::Result<Stream> {
        self.open_for(host, Purpose::Engine).await
    }

    /// Opens a stream of any kind to `host`.
    ///
    /// # Errors
    ///
    /// See [`Self::open`]. The other end may also be too old for this purpose.
    pub async fn open_for(&self, host: &str, purpose: Purpose) -> io::Result<Stream> {
        let request = Request::post("http://engine/").header(HOST, encode(host));
        let request = match &purpose {
            Purpose::Engine => request,
            Purpose::Volumes => request.header(VOLUMES, "1"),
            Purpose::Port(ContainerPort { container, number }) => {
                request.header(PORT, encode(&format!("{container}:{number}")))
            }
        };
        let request = request.body(()).map_err(io::Error::other)?;
        let mut sender = self.sender.clone().ready().await.map_err(lost)?;
        let (response, send) = sender.send_request(request, false).map_err(lost)?;
        let response = response.await.map_err(lost)?;
        if response.status() != StatusCode::OK {
            let reason = decode(response.headers(), REASON);
            return Err(io::Error::new(io::ErrorKind::ConnectionRefused, reason));
        }
        if purpose == Purpose::Volumes && !response.headers().contains_key(VOLUMES) {
            let reason = format!("the agent of {host} or of the server is too old for volumes");
            return Err(io::Error::new(io::ErrorKind::ConnectionRefused, reason));
        }
        // An earlier release ignores the header, and has connected the stream to its Engine.
        if matches!(purpose, Purpose::Port(_)) && !response.headers().contains_key(PORT) {
            let reason = format!(
                "the agent of {host} or of the server is too old for \"portolan proxy\"; \
                 \"portolan cluster upgrade\" upgrades them"
            );
            return Err(io::Error::new(io::ErrorKind::ConnectionRefused, reason));
        }
        Ok(Stream::new(send, response.into_body()))
    }
}

fn encode(text: &str) -> String {
    utf8_percent_encode(text, NON_ALPHANUMERIC).to_string()
}

/// The text of a header, without control characters, because it may be printed.
fn decode(headers: &hyper::HeaderMap, name: &str) -> String {
    let bytes = headers.get(name).map_or(&[][..], |value| value.as_bytes());
    percent_decode(bytes).decode_utf8_lossy().replace(char::is_control, " ")
}

type Open =
    dyn Fn(String, Purpose) -> BoxFuture<'static, io::Result<Box<dyn Socket>>> + Send + Sync;

/// The end of connections that accepts streams, and connects them to Engines. Cheap to clone.
#[derive(Clone)]
pub struct Relay {
    open: Arc<Open>,
    /// One permit for each stream of all connections.
    permits: Arc<Semaphore>,
}

impl std::fmt::Debug for Relay {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Relay").finish_non_exhaustive()
    }
}

impl Relay {
    /// `open` gets the host and the purpose of a stream. More than `streams_max` streams, or than a thousand, are
    /// refused with a reason.
    pub fn new(
        streams_max: usize,
        open: impl Fn(String, Purpose) -> BoxFuture<'static, io::Result<Box<dyn Socket>>>
        + Send
        + Sync
        + 'static,
    ) -> Self {
        let permits = Arc::new(Semaphore::new(streams_max.min(STREAMS_MAX as usize)));
        Self { open: Arc::new(open), permits }
    }

    /// Opens a stream to the Engine of a host, for a caller in this process.
    pub fn engine(&self, host: &str) -> BoxFuture<'static, io::Result<Box<dyn Socket>>> {
        (self.open)(host.to_owned(), Purpose::Engine)
    }

    /// The same for a stream to the agent's part for volumes.
    pub fn volumes(&self, host: &str) -> BoxFuture<'static, io::Result<Box<dyn Socket>>> {
        (self.open)(host.to_owned(), Purpose::Volumes)
    }

    /// The same for a stream to a port of a container.
    pub fn port(
        &self,
        host: &str,
        port: ContainerPort,
    ) -> BoxFuture<'static, io::Result<Box<dyn Socket>>> {
        (self.open)(host.to_owned(), Purpose::Port(port))
    }

    /// A relay with another `open`, whose streams count towards the limit of this one.
    #[must_use]
    pub fn through(
        &self,
        open: impl Fn(String, Purpose) -> BoxFuture<'static, io::Result<Box<dyn Socket>>>
        + Send
        + Sync
        + 'static,
    ) -> Self {
        Self { open: Arc::new(open), permits: Arc::clone(&self.permits) }
    }

    /// Serves a connection until it ends.
    pub async fn serve(self, socket: impl Socket, pings: Pings) {
        let handshake = h2::server::Builder::new()
            .initial_window_size(WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .max_frame_size(CHUNK_BYTES)
            .max_header_list_size(HEADER_BYTES_MAX)
            // At this limit, the other end would wait instead of getting a reason.
            .max_concurrent_streams(2 * STREAMS_MAX)
            .handshake(socket);
        let Ok(Ok(mut connection)) = timeout(PING_TIMEOUT, handshake).await else { return };
        let pings = connection.ping_pong().filter(|_| pings == Pings::On);
        let (mut silence, mut streams) = (std::pin::pin!(silence(pings)), FuturesUnordered::new());
        loop {
            tokio::select! {
                accepted = connection.accept() => {
                    let Some(Ok((request, respond))) = accepted else { return };
                    streams.push(self.answer(request, respond));
                }
                Some(()) = streams.next() => {}
                () = &mut silence => return,
            }
        }
    }

    async fn answer(&self, request: Request<RecvStream>, mut respond: SendResponse<Bytes>) {
        let Ok(_permit) = self.permits.try_acquire() else {
            return refuse(&mut respond, "too many streams to Docker Engines are open");
        };
        let (mut purpose, mut response) = (Purpose::Engine, Response::new(()));
        if let Some(value) = request.headers().get(VOLUMES) {
            purpose = Purpose::Volumes;
            response.headers_mut().insert(VOLUMES, value.clone());
        } else if let Some(value) = request.headers().get(PORT) {
            let Some(port) = ContainerPort::parse(&decode(request.headers(), PORT)) else {
                return refuse(&mut respond, "the container or its port is malformed");
            };
            purpose = Purpose::Port(port);
            response.headers_mut().insert(PORT, value.clone());
        }
        let is_port = matches!(purpose, Purpose::Port(_));
        match (self.open)(decode(request.headers(), HOST), purpose).await {
            Ok(socket) => {
                if let Ok(send) = respond.send_response(response, false) {
                    let stream = Stream::new(send, request.into_body());
                    // After an error the stream is dropped, which resets it for the other end.
                    drop(if is_port {
                        stream.splice(socket).await
                    } else {
                        stream.relay(socket).await
                    });
                }
            }
            Err(error) => refuse(&mut respond, &error.to_string()),
        }
    }
}

fn refuse(respond: &mut SendResponse<Bytes>, reason: &str) {
    let response = Response::builder().status(StatusCode::BAD_GATEWAY);
    if let Ok(response) = response.header(REASON, encode(reason)).body(()) {
        drop(respond.send_response(response, true)); // the other end may be gone
    }
}

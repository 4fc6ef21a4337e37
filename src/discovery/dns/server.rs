//! Receives requests on the sockets, limits the number of requests, and sends the responses of the
//! resolver.
//!
//! Most UDP requests can be answered in less time than it takes to start a task. So the task that
//! receives requests also answers them. It starts another task only for a request that has to wait,
//! for instance for the cluster or for a recursor. If requests arrive faster than one thread
//! answers them, other threads help.

use std::io;
use std::net::SocketAddr;
use std::os::fd::AsRawFd as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use base::lifecycle::{Shutdown, Tasks};
use base::limits::{DNS_FILES_LEFT, DNS_TCP_IDLE, DNS_UDP_IN_FLIGHT_MAX};
use base::telemetry::open_files_threshold;
use base::time::now;
use client::{Client, Credential};
use futures::poll;
use parking_lot::{Mutex, RwLock};
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout};

use super::catalog::{Catalog, ClusterCatalog};
use super::connections::{Connections, Slot};
use super::datagrams::{Buffers, Origin, Socket, Unanswered};
use super::encrypted::{self, Encryption};
use super::fair_semaphore::FairSemaphore;
use super::frame;
use super::local_names::LocalNames;
use super::options::{ObservedResponse, Options};
use super::pipeline::Pipeline;
use super::resolve::{EncodedResponse, Resolver};
use super::response::Transport;
use crate::translation::Scope;

/// Maximum length of a request, in bytes. One question and its options need a few hundred bytes.
pub(super) const REQUEST_BYTES_MAX: usize = 4096;
/// Maximum number of full batches of requests in a row. After that number, a task starts a helper
/// task and lets the other tasks of its own thread run.
const FULL_BATCHES_MAX: usize = 2;
/// Pause after an error of a socket, for instance because there are no file descriptors left.
const ERROR_PAUSE: Duration = Duration::from_millis(20);

/// A DNS server, whose options can be changed. Cheap to clone.
///
/// Source: Consul DNS interface; RFC 1035, section 4.2; RFC 7766.
#[derive(Clone)]
pub struct DnsServer {
    server: Arc<Server<ClusterCatalog>>,
    limits: SharedLimits,
    /// Holding this lock is the turn to replace the resolver.
    catalog: Arc<Mutex<ClusterCatalog>>,
}

impl DnsServer {
    /// Creates a server without sockets.
    ///
    /// # Panics
    ///
    /// If a domain in `options` is not a valid domain name.
    pub fn new(options: Options, client: Client) -> Self {
        let catalog = ClusterCatalog::new(client, options.consistency());
        let server = Arc::new(Server::new(Resolver::new(Arc::new(options), catalog.clone())));
        Self { server, limits: SharedLimits::new(), catalog: Arc::new(Mutex::new(catalog)) }
    }

    /// Answers at these sockets until the shutdown of `tasks`. Returns immediately.
    ///
    /// The number of TCP connections is limited (see `connections`). A connection is closed after
    /// [`DNS_TCP_IDLE`] without a complete request.
    pub fn serve(&self, udp: UdpSocket, tcp: TcpListener, tasks: &Tasks) {
        start(udp, tcp, &self.server, self.limits.clone(), tasks);
    }

    /// Like [`Self::serve`], over TLS or HTTPS. The connections count for the same limits.
    pub fn serve_encrypted(&self, tcp: TcpListener, encryption: Encryption, tasks: &Tasks) {
        let server = Arc::clone(&self.server);
        let serve = move |client, shutdown, slot| {
            let (server, encryption) = (Arc::clone(&server), encryption.clone());
            encrypted::serve_connection(server, client, shutdown, slot, encryption)
        };
        let connections = Arc::clone(&self.limits.connections);
        tasks.spawn(accept_connections(tcp, serve, connections, tasks.clone()));
    }

    /// The names that this server answers for.
    pub fn local_names(&self) -> LocalNames {
        LocalNames::new(Arc::clone(&self.server))
    }

    /// Reads with another client from now on, and forgets all cached answers.
    pub fn set_client(&self, client: Client) {
        self.change_catalog(|catalog| catalog.client = client);
    }

    /// Asks other datacenters with this credential from now on. Tokens may count there even if they don't here.
    pub fn set_remote_credential(&self, credential: Credential) {
        self.change_catalog(|catalog| catalog.remote_credential = Some(credential));
    }

    /// Sets whether answers about other datacenters have their WAN addresses and ports.
    #[must_use]
    pub fn with_translation(self, is_on: bool) -> Self {
        let scope = if is_on { Scope::Wan } else { Scope::Lan };
        self.change_catalog(|catalog| catalog.remote_scope = scope);
        self
    }

    fn change_catalog(&self, change: impl FnOnce(&mut ClusterCatalog)) {
        let mut catalog = self.catalog.lock();
        change(&mut catalog);
        let options = Arc::clone(&self.server.resolver().options);
        *self.server.resolver.write() = Arc::new(Resolver::new(options, catalog.clone()));
    }

    /// Applies new options to all requests that arrive after this call. The names of the
    /// node and the datacenter, the domains and the observer stay the same until a restart.
    pub fn reload(&self, options: Options) {
        let mut catalog = self.catalog.lock();
        let old = self.server.resolver();
        let options = Options {
            datacenter: old.options.datacenter.clone(),
            node_name: old.options.node_name.clone(),
            domain: old.options.domain.clone(),
            alt_domain: old.options.alt_domain.clone(),
            observe: old.options.observe.clone(),
            ..options
        };
        catalog.consistency = options.consistency();
        *self.server.resolver.write() = Arc::new(Resolver::new(Arc::new(options), catalog.clone()));
    }
}

/// The state that all sockets share.
pub(super) struct Server<C> {
    resolver: RwLock<Arc<Resolver<C>>>,
}

impl<C: Catalog> Server<C> {
    pub(super) fn new(resolver: Resolver<C>) -> Self {
        Self { resolver: RwLock::new(Arc::new(resolver)) }
    }

    pub(super) fn resolver(&self) -> Arc<Resolver<C>> {
        Arc::clone(&self.resolver.read())
    }

    pub(super) async fn respond(
        &self,
        request: &[u8],
        transport: Transport,
        from: SocketAddr,
    ) -> Option<Vec<u8>> {
        let start = now();
        let resolver = self.resolver();
        let response = resolver.respond(request, transport, from.ip().to_canonical()).await?;
        observe(&resolver.options, (transport, start), &response);
        Some(response.bytes)
    }
}

fn observe(
    options: &Options,
    (transport, start): (Transport, Instant),
    response: &EncodedResponse,
) {
    let Some(observer) = &options.observe else { return };
    let code = code_name(response.bytes.get(3).map_or(0, |flags| flags & 0x0f));
    let (transport, bytes) = (transport.as_str(), response.bytes.len());
    let cache = response.cache;
    observer.observe(ObservedResponse { transport, code, took: start.elapsed(), bytes, cache });
}

/// Source: RFC 1035, section 4.1.1, RCODE.
fn code_name(code: u8) -> &'static str {
    match code {
        0 => "noerror",
        1 => "formerr",
        2 => "servfail",
        3 => "nxdomain",
        4 => "notimp",
        5 => "refused",
        _ => "other",
    }
}

/// The limits that hold for all sockets together.
#[derive(Clone)]
pub(super) struct SharedLimits {
    waiting: Arc<FairSemaphore>,
    helpers: Arc<Semaphore>,
    connections: Arc<Connections>,
}

impl SharedLimits {
    pub(super) fn new() -> Self {
        Self {
            waiting: FairSemaphore::new(DNS_UDP_IN_FLIGHT_MAX),
            helpers: Arc::new(Semaphore::new(Handle::current().metrics().num_workers() - 1)),
            connections: Arc::default(),
        }
    }
}

/// Starts a task for each of the two sockets.
pub(super) fn start<C: Catalog>(
    udp: UdpSocket,
    tcp: TcpListener,
    server: &Arc<Server<C>>,
    limits: SharedLimits,
    tasks: &Tasks,
) {
    let SharedLimits { waiting, helpers, connections } = limits;
    let socket = Arc::new(Socket::new(udp));
    let udp =
        UdpServer { socket, server: Arc::clone(server), waiting, helpers, tasks: tasks.clone() };
    tasks.spawn(Arc::new(udp).serve());
    let server = Arc::clone(server);
    let serve = move |client, shutdown, slot| {
        let server = Arc::clone(&server);
        async move { serve_connection(&server, client, shutdown, slot).await }
    };
    tasks.spawn(accept_connections(tcp, serve, connections, tasks.clone()));
}

/// Answers the requests of one UDP socket.
struct UdpServer<C> {
    socket: Arc<Socket>,
    server: Arc<Server<C>>,
    /// Limits the number of requests that wait, for instance for the cluster.
    waiting: Arc<FairSemaphore>,
    /// Limits the number of helper tasks, so that there is at most one for each other thread.
    helpers: Arc<Semaphore>,
    tasks: Tasks,
}

impl<C: Catalog> UdpServer<C> {
    async fn serve(self: Arc<Self>) {
        let (mut buffers, mut shutdown) = (Buffers::new(), self.tasks.shutdown());
        while !shutdown.is_set() {
            // Either future can be dropped without loss, because `readable` receives no data.
            tokio::select! {
                _ = self.socket.readable() => {} // the next receive returns the same error
                () = shutdown.wait() => return,
            }
            self.drain(&mut buffers, &shutdown).await;
            // Let the other tasks of this thread run, even if requests arrive without a pause.
            tokio::task::consume_budget().await;
        }
    }

    /// Answers requests until the socket has no more requests. If there are many requests, another
    /// thread helps.
    async fn drain(self: &Arc<Self>, buffers: &mut Buffers, shutdown: &Shutdown) {
        let mut full_batches = 0;
        while !shutdown.is_set() {
            let mut unanswered = Unanswered::new();
            let exchanged = self.exchange(buffers, &mut unanswered);
            for (request, origin) in unanswered {
                self.answer(request, origin).await;
            }
            match exchanged {
                Ok(()) => full_batches += 1,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return,
                Err(error) => {
                    tracing::debug!(%error, "cannot receive DNS requests over UDP; trying again");
                    tokio::time::sleep(ERROR_PAUSE).await;
                }
            }
            if full_batches == FULL_BATCHES_MAX {
                full_batches = 0;
                self.spawn_helper();
                tokio::task::yield_now().await;
            }
        }
    }

    /// Receives a batch of requests, and answers those whose response is in the cache. Adds the
    /// other requests to `unanswered`.
    fn exchange(&self, buffers: &mut Buffers, unanswered: &mut Unanswered) -> io::Result<()> {
        let (start, resolver) = (now(), self.server.resolver());
        self.socket.exchange(buffers, unanswered, |request, from| {
            let response = resolver.respond_from_cache(request, Transport::Udp, from.ip())?;
            observe(&resolver.options, (Transport::Udp, start), &response);
            Some(response.bytes)
        })
    }

    /// Starts a task that answers requests of the same socket until the socket has no more. Does
    /// nothing if the maximum number of helpers is running.
    fn spawn_helper(self: &Arc<Self>) {
        let Ok(permit) = Arc::clone(&self.helpers).try_acquire_owned() else { return };
        let (this, shutdown) = (Arc::clone(self), self.tasks.shutdown());
        self.tasks.spawn(async move {
            this.drain(&mut Buffers::new(), &shutdown).await;
            drop(permit);
        });
    }

    /// Answers a request. If the answer has to wait for something, a new task continues with the
    /// request.
    async fn answer(&self, request: Vec<u8>, origin: Origin) {
        let (server, socket) = (Arc::clone(&self.server), Arc::clone(&self.socket));
        let mut answering = Box::pin(answer_datagram(server, socket, request, origin));
        if poll!(&mut answering).is_ready() {
            return;
        }
        let Some(permit) = self.waiting.try_acquire(origin.from.ip()) else {
            let (from, max) = (origin.from, DNS_UDP_IN_FLIGHT_MAX);
            tracing::debug!(%from, max, "DNS request dropped: too many requests are waiting");
            return;
        };
        self.tasks.spawn(async move {
            answering.await;
            drop(permit);
        });
    }
}

async fn answer_datagram<C: Catalog>(
    server: Arc<Server<C>>,
    socket: Arc<Socket>,
    request: Vec<u8>,
    origin: Origin,
) {
    let from = origin.from;
    let Some(response) = server.respond(&request, Transport::Udp, from).await else { return };
    if let Err(error) = socket.send(&response, origin).await {
        tracing::debug!(%from, %error, "cannot send a DNS response");
    }
}

async fn accept_connections<F: Future<Output = ()> + Send + 'static>(
    listener: TcpListener,
    serve: impl Fn((TcpStream, SocketAddr), Shutdown, Slot) -> F,
    connections: Arc<Connections>,
    tasks: Tasks,
) {
    let mut shutdown = tasks.shutdown();
    let files_max = open_files_threshold(DNS_FILES_LEFT);
    loop {
        // Either future can be dropped without loss, because a connection that was not accepted
        // stays in the listener's queue.
        let accepted = tokio::select! {
            accepted = listener.accept() => accepted,
            () = shutdown.wait() => return,
        };
        let (stream, from) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::debug!(%error, "cannot accept a DNS connection; trying again");
                tokio::time::sleep(ERROR_PAUSE).await;
                continue;
            }
        };
        // A new file gets the lowest free descriptor, so the number of open files is at least as
        // high as the descriptor.
        let files_are_scarce =
            usize::try_from(stream.as_raw_fd()).is_ok_and(|files| files >= files_max);
        let Some(slot) = connections.admit(from.ip(), files_are_scarce) else {
            // The connection is closed immediately, so that the client can ask another server.
            tracing::debug!(%from, "DNS connection refused: too many clients wait for answers");
            continue;
        };
        tasks.spawn(serve((stream, from), tasks.shutdown(), slot));
    }
}

/// Answers requests until the client closes the connection or is too slow.
async fn serve_connection<C: Catalog>(
    server: &Server<C>,
    (mut stream, from): (TcpStream, SocketAddr),
    mut shutdown: Shutdown,
    slot: Slot,
) {
    let (reader, writer) = stream.split();
    let (writer, resolving, slot) = (&tokio::sync::Mutex::new(writer), &AtomicUsize::new(0), &slot);
    let answer = move |request: Vec<u8>| async move {
        resolving.fetch_add(1, Ordering::Relaxed);
        slot.client_waits();
        let response = server.respond(&request, Transport::Tcp, from).await;
        if resolving.fetch_sub(1, Ordering::Relaxed) == 1 {
            slot.server_waits();
        }
        // There is no response to a message that is not a request.
        let Some(response) = response else { return Ok(()) };
        let mut writer = writer.lock().await;
        timeout(DNS_TCP_IDLE, frame::write(&mut *writer, &response)).await?
    };
    let pipeline = Pipeline { request_bytes_max: REQUEST_BYTES_MAX, idle_max: DNS_TCP_IDLE };
    tokio::select! {
        ended = pipeline.serve(reader, writer, shutdown.wait(), answer) => {
            if let Err(error) = ended {
                tracing::trace!(%from, %error, "a DNS connection has ended");
            }
        }
        () = slot.closed() => {}
    }
}

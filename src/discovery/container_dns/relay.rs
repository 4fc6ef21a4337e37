//! Answers the questions that a container sends to one of its resolvers.
//!
//! Names of services are answered here. Every other message goes to the resolver, and the resolver's
//! answer goes back, both unchanged. These messages are sent from the container's own network, since
//! the resolver may be reachable only from there.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use base::lifecycle::Shutdown;
use base::limits::CONTAINER_QUESTIONS_MAX;
use base::netns::Namespace;
use dns::{AddressQuestion, LocalNames, NameQuestion, Pipeline, Transport, frame};
use futures::StreamExt as _;
use futures::future::{BoxFuture, pending, ready};
use futures::stream::FuturesUnordered;
use socket2::{Domain, Socket, Type};
use tokio::io::{AsyncRead, Interest};
use tokio::net::tcp::OwnedReadHalf;
use tokio::net::{TcpListener, TcpSocket, TcpStream, UdpSocket};
use tokio::sync::{Mutex, oneshot};
use tokio::time::{sleep, timeout};

use super::permits::{Permits, Pool};
use super::redirect::{DNS_PORT, OWN_MARK, Substitute};

/// How long a resolver may take. A client has asked again by then.
const ANSWER_MAX: Duration = Duration::from_secs(5);
/// How long a TCP connection may be silent.
const IDLE_MAX: Duration = Duration::from_mins(2);
/// How long the questions that were begun may take after the shutdown.
const DRAIN_MAX: Duration = Duration::from_secs(1);
/// The space for questions that wait to be read, if the host allows so much.
const QUEUE_BYTES: usize = 1 << 20;
/// The pause after an error of a socket.
const ERROR_PAUSE: Duration = Duration::from_millis(20);
/// Maximum length of a question over UDP. The longest that are sent have some 1,200 bytes.
const QUESTION_BYTES_MAX: usize = 4096;
/// Maximum length of a message. Source: RFC 1035, section 4.2.2.
const MESSAGE_BYTES_MAX: usize = 65_535;
/// Number of connections that wait to be accepted.
const BACKLOG: i32 = 128;
/// The code "server failure" in an answer's header. Source: RFC 1035, section 4.1.1.
const SERVER_FAILURE: u8 = 2;

/// Knows the names of other containers.
pub trait ContainerNames: Send + Sync {
    /// The addresses that a name has for the container with this network namespace. `None` if only
    /// the container's resolver may know the name.
    fn addresses<'a>(
        &'a self,
        sandbox: &'a Path,
        name: &'a str,
    ) -> BoxFuture<'a, Option<Vec<IpAddr>>>;

    /// The name that an address has for the container with this network namespace. `None` if only
    /// the container's resolver may know the address.
    fn name<'a>(&'a self, _sandbox: &'a Path, _address: IpAddr) -> BoxFuture<'a, Option<String>> {
        Box::pin(ready(None))
    }
}

/// What all containers share.
#[derive(Clone)]
pub(super) struct Answers {
    names: LocalNames,
    containers: Option<Arc<dyn ContainerNames>>,
    /// Limits the questions that wait for resolvers.
    relayed: Pool,
}

impl Answers {
    pub(super) fn new(names: LocalNames, containers: Option<Arc<dyn ContainerNames>>) -> Self {
        Self { names, containers, relayed: Pool::new() }
    }

    /// The answer to a question that doesn't need the container's resolver. `None` for all others.
    async fn find(&self, sandbox: &Path, question: &[u8], transport: Transport) -> Option<Vec<u8>> {
        if self.names.is_local(question) {
            return self.names.respond(question, transport).await;
        }
        let containers = self.containers.as_ref()?;
        if let Some(asked) = NameQuestion::parse(question) {
            return asked.answer(transport, &containers.name(sandbox, asked.address).await?);
        }
        let asked = AddressQuestion::parse(question)?;
        Some(asked.answer_over(transport, &containers.addresses(sandbox, &asked.name).await?))
    }
}

/// The sockets at which the questions for one resolver arrive.
#[derive(Debug)]
pub(super) struct Listeners {
    pub(super) udp: Socket,
    pub(super) tcp: Socket,
}

impl Listeners {
    /// Opens listeners in a container's network.
    pub(super) async fn open(namespace: &Namespace, resolver: IpAddr) -> io::Result<Self> {
        let listener = match resolver {
            IpAddr::V4(ip) if ip.is_loopback() => resolver,
            IpAddr::V4(_) => Ipv4Addr::LOCALHOST.into(),
            IpAddr::V6(_) => Ipv6Addr::LOCALHOST.into(),
        };
        let at = SocketAddr::new(listener, 0);
        let open = move || {
            let udp = socket(at, Type::DGRAM)?;
            udp.set_recv_buffer_size(QUEUE_BYTES)?;
            udp.bind(&at.into())?;
            let tcp = socket(at, Type::STREAM)?;
            tcp.bind(&at.into())?;
            tcp.listen(BACKLOG)?;
            Ok(Self { udp, tcp })
        };
        namespace.run(open).await
    }
}

/// Answers in the place of one resolver of one container.
pub(super) struct Relay {
    answers: Answers,
    namespace: Namespace,
    /// Where the container's network namespace is mounted.
    sandbox: Arc<Path>,
    resolver: SocketAddr,
    udp: UdpSocket,
    tcp: TcpListener,
    permits: Permits,
}

impl Relay {
    pub(super) fn new(
        answers: Answers,
        (sandbox, namespace): (Arc<Path>, Namespace),
        resolver: IpAddr,
        Listeners { udp, tcp }: Listeners,
    ) -> io::Result<(Self, Substitute)> {
        // The service manager may have changed this for sockets that it has kept.
        udp.set_nonblocking(true)?;
        tcp.set_nonblocking(true)?;
        let (udp, tcp) = (UdpSocket::from_std(udp.into())?, TcpListener::from_std(tcp.into())?);
        let (at, tcp_port) = (udp.local_addr()?, tcp.local_addr()?.port());
        let substitute = Substitute { resolver, listener: at.ip(), udp_port: at.port(), tcp_port };
        let (resolver, permits) = (SocketAddr::new(resolver, DNS_PORT), answers.relayed.share());
        Ok((Self { answers, namespace, sandbox, resolver, udp, tcp, permits }, substitute))
    }

    /// Answers questions until the shutdown, and finishes those that it has begun. Later ones wait in the
    /// listeners, which it returns. Dropping this future ends everything that belongs to it.
    pub(super) async fn serve(self, shutdown: Shutdown) -> io::Result<Listeners> {
        self.answer_all(shutdown).await;
        Ok(Listeners { udp: self.udp.into_std()?.into(), tcp: self.tcp.into_std()?.into() })
    }

    async fn answer_all(&self, mut shutdown: Shutdown) {
        let mut clients = FuturesUnordered::<BoxFuture<'_, ()>>::new();
        loop {
            let has_space = clients.len() < CONTAINER_QUESTIONS_MAX;
            // Every branch is safe to cancel: what was not received stays in the sockets.
            tokio::select! {
                received = receive::<QUESTION_BYTES_MAX>(&self.udp), if has_space => match received {
                    Ok((question, client)) => {
                        clients.push(Box::pin(self.answer_datagram(question, client)));
                    }
                    Err(error) => pause_after(&error).await,
                },
                accepted = self.tcp.accept(), if has_space => match accepted {
                    Ok((client, _)) => clients.push(Box::pin(async {
                        if let Err(error) = self.serve_connection(client).await {
                            tracing::debug!(%error, "a container's DNS connection has ended");
                        }
                    })),
                    Err(error) => pause_after(&error).await,
                },
                Some(()) = clients.next() => {}
                () = shutdown.wait() => break,
            }
        }
        if timeout(DRAIN_MAX, clients.count()).await.is_err() {
            tracing::debug!("some DNS questions of a container got no answer before the shutdown");
        }
    }

    async fn answer_datagram(&self, question: Vec<u8>, client: SocketAddr) {
        let answer = match self.answers.find(&self.sandbox, &question, Transport::Udp).await {
            None => self.relay_datagram(&question).await,
            found => found,
        };
        if let Some(answer) = answer
            && let Err(error) = self.udp.send_to(&answer, client).await
        {
            tracing::debug!(%error, "cannot answer a container's DNS question");
        }
    }

    /// Returns `None` if the resolver doesn't answer, or if too many questions wait for resolvers.
    async fn relay_datagram(&self, question: &[u8]) -> Option<Vec<u8>> {
        let _permit = self.permits.take()?;
        match timeout(ANSWER_MAX, self.exchange(question)).await {
            Ok(Ok(answer)) => Some(answer),
            Ok(Err(error)) => {
                tracing::debug!(resolver = %self.resolver, %error, "cannot ask a container's resolver");
                failure(question)
            }
            Err(_elapsed) => None,
        }
    }

    async fn exchange(&self, question: &[u8]) -> io::Result<Vec<u8>> {
        let resolver = self.resolver;
        let open = move || {
            let socket = own_socket(resolver, Type::DGRAM)?;
            socket.connect(&resolver.into())?;
            Ok(socket)
        };
        let socket = UdpSocket::from_std(self.namespace.run(open).await?.into())?;
        socket.send(question).await?;
        loop {
            let (answer, _) = receive::<MESSAGE_BYTES_MAX>(&socket).await?;
            // A datagram with another id is forged, and the answer may still arrive.
            if answer.get(..2) == question.get(..2) {
                return Ok(answer);
            }
        }
    }

    /// Serves a TCP connection until either side closes it. The messages for the resolver share one
    /// connection to it.
    async fn serve_connection(&self, mut client: TcpStream) -> io::Result<()> {
        let (questions, answers) = client.split();
        let answers = &Mutex::new(answers);
        let (sender, connected) = oneshot::channel::<OwnedReadHalf>();
        let forward = async {
            let upstream = &Mutex::new((Some(sender), None));
            let answer = move |question: Vec<u8>| async move {
                let found = self.answers.find(&self.sandbox, &question, Transport::Tcp).await;
                if let Some(answer) = found {
                    return frame::write(&mut *answers.lock().await, &answer).await;
                }
                let mut upstream = upstream.lock().await;
                let (sender, resolver) = &mut *upstream;
                if let Some(sender) = sender.take() {
                    let permits = self.permits.take().ok_or(io::ErrorKind::ResourceBusy)?;
                    let (reader, writer) = self.connect().await?.into_split();
                    drop(sender.send(reader)); // the other future waits for it
                    *resolver = Some((writer, permits));
                }
                if let Some((resolver, _)) = resolver {
                    frame::write(resolver, &question).await?;
                }
                Ok::<_, io::Error>(())
            };
            let pipeline = Pipeline { request_bytes_max: MESSAGE_BYTES_MAX, idle_max: IDLE_MAX };
            pipeline.serve(questions, answers, pending(), answer).await
        };
        let back = async {
            let Ok(mut resolver) = connected.await else { return Ok(()) };
            while let Some(answer) = read(&mut resolver).await? {
                frame::write(&mut *answers.lock().await, &answer).await?;
            }
            // This ends the other future too, so that the client sees the end of the connection.
            Err(io::Error::new(io::ErrorKind::UnexpectedEof, "the resolver has closed it"))
        };
        tokio::try_join!(forward, back).map(drop)
    }

    async fn connect(&self) -> io::Result<TcpStream> {
        let resolver = self.resolver;
        let socket = self.namespace.run(move || own_socket(resolver, Type::STREAM)).await?;
        timeout(ANSWER_MAX, TcpSocket::from_std_stream(socket.into()).connect(resolver)).await?
    }
}

/// Creates a socket in the network namespace of this thread.
fn socket(for_address: SocketAddr, kind: Type) -> io::Result<Socket> {
    let socket = Socket::new(Domain::for_address(for_address), kind, None)?;
    socket.set_nonblocking(true)?;
    Ok(socket)
}

/// Creates a socket whose packets are not redirected.
fn own_socket(for_address: SocketAddr, kind: Type) -> io::Result<Socket> {
    let socket = socket(for_address, kind)?;
    socket.set_mark(OWN_MARK)?;
    Ok(socket)
}

/// Receives a datagram of at most `MAX` bytes. Safe to cancel.
async fn receive<const MAX: usize>(socket: &UdpSocket) -> io::Result<(Vec<u8>, SocketAddr)> {
    // The buffer is on the stack and not in the future, of which there is one for each resolver of
    // each container.
    let try_receive = || -> io::Result<_> {
        let mut buffer = [0; MAX];
        let (length, from) = socket.try_recv_from(&mut buffer)?;
        Ok((buffer[..length].to_vec(), from))
    };
    loop {
        // A refusal of the other side is an error of the socket, and doesn't make it readable.
        if socket.ready(Interest::READABLE | Interest::ERROR).await?.is_error() {
            let error = || socket.take_error()?.ok_or_else(|| io::ErrorKind::WouldBlock.into());
            if let Ok(error) = socket.try_io(Interest::ERROR, error) {
                return Err(error);
            }
        }
        match try_receive() {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            received => return received,
        }
    }
}

async fn read(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Option<Vec<u8>>> {
    timeout(IDLE_MAX, frame::read(stream, MESSAGE_BYTES_MAX)).await?
}

async fn pause_after(error: &io::Error) {
    tracing::debug!(%error, "cannot receive the DNS questions of a container; trying again");
    sleep(ERROR_PAUSE).await;
}

/// The answer that the question has failed, so that the client asks its next resolver at once.
fn failure(question: &[u8]) -> Option<Vec<u8>> {
    let mut answer = question.to_vec();
    *answer.get_mut(2)? |= 0x80; // it is an answer
    let code = answer.get_mut(3)?;
    *code = (*code & 0xf0) | SERVER_FAILURE;
    Some(answer)
}

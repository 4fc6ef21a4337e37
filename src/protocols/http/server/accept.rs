//! The kinds of sockets at which clients connect.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::os::fd::AsRawFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::unix::UCred;
use tokio::net::{TcpListener, TcpStream, UnixListener, UnixStream};

/// The other end of a connection.
#[derive(Clone, Copy, Debug)]
pub enum Peer {
    /// The addresses of both ends.
    Tcp { client: SocketAddr, server: SocketAddr },
    /// The process that has connected to a Unix socket.
    Unix(UCred),
    /// The kernel does not say who it is.
    Unknown,
}

impl Peer {
    /// Whether the client has connected to a loopback address.
    pub fn is_at_loopback(self) -> bool {
        matches!(self, Self::Tcp { server, .. } if server.ip().to_canonical().is_loopback())
    }
}

/// What all requests of one connection share.
#[derive(Debug)]
pub struct Connection {
    /// Its other end.
    pub peer: Peer,
    is_admitted: AtomicBool,
}

impl Connection {
    pub(crate) fn new(peer: Peer) -> Arc<Self> {
        Arc::new(Self { peer, is_admitted: AtomicBool::new(false) })
    }

    /// Notes that the other end has passed a check, which further requests need not repeat.
    pub fn admit(&self) {
        self.is_admitted.store(true, Ordering::Relaxed);
    }

    /// Whether [`Self::admit`] was called.
    pub fn is_admitted(&self) -> bool {
        self.is_admitted.load(Ordering::Relaxed)
    }
}

/// A connection, the address that counts for its limits and rights, and its other end.
type Accepted<S> = io::Result<(S, IpAddr, Peer)>;

/// A listening socket.
pub trait Accept {
    type Stream: AsyncRead + AsyncWrite + AsRawFd + Unpin + Send + 'static;

    /// Waits for a connection. Cancel safe.
    fn connection(&self) -> impl Future<Output = Accepted<Self::Stream>> + Send;
}

impl Accept for TcpListener {
    type Stream = TcpStream;

    async fn connection(&self) -> Accepted<TcpStream> {
        let (stream, from) = self.accept().await?;
        if let Err(error) = stream.set_nodelay(true) {
            tracing::debug!(%error, "cannot set TCP_NODELAY");
        }
        let peer = Peer::Tcp { client: from, server: stream.local_addr()? };
        Ok((stream, from.ip().to_canonical(), peer))
    }
}

impl Accept for UnixListener {
    type Stream = UnixStream;

    /// The client runs on this host, so it has the limits and the rights of the loopback address.
    async fn connection(&self) -> Accepted<UnixStream> {
        let (stream, _) = self.accept().await?;
        let peer = stream.peer_cred().map_or(Peer::Unknown, Peer::Unix);
        Ok((stream, Ipv4Addr::LOCALHOST.into(), peer))
    }
}

/// A socket at which clients connect.
pub enum Listener {
    /// A TCP port.
    Tcp(TcpListener),
    /// A Unix socket.
    Unix(UnixListener),
}

//! The sockets of a member.

use std::io;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use node::listen::{bind, new_socket};
use socket2::{SockRef, TcpKeepalive, Type};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream, lookup_host};

/// After this silence, the system asks whether the other host is still there.
const KEEPALIVE: Duration = Duration::from_secs(10);

/// After this time, a new attempt to connect is quicker than the repetitions of TCP, whose pauses grow.
const CONNECT_WAIT: Duration = Duration::from_millis(1500);

/// A connection over TCP or a Unix socket, with or without TLS.
pub(crate) trait Stream: AsyncRead + AsyncWrite + Send + Sync + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Sync + Unpin> Stream for T {}

/// Opens a port. As in Go and Java, 0.0.0.0 includes IPv6 where the host has that.
pub(crate) fn open_port(at: SocketAddr, is_shared: bool) -> io::Result<TcpListener> {
    let open = |at: SocketAddr| {
        let socket = new_socket(Type::STREAM, at)?;
        socket.set_reuse_port(is_shared)?;
        if at.is_ipv6() {
            socket.set_only_v6(false)?;
        }
        TcpListener::from_std(bind(socket, at)?.into())
    };
    if at.ip().is_unspecified()
        && let Ok(listener) = open((Ipv6Addr::UNSPECIFIED, at.port()).into())
    {
        return Ok(listener);
    }
    open(at)
}

/// Connects to the first of these addresses that answers.
pub(super) async fn connect(addresses: &[SocketAddr]) -> io::Result<TcpStream> {
    let stream = tokio::time::timeout(CONNECT_WAIT, TcpStream::connect(addresses)).await??;
    set_tcp_options(&stream)?;
    // Requests that are unsent at the close must not arrive after a failure of the network.
    stream.set_zero_linger()?;
    Ok(stream)
}

pub(crate) fn set_tcp_options(stream: &TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    SockRef::from(stream)
        .set_tcp_keepalive(&TcpKeepalive::new().with_time(KEEPALIVE).with_interval(KEEPALIVE))
}

/// The addresses of a host; none if it is unknown.
pub(crate) async fn resolve(host: &str) -> Vec<IpAddr> {
    lookup_host((host, 0)).await.into_iter().flatten().map(|socket| socket.ip()).collect()
}

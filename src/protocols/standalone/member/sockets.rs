//! The sockets of a member.

use std::io;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use base::lifecycle::Tasks;
use http_server::Listener;
use node::listen::{bind, new_socket};
use socket2::{SockRef, TcpKeepalive, Type};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream, lookup_host};
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

/// Maximum number of connections to one port that Raft doesn't have, and for how long each may live.
const HANDSHAKES_MAX: usize = 512;
const HANDSHAKE_TIME: Duration = Duration::from_secs(5);
/// The pause after a failed `accept`, for example because the process has no free file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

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
    let stream = timeout(CONNECT_WAIT, TcpStream::connect(addresses)).await??;
    set_tcp_options(&stream)?;
    // Requests that are unsent at the close must not arrive after a failure of the network.
    stream.set_zero_linger()?;
    Ok(stream)
}

/// Whether this process could listen there. If not, the host is another one, or another process has the port.
pub(crate) async fn is_free_here(host: &str, port: u16) -> bool {
    let addresses = timeout(CONNECT_WAIT, resolve(host)).await.unwrap_or_default();
    addresses.into_iter().any(|address| open_port((address, port).into(), false).is_ok())
}

/// Serves each connection in a task of its own, until the future is dropped.
pub(crate) async fn accept_all<F: Future<Output = io::Result<()>> + Send + 'static>(
    listener: Listener,
    tasks: Tasks,
    serve: impl Fn(Box<dyn Stream>, Option<IpAddr>) -> F,
) {
    let permits = Arc::new(Semaphore::new(HANDSHAKES_MAX));
    while let Ok(permit) = Arc::clone(&permits).acquire_owned().await {
        let accepted = accept(&listener).await;
        let Ok((stream, from)) =
            accepted.inspect_err(|error| tracing::warn!(%error, "cannot accept a connection"))
        else {
            sleep(ACCEPT_PAUSE).await;
            continue;
        };
        let served = timeout(HANDSHAKE_TIME, serve(stream, from));
        tasks.spawn_until_shutdown(async move {
            if let Ok(Err(error)) = served.await {
                tracing::debug!(?from, %error, "a connection has failed");
            }
            drop(permit);
        });
    }
}

async fn accept(listener: &Listener) -> io::Result<(Box<dyn Stream>, Option<IpAddr>)> {
    match listener {
        Listener::Tcp(listener) => {
            let (stream, from) = listener.accept().await?;
            set_tcp_options(&stream)?;
            Ok((Box::new(stream), Some(from.ip().to_canonical())))
        }
        Listener::Unix(listener) => Ok((Box::new(listener.accept().await?.0), None)),
    }
}

fn set_tcp_options(stream: &TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    SockRef::from(stream)
        .set_tcp_keepalive(&TcpKeepalive::new().with_time(KEEPALIVE).with_interval(KEEPALIVE))
}

/// The addresses of a host; none if it is unknown.
pub(crate) async fn resolve(host: &str) -> Vec<IpAddr> {
    lookup_host((host, 0)).await.into_iter().flatten().map(|socket| socket.ip()).collect()
}

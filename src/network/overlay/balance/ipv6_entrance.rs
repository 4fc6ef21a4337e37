//! Forwards published TCP ports on a host that has only IPv6.
//!
//! Between hosts, forwarded connections use IPv4, and the kernel can't translate from one family to the other.
//! So its rules lead such a connection to this entrance, which connects to the same port over IPv4.
//!
//! UDP is not forwarded. So if such a host is the home host, `up` and `ps` print its address for TCP ports, and the address of the
//! replica's host for UDP ports.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use base::reach::Reach;
use socket2::{SockRef, TcpKeepalive};
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::kernel::WIREGUARD_PORT;

/// Maximum number of open connections. Each takes two sockets and 16 KiB. Further clients wait.
const CONNECTIONS_MAX: usize = 10_000;
const CONNECT_MAX: Duration = Duration::from_secs(10);
/// After this time without a packet, the kernel asks whether the other end is still there.
const KEEPALIVE: Duration = Duration::from_mins(1);
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Opens the entrance, if this host needs one. Its port is fixed, so that a firewall can allow it.
pub(super) async fn open(reach: &Reach) -> Option<TcpListener> {
    let address = (!reach.has_ipv4()).then_some(SocketAddr::new(reach.local, WIREGUARD_PORT))?;
    let warn = |error: &io::Error| {
        tracing::warn!(%address, %error, "published ports are open only where their replicas run");
    };
    TcpListener::bind(address).await.inspect_err(warn).ok()
}

/// Serves until it is dropped. `own` is the tunnel address of this host.
pub(super) async fn serve(listener: TcpListener, own: Ipv4Addr) {
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            accepted = listener.accept(), if connections.len() < CONNECTIONS_MAX => match accepted {
                Ok((client, _)) => drop(connections.spawn(pass_on(client, own))),
                Err(_no_descriptor) => sleep(RETRY_PAUSE).await,
            },
            Some(_) = connections.join_next() => {}
        }
    }
}

async fn pass_on(mut client: TcpStream, own: Ipv4Addr) -> io::Result<()> {
    let asked = SockRef::from(&client).original_dst_v6()?.as_socket();
    let port = asked.ok_or(io::ErrorKind::InvalidData)?.port();
    // A client may have connected to the entrance itself.
    if port == WIREGUARD_PORT {
        return Ok(());
    }
    let mut copy = timeout(CONNECT_MAX, TcpStream::connect((own, port))).await??;
    for stream in [&client, &copy] {
        stream.set_nodelay(true)?;
        SockRef::from(stream).set_tcp_keepalive(&TcpKeepalive::new().with_time(KEEPALIVE))?;
    }
    if copy_bidirectional(&mut client, &mut copy).await.is_err() {
        // The other end gets a reset, so that it doesn't take a cut transfer for a complete one.
        client.set_zero_linger()?;
        copy.set_zero_linger()?;
    }
    Ok(())
}

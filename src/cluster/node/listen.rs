//! Opens every port of the node, before any module starts. If a port is in use, the start fails
//! early, with one clear error.

use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::unix::net::UnixListener;

use base::reach::Reach;
use config::Config;
use container_dns::Handover;
use socket2::{Domain, Socket, Type};
use tokio::net::{TcpListener, UdpSocket};

use super::NodeError;
use super::datacenters::Port;
use super::endpoints::{self, Endpoint, Sockets};
use super::kept_ports::KeptPorts;

/// How many connections may wait to be accepted at one port.
pub(super) const BACKLOG: i32 = 1024;

/// The open ports of this node.
pub(super) struct Ports {
    /// The port for other servers and for agents. Only a server has this port.
    pub(super) peers: Option<TcpListener>,
    /// The port for other datacenters.
    pub(super) wan: Port,
    /// Gossip, over TCP and UDP.
    pub(super) gossip: gossip::Sockets,
    /// The HTTP API and the DNS server.
    pub(super) clients: Vec<(Endpoint, Sockets)>,
    /// The socket on which the Docker Engine asks for networks, if systemd has opened it.
    pub(super) networks: Option<UnixListener>,
    /// The sockets at which the DNS questions of containers have waited for this process.
    pub(super) containers: Handover,
}

/// Opens every port that `config` names.
pub(super) fn open(config: &Config, reach: &Reach) -> Result<Ports, NodeError> {
    let mut kept = KeptPorts::take_over();
    let address = super::reach::listen_address(config, reach);
    let open_port = |kind, at| match reach.site {
        Some(_) => bind_both_families(kind, at),
        None => bind(new_socket(kind, at)?, at),
    };
    let server = SocketAddr::new(address, config.ports.server);
    let gossip = SocketAddr::new(address, config.ports.serf_lan);
    let peers = || tcp("server", server, open_port(Type::STREAM, server));
    let peers = config.server.then(peers).transpose()?;
    let gossip = gossip::Sockets {
        tcp: tcp("serf_lan", gossip, open_port(Type::STREAM, gossip))?,
        udp: udp("serf_lan", gossip, open_port(Type::DGRAM, gossip))?,
    };
    let wan = Port::open(config)?;
    super::etcd::check_addresses(config)?;
    // These come last, because systemd keeps them open even if the start fails.
    let mut clients = Vec::new();
    for endpoint in endpoints::resolve(config)? {
        let sockets = endpoint.open(&config.addresses.unix_sockets, Some(&mut kept))?;
        clients.push((endpoint, sockets));
    }
    let (networks, containers) = (kept.networks.take(), std::mem::take(&mut kept.containers));
    Ok(Ports { peers, wan, gossip, clients, networks, containers })
}

/// A socket for this address that is not bound yet.
pub fn new_socket(kind: Type, at: SocketAddr) -> io::Result<Socket> {
    let socket = Socket::new(Domain::for_address(at), kind, None)?;
    socket.set_nonblocking(true)?;
    if kind == Type::STREAM {
        socket.set_reuse_address(true)?; // a restart need not wait until old connections time out
    }
    Ok(socket)
}

/// Binds a socket. A TCP socket also begins to listen.
pub fn bind(socket: Socket, at: SocketAddr) -> io::Result<Socket> {
    socket.bind(&at.into())?;
    if socket.r#type()? == Type::STREAM {
        socket.listen(BACKLOG)?;
    }
    Ok(socket)
}

/// Binds a socket that also takes IPv4 at `::`, whatever `net.ipv6.bindv6only` says.
fn bind_both_families(kind: Type, at: SocketAddr) -> io::Result<Socket> {
    let socket = new_socket(kind, at)?;
    if at.is_ipv6() {
        socket.set_only_v6(false)?;
    }
    bind(socket, at)
}

/// Listens on a TCP port of all addresses, with IPv6 if the kernel has it.
pub fn everywhere(port: u16) -> io::Result<TcpListener> {
    let open = |any: IpAddr| bind_both_families(Type::STREAM, SocketAddr::new(any, port));
    let socket = open(Ipv6Addr::UNSPECIFIED.into()).or_else(|_| open(Ipv4Addr::UNSPECIFIED.into()));
    TcpListener::from_std(socket?.into())
}

/// Passes a socket to tokio. An error names the option and the address of the port.
pub(super) fn tcp(
    option: &'static str,
    at: SocketAddr,
    socket: io::Result<Socket>,
) -> Result<TcpListener, NodeError> {
    let listener = socket.and_then(|socket| TcpListener::from_std(socket.into()));
    listener.map_err(|error| failure(option, at, &error))
}

/// The same for UDP.
pub(super) fn udp(
    option: &'static str,
    at: SocketAddr,
    socket: io::Result<Socket>,
) -> Result<UdpSocket, NodeError> {
    let socket = socket.and_then(|socket| UdpSocket::from_std(socket.into()));
    socket.map_err(|error| failure(option, at, &error))
}

/// Says why a port can't be opened, and what to do about it.
pub(super) fn failure(option: &'static str, at: SocketAddr, error: &io::Error) -> NodeError {
    let advice = match error.kind() {
        ErrorKind::AddrInUse => {
            format!(". Is an agent running already? Otherwise choose another ports.{option}")
        }
        ErrorKind::AddrNotAvailable if option == "serf_wan" => {
            ". serf_wan (--serf-wan-bind) must be an address of this host".into()
        }
        ErrorKind::AddrNotAvailable | ErrorKind::InvalidInput => {
            ". bind_addr (--bind) must be an address of this host, and not a link-local one".into()
        }
        ErrorKind::PermissionDenied => {
            ". Ports below 1024 need root or CAP_NET_BIND_SERVICE".into()
        }
        _ => String::new(),
    };
    NodeError::Listen(option, at.to_string(), format!("{error}{advice}"))
}

//! Opens and serves the addresses of the HTTP API and of the DNS server.
//!
//! An address need not exist when the agent starts. A socket is bound to a fixed address anyway
//! (`IP_FREEBIND`), and works as soon as the host has the address. [`super::late_endpoints`] opens
//! the addresses that a template selects later.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::Arc;

use socket2::{Socket, Type};
use tokio::net::{TcpListener, UdpSocket, UnixListener};

use super::NodeError;
use super::kept_ports::{KeptPorts, keep};
use super::listen::{bind, new_socket, tcp, udp};
use super::own_api::OwnAddresses;
use super::unix_socket::{self, SocketFile};
use crate::config::{ListenAddress, ListenAddresses, UnixSockets};
use crate::dns::DnsServer;
use crate::http::{self, Backends, Listener};
use crate::lifecycle::Tasks;

/// A protocol, and an address at which clients use it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Endpoint {
    Http(ListenAddress),
    Dns(SocketAddr),
}

/// The sockets of an endpoint.
pub(super) enum Sockets {
    Http(Listener, Option<SocketFile>),
    Dns(UdpSocket, TcpListener),
}

/// What answers at the endpoints.
pub(super) struct Servers {
    pub(super) http: Arc<http::Options>,
    pub(super) guards: http::Guards,
    pub(super) backends: Backends,
    pub(super) dns: DnsServer,
    pub(super) own_api: OwnAddresses,
}

/// The endpoints that the configuration selects at this moment.
pub(super) fn resolve(addresses: &ListenAddresses) -> Result<Vec<Endpoint>, NodeError> {
    let invalid = |error| NodeError::Config(format!("{error}"));
    let http = addresses.http.resolve().map_err(invalid)?;
    let dns = addresses.dns.resolve().map_err(invalid)?.into_iter();
    let dns = dns.filter_map(|address| match address {
        ListenAddress::Ip(at) => Some(Endpoint::Dns(at)),
        ListenAddress::Unix(_) => None,
    });
    Ok(http.into_iter().map(Endpoint::Http).chain(dns).collect())
}

impl Endpoint {
    /// Opens the sockets. With `kept`, ports stay open while the service restarts.
    pub(super) fn open(
        &self,
        unix: &UnixSockets,
        mut kept: Option<&mut KeptPorts>,
    ) -> Result<Sockets, NodeError> {
        let mut port = |kind, at| match &mut kept {
            Some(kept) => kept_port(kept, kind, at),
            None => client_port(kind, at),
        };
        Ok(match *self {
            Self::Http(ListenAddress::Ip(at)) => {
                Sockets::Http(Listener::Tcp(tcp("http", at, port(Type::STREAM, at))?), None)
            }
            Self::Http(ref address @ ListenAddress::Unix(ref path)) => {
                let (listener, file) = unix_socket::open(path, unix).map_err(|error| {
                    NodeError::Listen("http", address.to_string(), error.to_string())
                })?;
                Sockets::Http(Listener::Unix(listener), Some(file))
            }
            Self::Dns(at) => {
                let listener = tcp("dns", at, port(Type::STREAM, at))?;
                Sockets::Dns(udp("dns", at, port(Type::DGRAM, at))?, listener)
            }
        })
    }
}

impl std::fmt::Display for Endpoint {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Http(address) => write!(out, "HTTP on {address}"),
            Self::Dns(address) => write!(out, "DNS on {address}"),
        }
    }
}

impl Servers {
    /// Answers administrators until the shutdown of `tasks`. Watches never learn of this socket.
    pub(super) fn serve_admin(&self, (listener, file): (UnixListener, SocketFile), tasks: &Tasks) {
        let (options, backends) = (Arc::clone(&self.http), self.backends.clone());
        let guards = http::Guards { is_admin_socket: true, ..self.guards.clone() };
        let serving = tasks.clone();
        tasks.spawn(async move {
            http::serve_guarded(Listener::Unix(listener), options, guards, backends, &serving)
                .await;
            drop(file);
        });
    }

    /// Answers at these sockets until the shutdown of `tasks`.
    pub(super) fn serve(&self, sockets: Sockets, tasks: &Tasks) {
        match sockets {
            Sockets::Dns(udp, tcp) => self.dns.serve(udp, tcp, tasks),
            Sockets::Http(listener, file) => {
                let address = self.own_api.add(&listener);
                let (options, backends) = (Arc::clone(&self.http), self.backends.clone());
                let (guards, serving) = (self.guards.clone(), tasks.clone());
                tasks.spawn(async move {
                    http::serve_guarded(listener, options, guards, backends, &serving).await;
                    drop((file, address));
                });
            }
        }
    }
}

fn kept_port(kept: &mut KeptPorts, kind: Type, at: SocketAddr) -> io::Result<Socket> {
    if let Some(socket) = kept.take(kind, at) {
        socket.set_nonblocking(true)?;
        return Ok(socket);
    }
    let socket = client_port(kind, at)?;
    keep(kind, &socket);
    Ok(socket)
}

/// Opens a port, also if this host doesn't have its address yet.
fn client_port(kind: Type, at: SocketAddr) -> io::Result<Socket> {
    match bind(new_socket(kind, at)?, at) {
        Err(error) if error.kind() == ErrorKind::AddrNotAvailable => {}
        other => return other,
    }
    if kind == Type::STREAM {
        tracing::warn!(
            address = %at,
            "this host does not have this address; the agent answers there when it appears"
        );
    }
    let socket = new_socket(kind, at)?;
    if at.is_ipv4() { socket.set_freebind_v4(true) } else { socket.set_freebind_v6(true) }?;
    bind(socket, at)
}

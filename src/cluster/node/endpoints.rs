//! Opens and serves the addresses of the HTTP API and of the DNS server.
//!
//! An address need not exist when the agent starts. A socket is bound to a fixed address anyway
//! (`IP_FREEBIND`), and works as soon as the host has the address. [`super::late_endpoints`] opens
//! the addresses that a template selects later.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use base::lifecycle::Tasks;
use config::{Config, ListenAddress, UnixSockets};
use dns::{DnsServer, Encryption};
use http_api::Backends;
use http_server::{Listener, TlsListener};
use socket2::{Socket, Type};
use tokio::net::{TcpListener, UdpSocket, UnixListener};
use tokio::sync::watch;

use super::NodeError;
use super::exposure::OpenPorts;
use super::kept_ports::{KeptPorts, keep};
use super::listen::{bind, new_socket, tcp, udp};
use super::local::LocalNode;
use super::own_api::OwnAddresses;
use super::unix_socket::{self, SocketFile};

/// A protocol, and an address at which clients use it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Endpoint {
    Http(ListenAddress),
    Dns(SocketAddr),
    Tls(OverTls, SocketAddr),
}

/// A protocol that runs over TLS.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum OverTls {
    Https,
    Dns,
    DnsHttps,
}

/// The sockets of an endpoint.
pub(super) enum Sockets {
    Http(Listener, Option<SocketFile>),
    Dns(UdpSocket, TcpListener),
    Tls(OverTls, TcpListener),
}

/// What answers at the endpoints.
pub(super) struct Servers {
    pub(super) http: Arc<http_api::Options>,
    pub(super) guards: http_api::Guards,
    pub(super) backends: Backends,
    pub(super) dns: DnsServer,
    pub(super) own_api: OwnAddresses,
    pub(super) open_ports: OpenPorts,
    /// What is wrong with the port of etcd's API.
    pub(super) etcd_warning: watch::Sender<Option<String>>,
    /// The same for ZooKeeper's.
    pub(super) zookeeper_warning: watch::Sender<Option<String>>,
    pub(super) credentials: tls::Credentials,
    pub(super) handshake_timeout: Duration,
}

/// The endpoints that the configuration selects at this moment.
pub(super) fn resolve(config: &Config) -> Result<Vec<Endpoint>, NodeError> {
    let addresses = &config.addresses;
    let invalid = |error| NodeError::Config(format!("{error}"));
    let http = addresses.http.resolve().map_err(invalid)?;
    let dns = addresses.dns.resolve().map_err(invalid)?.into_iter();
    let dns = dns.filter_map(|address| match address {
        ListenAddress::Ip(at) => Some(Endpoint::Dns(at)),
        ListenAddress::Unix(_) => None,
    });
    let mut all: Vec<_> = http.into_iter().map(Endpoint::Http).chain(dns).collect();
    let protocols = [OverTls::Https, OverTls::Dns, OverTls::DnsHttps];
    let lists = protocols.into_iter().zip(config.tls.addresses());
    for (protocol, list) in lists.filter(|(_, list)| list.port().is_some()) {
        for address in list.resolve().map_err(invalid)? {
            if let ListenAddress::Ip(at) = address {
                all.push(Endpoint::Tls(protocol, at));
            }
        }
    }
    Ok(all)
}

/// A socket for the watches of an agent that has only HTTPS, where they might lack a certificate. It has
/// the rights of the HTTP port, and only the agent's user can open it.
pub(super) fn for_watches(config: &Config, data_dir: &Path) -> Option<Sockets> {
    config.tls.https_addresses.port().filter(|_| config.ports.http.is_none())?;
    let endpoint = Endpoint::Http(ListenAddress::Unix(data_dir.join("watches.sock")));
    let opened = endpoint.open(&UnixSockets { mode: Some(0o600), ..UnixSockets::default() }, None);
    opened.inspect_err(|error| tracing::warn!(%error, "watches can't reach this agent")).ok()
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
            Self::Http(ref address) => {
                let (listener, file) = open_stream("http", address, unix, port)?;
                Sockets::Http(listener, file)
            }
            Self::Tls(protocol, at) => {
                let option = match protocol {
                    OverTls::Https => "https",
                    OverTls::Dns => "dns_tls",
                    OverTls::DnsHttps => "dns_https",
                };
                Sockets::Tls(protocol, tcp(option, at, port(Type::STREAM, at))?)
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
            Self::Tls(OverTls::Https, address) => write!(out, "HTTPS on {address}"),
            Self::Tls(OverTls::Dns, address) => write!(out, "DNS over TLS on {address}"),
            Self::Tls(OverTls::DnsHttps, address) => write!(out, "DNS over HTTPS on {address}"),
        }
    }
}

impl Servers {
    pub(super) fn new(
        local: &LocalNode,
        (http, guards, backends): (Arc<http_api::Options>, http_api::Guards, Backends),
        dns: DnsServer,
    ) -> Self {
        let (own_api, credentials) = (OwnAddresses::default(), local.certificates.https.clone());
        let handshake_timeout = local.config.tls.handshake_timeout;
        Self {
            http,
            guards,
            backends,
            dns,
            own_api,
            open_ports: OpenPorts::default(),
            etcd_warning: watch::Sender::default(),
            zookeeper_warning: watch::Sender::default(),
            credentials,
            handshake_timeout,
        }
    }

    /// Answers administrators until the shutdown of `tasks`. Watches never learn of this socket.
    pub(super) fn serve_admin(&self, (listener, file): (UnixListener, SocketFile), tasks: &Tasks) {
        let (options, backends) = (Arc::clone(&self.http), self.backends.clone());
        let guards = http_api::Guards { is_admin_socket: true, ..self.guards.clone() };
        let serving = tasks.clone();
        tasks.spawn(async move {
            http_api::serve_guarded(Listener::Unix(listener), options, guards, backends, &serving)
                .await;
            drop(file);
        });
    }

    /// Answers at these sockets until the shutdown of `tasks`.
    pub(super) fn serve(&self, sockets: Sockets, tasks: &Tasks) {
        match sockets {
            Sockets::Dns(udp, tcp) => self.dns.serve(udp, tcp, tasks),
            Sockets::Tls(OverTls::Https, socket) => {
                let port = (!self.guards.verifies_clients).then(|| self.open_ports.add(&socket));
                let (credentials, handshake_timeout) =
                    (self.credentials.clone(), self.handshake_timeout);
                let listener = TlsListener { socket, credentials, handshake_timeout };
                let (options, backends) = (Arc::clone(&self.http), self.backends.clone());
                let (guards, serving) = (self.guards.clone(), tasks.clone());
                tasks.spawn(async move {
                    http_api::serve_tls(listener, options, guards, backends, &serving).await;
                    drop(port);
                });
            }
            Sockets::Tls(protocol, socket) => {
                let credentials = self.credentials.clone();
                let settings = Arc::new(move || credentials.server());
                let encryption = Encryption { is_https: protocol == OverTls::DnsHttps, settings };
                self.dns.serve_encrypted(socket, encryption, tasks);
            }
            Sockets::Http(listener, file) => {
                let address = self.own_api.add(&listener);
                let port = match &listener {
                    Listener::Tcp(socket) => Some(self.open_ports.add(socket)),
                    Listener::Unix(_) => None,
                };
                let (options, backends) = (Arc::clone(&self.http), self.backends.clone());
                let (guards, serving) = (self.guards.clone(), tasks.clone());
                tasks.spawn(async move {
                    http_api::serve_guarded(listener, options, guards, backends, &serving).await;
                    drop((file, address, port));
                });
            }
        }
    }
}

/// Opens a Unix socket, or a TCP port with `port`. An error names `option`.
pub(super) fn open_stream(
    option: &'static str,
    address: &ListenAddress,
    unix: &UnixSockets,
    port: impl FnOnce(Type, SocketAddr) -> io::Result<Socket>,
) -> Result<(Listener, Option<SocketFile>), NodeError> {
    match address {
        ListenAddress::Ip(at) => {
            Ok((Listener::Tcp(tcp(option, *at, port(Type::STREAM, *at))?), None))
        }
        ListenAddress::Unix(path) => {
            let (listener, file) = unix_socket::open(path, unix).map_err(|error| {
                NodeError::Listen(option, address.to_string(), error.to_string())
            })?;
            Ok((Listener::Unix(listener), Some(file)))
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
pub(super) fn client_port(kind: Type, at: SocketAddr) -> io::Result<Socket> {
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

//! Opens the ports that the flags name, and no others.

use std::io;
use std::net::{IpAddr, Ipv4Addr};

use config::UnixSockets;
use etcd_api::{Address, Serves, Url};
use http_server::Listener;
use node::unix_socket;
use node::unix_socket::SocketFile;
use tls::Credentials;
use tokio::runtime::Handle;

use super::error::MemberError;
use super::options::{Options, Security};
use crate::member::open_port;

/// An open port.
pub(super) struct Port {
    pub(super) url: Url,
    pub(super) socket: Listener,
    pub(super) credentials: Option<Credentials>,
    /// Whether a URL without TLS names this port.
    pub(super) accepts_plain: bool,
}

/// The ports of a member.
#[derive(Default)]
pub(super) struct Ports {
    pub(super) peers: Vec<Port>,
    pub(super) clients: Vec<(Port, Serves)>,
    pub(super) metrics: Vec<Port>,
    files: Vec<SocketFile>,
    is_shared: bool,
}

impl Ports {
    /// Opens all ports. Those for peers belong to Raft's runtime, so that clients can't delay heartbeats.
    pub(super) fn open(options: &Options, raft_runtime: &Handle) -> Result<Self, MemberError> {
        let (listen, clients) = (&options.listen, &options.client_security);
        let mut ports = Self { is_shared: listen.reuses_ports, ..Self::default() };
        let serves = if listen.http.is_empty() { Serves::All } else { Serves::Grpc };
        for (urls, serves) in [(&listen.clients, serves), (&listen.http, Serves::Http)] {
            let opened = ports.open_all(urls, clients, "")?;
            ports.clients.extend(opened.into_iter().map(|port| (port, serves)));
        }
        ports.metrics = ports.open_all(&listen.metrics, clients, "")?;
        let _entered = raft_runtime.enter();
        ports.peers = ports.open_all(&listen.peers, &options.peer_security, "peer-")?;
        Ok(ports)
    }

    /// `prefix` is that of the flags for `security`.
    fn open_all(
        &mut self,
        urls: &[Url],
        security: &Security,
        prefix: &'static str,
    ) -> Result<Vec<Port>, MemberError> {
        let mut ports = Vec::new();
        for url in urls {
            // A port for clients can have a URL with TLS and one without.
            let has_twin = prefix.is_empty()
                && urls
                    .iter()
                    .any(|other| other.address == url.address && other.is_secure != url.is_secure);
            if has_twin && !url.is_secure {
                continue;
            }
            if url.is_secure && security.files.cert_file.is_none() {
                return Err(MemberError::NoCertificate(url.clone(), prefix));
            }
            if !url.is_secure && security.files.cert_file.is_some() {
                tracing::warn!(%url, "this URL has no TLS, so the certificates don't protect it");
            }
            let credentials = url
                .is_secure
                .then(|| Credentials::for_clients(security.files.clone()))
                .transpose()?;
            let socket = self
                .listen(&url.address)
                .map_err(|error| MemberError::Listen(url.clone(), error))?;
            ports.push(Port {
                url: url.clone(),
                socket,
                credentials,
                accepts_plain: has_twin || !url.is_secure,
            });
        }
        Ok(ports)
    }

    fn listen(&mut self, address: &Address) -> io::Result<Listener> {
        let (host, port) = match address {
            Address::Tcp(host, port) => (host, *port),
            Address::Unix(path) => {
                let (listener, file) = unix_socket::open(path.as_ref(), &UnixSockets::default())?;
                self.files.push(file);
                return Ok(Listener::Unix(listener));
            }
        };
        let ip: IpAddr = if host == "localhost" {
            Ipv4Addr::LOCALHOST.into()
        } else {
            host.parse().map_err(io::Error::other)?
        };
        open_port((ip, port).into(), self.is_shared).map(Listener::Tcp)
    }
}

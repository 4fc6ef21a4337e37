//! The port for links.
//!
//! Earlier releases did not open it, so several servers of one host may have the same in their files. Such a
//! server starts anyway and opens the port when it becomes free, unless its options join other datacenters.

use std::net::SocketAddr;
use std::time::Duration;

use base::lifecycle::Tasks;
use config::Config;
use datacenters::{ADDRESS_TAG, Datacenters, PORT_TAG};
use socket2::Type;
use tokio::net::TcpListener;

use crate::{NodeError, listen};

const RETRY_PAUSE: Duration = Duration::from_secs(2);

pub(crate) enum Port {
    Off,
    Open(TcpListener),
    Failed(SocketAddr, NodeError),
}

impl Port {
    pub(crate) fn open(config: &Config) -> Result<Self, NodeError> {
        // Others could not learn a port that the system chooses.
        let port = config.ports.serf_wan.filter(|&port| config.server && port != 0);
        let Some(port) = port else { return Ok(Self::Off) };
        // The ports for clients open later, and have had this number first.
        let for_clients = [config.ports.http, config.ports.dns, config.tls.https_addresses.port()];
        if for_clients.contains(&Some(port)) {
            tracing::warn!("ports.serf_wan stays closed, because port {port} is for clients");
            return Ok(Self::Off);
        }
        let wan = &config.wan;
        let at = SocketAddr::new(wan.bind_addr.unwrap_or(config.bind_addr), port);
        let joins = !wan.retry_join.is_empty() || !wan.start_join.is_empty();
        match bind(at) {
            Ok(socket) => Ok(Self::Open(socket)),
            Err(error) if joins || wan.bind_addr.is_some() => Err(error),
            Err(error) => Ok(Self::Failed(at, error)),
        }
    }

    pub(super) fn serve(self, links: &Datacenters, tasks: &Tasks) {
        match self {
            Self::Off => {}
            Self::Open(socket) => links.accept(socket),
            Self::Failed(at, error) => {
                tracing::warn!("other datacenters can't connect to this server: {error}");
                links.set_port_problem(Some(error.to_string()));
                tasks.spawn_until_shutdown(open_later(at, links.clone()));
            }
        }
    }
}

async fn open_later(at: SocketAddr, links: Datacenters) {
    loop {
        tokio::time::sleep(RETRY_PAUSE).await;
        if let Ok(socket) = bind(at) {
            tracing::info!(%at, "opened the port for other datacenters");
            links.set_port_problem(None);
            return links.accept(socket);
        }
    }
}

fn bind(at: SocketAddr) -> Result<TcpListener, NodeError> {
    let socket = listen::new_socket(Type::STREAM, at).and_then(|socket| listen::bind(socket, at));
    listen::tcp("serf_wan", at, socket)
}

/// The gossip tags from which the other servers learn where this one accepts links.
pub(crate) fn tags(config: &Config) -> impl Iterator<Item = (&'static str, String)> {
    let bound = config.wan.bind_addr.filter(|at| !at.is_unspecified() && *at != config.bind_addr);
    let address = config.advertise.wan.or(bound).map(|at| (ADDRESS_TAG, at.to_string()));
    config.ports.serf_wan.map(|port| (PORT_TAG, port.to_string())).into_iter().chain(address)
}

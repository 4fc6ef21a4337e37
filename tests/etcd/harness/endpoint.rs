//! The port for etcd's clients, and servers of ours that open it.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use serde_json::Value;

use super::Channel;
use crate::harness::{Agent, Cluster, Http, Reply, Role, free_address, until};

/// The configuration that opens the port.
pub(crate) const ETCD_PORT: &str = "ports { etcd = 2379 }";
const START_LIMIT: Duration = Duration::from_mins(1);

/// Starts a server with a data folder and extra fragments of configuration, and waits for its port.
pub(crate) async fn one_server(fragments: &[&str]) -> Agent {
    let role = Role::Server { expect: 1, join: Vec::new() };
    let mut server = Agent::new("n1", free_address(), &role, &[&[ETCD_PORT], fragments].concat());
    server.start();
    Endpoint::of(&server).wait_until_ready().await;
    server
}

/// Like [`one_server`], for a cluster of three.
pub(crate) async fn three_servers(fragments: &[&str]) -> Cluster {
    let cluster = Cluster::start_with(&[&[ETCD_PORT], fragments].concat()).await;
    for server in &cluster.servers {
        Endpoint::of(server).wait_until_ready().await;
    }
    cluster
}

/// Where a server listens for etcd's clients, without TLS.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Endpoint(pub(crate) SocketAddr);

impl Endpoint {
    pub(crate) fn of(server: &Agent) -> Self {
        Self::at(server.address())
    }

    /// The default port at this address.
    pub(crate) fn at(address: Ipv4Addr) -> Self {
        Self(SocketAddr::from((address, 2379)))
    }

    pub(crate) fn url(self) -> String {
        format!("http://{}", self.0)
    }

    pub(crate) fn http(self) -> Http {
        Http::new(self.0)
    }

    /// Sends a request to the JSON gateway. Panics if there is no response, but accepts any status.
    pub(crate) async fn post(self, path: &str, body: &Value) -> Reply {
        self.http().send_bytes("POST", path, body.to_string().into_bytes()).await
    }

    /// Opens a connection for gRPC.
    pub(crate) async fn connect(self) -> Channel {
        Channel::connect(self.0).await
    }

    /// Waits until the server reports that it is healthy. This changes no revision.
    pub(crate) async fn wait_until_ready(self) {
        let http = self.http();
        let probe = || async { (http.try_get("/health").await.ok()?.status == 200).then_some(()) };
        until(&format!("{} is healthy", self.0), START_LIMIT, probe).await;
    }
}

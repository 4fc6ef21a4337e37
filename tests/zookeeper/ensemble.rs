//! Servers of ours that open the port for ZooKeeper's clients.

use std::net::SocketAddr;
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::harness::{Agent, Cluster, free_address, until};

/// The configuration that opens the port.
pub(crate) const ZOOKEEPER_PORT: &str = "ports { zookeeper = 2181 }";
const START_LIMIT: Duration = Duration::from_mins(1);
/// A server that is paused or still starting may accept a connection and never answer.
const WORD_LIMIT: Duration = Duration::from_secs(10);

/// Servers with data folders. Dropping it kills them.
pub(crate) struct Ensemble {
    pub(crate) cluster: Cluster,
}

impl Ensemble {
    /// Starts `count` servers with extra fragments of configuration, and waits until their ports are open.
    pub(crate) async fn start(count: usize, fragments: &[&str]) -> Self {
        let addresses: Vec<_> = (0..count).map(|_| free_address()).collect();
        let cluster = Cluster::start_at(&addresses, &[&[ZOOKEEPER_PORT], fragments].concat()).await;
        for server in &cluster.servers {
            wait_for_port(address_of(server)).await;
        }
        Self { cluster }
    }

    /// One server, for its log, its commands, or a pause.
    pub(crate) fn server(&self, index: usize) -> &Agent {
        &self.cluster.servers[index]
    }

    pub(crate) fn address(&self, index: usize) -> SocketAddr {
        address_of(self.server(index))
    }

    pub(crate) fn addresses(&self) -> Vec<SocketAddr> {
        self.cluster.servers.iter().map(address_of).collect()
    }

    /// Waits until all running servers agree on the leader, and returns its index. None may be paused.
    pub(crate) async fn leader(&self) -> usize {
        self.cluster.leader().await
    }

    pub(crate) async fn kill(&mut self, index: usize) {
        self.cluster.servers[index].kill().await;
    }

    /// Starts a killed server with its data, and waits for its port. That needs a quorum.
    pub(crate) async fn restart(&mut self, index: usize) {
        self.cluster.servers[index].start();
        wait_for_port(self.address(index)).await;
    }
}

/// Where a server with [`ZOOKEEPER_PORT`] listens.
pub(crate) fn address_of(server: &Agent) -> SocketAddr {
    SocketAddr::from((server.address(), 2181))
}

/// Waits until the port accepts connections. This opens no session.
pub(crate) async fn wait_for_port(address: SocketAddr) {
    let probe = || async { TcpStream::connect(address).await.ok() };
    until(&format!("{address} is open"), START_LIMIT, probe).await;
}

/// Sends a four-letter word. Returns `None` if the server doesn't answer.
pub(crate) async fn word(address: SocketAddr, word: &str) -> Option<String> {
    let exchange = async {
        let mut stream = TcpStream::connect(address).await.ok()?;
        stream.write_all(word.as_bytes()).await.ok()?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.ok()?;
        Some(answer)
    };
    timeout(WORD_LIMIT, exchange).await.ok()?
}

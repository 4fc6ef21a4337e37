//! ZooKeeper's port on a simulated server.

use std::sync::Arc;
use std::time::Duration;

use base::lifecycle::Tasks;
use server::replica::Replica;
use tokio::io::DuplexStream;
use zookeeper_api::{Ensemble, Mode, Options, Server};
use zookeeper_proto::{Client, ClientError, ConnectRequest};

use crate::shared::SharedState;

/// How long a client waits for an answer before it tries another server.
const PATIENCE: Duration = Duration::from_secs(3);

pub(super) type Connection = Client<DuplexStream>;

struct Membership(Replica);

impl Ensemble for Membership {
    fn id(&self) -> u64 {
        self.0.number()
    }

    fn mode(&self) -> Mode {
        match self.0.consensus().leader {
            None => Mode::Looking,
            Some(leader) if leader == self.id() => Mode::Leader,
            Some(_) => Mode::Follower,
        }
    }

    fn config(&self) -> String {
        String::new()
    }
}

#[derive(Clone)]
pub(crate) struct Port {
    server: Server,
    tasks: Tasks,
}

impl Port {
    pub(crate) fn start(replica: &Replica, tasks: &Tasks) -> Self {
        let membership = Arc::new(Membership(replica.clone()));
        let server =
            Server::start(Arc::new(replica.space()), membership, Options::default(), tasks);
        Self { server, tasks: tasks.clone() }
    }
}

/// Treats a silent server like one that has closed the connection.
pub(super) async fn in_time<T>(
    call: impl Future<Output = Result<T, ClientError>>,
) -> Result<T, ClientError> {
    tokio::time::timeout(PATIENCE, call).await.unwrap_or(Err(ClientError::Closed))
}

pub(super) async fn connect(
    shared: &SharedState,
    number: u64,
    request: &ConnectRequest,
) -> Result<Connection, ClientError> {
    let Port { server, tasks } = shared.zookeeper_port(number).ok_or(ClientError::Closed)?;
    // A small pipe splits the frames.
    let (near, far) = tokio::io::duplex(256);
    tasks.spawn_until_shutdown(async move { server.serve(far, ([10, 0, 1, 1], 1).into()).await });
    in_time(Client::handshake(near, request)).await
}

//! How a request reaches one server. The connections use the port and the framing of Raft, so the
//! crate `server` implements them.

use std::time::Duration;

use base::seal::Streams;
use tokio::time::Instant;

use super::requests::{Request, Response};

/// The options of a [`Transport`].
#[derive(Clone, Debug)]
pub struct ServerClientOptions {
    /// A number that identifies this agent to the servers; never 0.
    pub number: u64,
    /// The data center of this agent. Servers of other data centers refuse its requests.
    pub datacenter: String,
    /// If a server sends nothing for this time while requests are pending, the client sends a ping.
    /// If the server then sends nothing for the same time, the client closes the connection.
    pub patience: Duration,
    /// How connections are encrypted.
    pub streams: Streams,
}

/// Why a server did not answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SendError {
    /// The server did not receive the request.
    NotSent(String),
    /// The server may have carried out the request.
    Unknown(String),
}

/// Connections to servers.
pub trait Transport: Send + Sync + 'static {
    /// Connects to no server yet. The caller must run within tokio's runtime.
    fn new(options: &ServerClientOptions) -> Self;

    /// Sends a request to the server with this number in Raft, at `address`, and waits at most for
    /// `limit`. The server stops working on the request when the future is dropped.
    fn send(
        &self,
        server: u64,
        address: &str,
        request: &Request,
        limit: Duration,
    ) -> impl Future<Output = Result<Response, SendError>> + Send;

    /// When a server last sent anything; `None` if it never did.
    fn last_received(&self, server: u64) -> Option<Instant>;

    /// Closes all connections.
    fn stop(&self) -> impl Future<Output = ()> + Send;
}

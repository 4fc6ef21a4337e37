//! Sends the requests of an agent without a replica to servers.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use access::{Identity, Stage, Wire};
use base::codec;
use client::{Request, Response, SendError, ServerClientOptions, Transport};
use parking_lot::Mutex;
use raft::{CallError, Caller, CallerOptions};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::Instant;

/// A client of the servers' replicas. Cheap to clone.
#[derive(Clone, Debug)]
pub struct ServerClient {
    options: CallerOptions,
    identity: Option<Identity>,
    /// The connections, and the epoch of the identity in which they were opened.
    caller: Arc<Mutex<(Caller, u64)>>,
}

impl ServerClient {
    /// Creates a client without connecting to a server. The caller must run within tokio's runtime.
    pub fn new(options: &ServerClientOptions) -> Self {
        Self::of(options, Arc::new(options.streams.clone()), None)
    }

    /// The same for a host that presents its certificate, from the moment at which it has one.
    pub fn with_identity(options: &ServerClientOptions, identity: &Identity) -> Self {
        let wire = Wire::new(identity.clone(), options.streams.clone());
        Self::of(options, Arc::new(wire), Some(identity.clone()))
    }

    fn of(
        options: &ServerClientOptions,
        wire: Arc<dyn raft::Encryption>,
        identity: Option<Identity>,
    ) -> Self {
        let (cluster, patience) = (options.datacenter.clone(), options.patience);
        let options = CallerOptions { node: options.number, cluster, patience, wire: Some(wire) };
        let epoch = identity.as_ref().map_or(0, Identity::epoch);
        let caller = Arc::new(Mutex::new((Caller::new(options.clone()), epoch)));
        Self { options, identity, caller }
    }

    /// The connections with this host's present credentials. Earlier ones close with their last request.
    fn caller(&self) -> Caller {
        let epoch = self.identity.as_ref().map_or(0, Identity::epoch);
        let mut current = self.caller.lock();
        if current.1 < epoch {
            *current = (Caller::new(self.options.clone()), epoch);
        }
        current.0.clone()
    }

    /// Sends a request to the server with this number in Raft, at `address`, and returns its
    /// answer. The server stops working on the request when the future is dropped.
    ///
    /// # Errors
    ///
    /// [`SendError`], which says whether the server may have carried out the request.
    pub async fn send(
        &self,
        server: u64,
        address: &str,
        request: &Request,
        limit: Duration,
    ) -> Result<Response, SendError> {
        let (caller, bytes) = (self.caller(), codec::to_bytes(request));
        let answer = if request.is_repeatable() {
            caller.call(server, address, bytes, limit).await
        } else {
            caller.call_patiently(server, address, bytes, limit).await
        };
        match answer {
            Ok(answer) => {
                codec::decode_answer(&answer).map_err(|error| SendError::Unknown(error.to_string()))
            }
            Err(CallError::NotSent(why)) => Err(SendError::NotSent(why)),
            Err(CallError::Unknown(why)) => Err(SendError::Unknown(why)),
        }
    }

    /// Opens the connection that the server at `address` expects after [`Replica::expect_callback`]. The
    /// other end has a server's certificate.
    ///
    /// [`Replica::expect_callback`]: super::Replica::expect_callback
    ///
    /// # Errors
    ///
    /// The server can't be reached or refuses, or this host has no certificate of a secure cluster.
    pub async fn call_back(
        &self,
        address: &str,
    ) -> io::Result<impl AsyncRead + AsyncWrite + Send + Unpin + use<>> {
        // In any other state, the connection could use the gossip key, which every member has.
        let is_secure = |it: &Identity| it.stage() == Stage::Secure && it.claim().is_some();
        if !self.identity.as_ref().is_some_and(is_secure) {
            return Err(io::Error::other("this host has no certificate of a secure cluster"));
        }
        let halves = self.caller().open_stream(address).await?;
        Ok(tokio::io::join(halves.reader, halves.writer))
    }

    /// When this client last received anything from a server; `None` if it never did.
    pub fn last_received(&self, server: u64) -> Option<Instant> {
        self.caller.lock().0.last_contact(server)
    }

    /// Closes all connections.
    pub async fn stop(&self) {
        self.caller().stop().await;
    }
}

impl Transport for ServerClient {
    fn new(options: &ServerClientOptions) -> Self {
        Self::new(options)
    }

    fn send(
        &self,
        server: u64,
        address: &str,
        request: &Request,
        limit: Duration,
    ) -> impl Future<Output = Result<Response, SendError>> + Send {
        Self::send(self, server, address, request, limit)
    }

    fn last_received(&self, server: u64) -> Option<Instant> {
        Self::last_received(self, server)
    }

    fn stop(&self) -> impl Future<Output = ()> + Send {
        Self::stop(self)
    }
}

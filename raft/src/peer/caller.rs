//! Sends requests to nodes from a process that is not a node. The caller of each request names the
//! node and its address.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use support::tasks::Tasks;
use support::transport::{Encryption, Halves};
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::connection::{ConnectLimit, Connection};
use super::control::{self, ControlOptions, Request};
use super::frame::Kind;
use super::messages::{Hello, PROTOCOL, Purpose};
use crate::error::CallError;
use crate::limits::{AGENT_IDLE, AGENT_PENDING, AGENT_QUEUE, AGENT_SERVERS_MAX, CALL_BYTES_MAX};
use crate::options::NodeId;

/// The options of a [`Caller`]. Nodes check `cluster` on every connection.
#[derive(Clone, Debug)]
pub struct CallerOptions {
    /// A number for this process. It is never 0, and different from the numbers of all nodes.
    pub node: NodeId,
    /// Name of the cluster. Nodes of another cluster refuse the connection.
    pub cluster: String,
    /// If a node sends nothing for this time while requests are pending, the caller sends a ping.
    /// If the node does not answer the ping within the same time, the caller gives up the connection.
    pub patience: Duration,
    /// The encryption of the connections; `None` is plain TCP.
    pub wire: Option<Arc<dyn Encryption>>,
}

/// Sends requests to nodes until [`Caller::stop`]. Cheap to clone.
///
/// A caller has one connection to each node. The first request opens the connection, and a minute
/// without requests closes it.
#[derive(Clone)]
pub struct Caller {
    inner: Arc<Inner>,
}

struct Inner {
    options: CallerOptions,
    tasks: Tasks,
    servers: Mutex<BTreeMap<NodeId, Server>>,
}

/// The connection to one node, and the queue of requests for this node.
struct Server {
    address: String,
    queue: mpsc::Sender<Request>,
    last_contact: Arc<Mutex<Option<Instant>>>,
    /// When the last request for this node was queued.
    asked: Instant,
}

impl Inner {
    /// Whether any node but `silent` has sent something since this time.
    fn has_other_answered(&self, silent: NodeId, since: Instant) -> bool {
        let servers = self.servers.lock();
        let mut others = servers.iter().filter(|(node, _)| **node != silent);
        others.any(|(_, server)| *server.last_contact.lock() >= Some(since))
    }
}

impl fmt::Debug for Caller {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Caller").field("options", &self.inner.options).finish_non_exhaustive()
    }
}

impl Caller {
    /// Creates a caller without connections. This function must be called within a tokio runtime.
    pub fn new(options: CallerOptions) -> Caller {
        let inner = Inner { options, tasks: Tasks::new(), servers: Mutex::default() };
        Caller { inner: Arc::new(inner) }
    }

    /// Sends a request of at most 8 MiB to the [`crate::Inbound`] of node `to`, which listens at
    /// `address`. Waits for the answer, which has at most 256 MiB. With the number 0, any node at this
    /// address answers.
    ///
    /// If the future is dropped, the request is cancelled on the node too.
    ///
    /// # Errors
    ///
    /// [`CallError::NotSent`] if the node certainly did not receive the request, so that it is safe
    /// to send it to another node; else [`CallError::Unknown`].
    pub async fn call(
        &self,
        to: NodeId,
        address: &str,
        request: Bytes,
        limit: Duration,
    ) -> Result<Bytes, CallError> {
        control::check_length(&request, CALL_BYTES_MAX)?;
        let (queued, answer, _cancel) = Request::cancellable(Kind::Call, request);
        control::ask(&self.server(to, address), (queued, answer), address, limit).await
    }

    /// Like [`Caller::call`], for a request that is not safe to repeat. If the connection falls silent, this
    /// waits for up to 20 seconds more, unless another node answers this caller meanwhile.
    ///
    /// # Errors
    ///
    /// As for [`Caller::call`].
    pub async fn call_patiently(
        &self,
        to: NodeId,
        address: &str,
        request: Bytes,
        limit: Duration,
    ) -> Result<Bytes, CallError> {
        control::check_length(&request, CALL_BYTES_MAX)?;
        let (queued, answer, _cancel) = Request::cancellable(Kind::Call, request);
        control::ask(&self.server(to, address), (queued.patient(true), answer), address, limit)
            .await
    }

    /// Opens a connection for bytes of the application to any node at `address`. The node passes it to
    /// [`crate::Inbound::admit_stream`].
    ///
    /// # Errors
    ///
    /// The node can't be reached, or says why it refuses.
    pub async fn open_stream(&self, address: &str) -> std::io::Result<Halves> {
        let CallerOptions { node, cluster, wire, .. } = self.inner.options.clone();
        let hello =
            Hello { protocol: PROTOCOL, cluster, from: node, to: 0, purpose: Purpose::Stream };
        let limit = ConnectLimit::longest();
        Ok(Connection::connect(wire.as_deref(), address, &hello, &limit).await?.into_halves())
    }

    /// When the node `from` last sent anything; `None` if there was no connection to that node yet.
    pub fn last_contact(&self, from: NodeId) -> Option<Instant> {
        let servers = self.inner.servers.lock();
        servers.get(&from).and_then(|server| *server.last_contact.lock())
    }

    /// Closes all connections. Pending requests fail.
    pub async fn stop(&self) {
        self.inner.servers.lock().clear();
        self.inner.tasks.stop_tasks().await;
    }

    /// The queue of the node `to`. Starts the task for its connection if there is none.
    fn server(&self, to: NodeId, address: &str) -> mpsc::Sender<Request> {
        let mut servers = self.inner.servers.lock();
        let now = Instant::now();
        if let Some(server) = servers.get_mut(&to).filter(|server| server.address == address) {
            server.asked = now;
            return server.queue.clone();
        }
        if servers.len() >= AGENT_SERVERS_MAX {
            let oldest =
                servers.iter().min_by_key(|(_, server)| server.asked).map(|(node, _)| *node);
            oldest.and_then(|oldest| servers.remove(&oldest));
        }
        let (queue, requests) = mpsc::channel(AGENT_QUEUE);
        let last_contact = Arc::new(Mutex::new(None));
        let server = Server {
            address: address.to_owned(),
            queue: queue.clone(),
            last_contact: Arc::clone(&last_contact),
            asked: now,
        };
        // If there is a task for an older address of the node, this line drops the queue of that
        // task, which ends the task.
        servers.insert(to, server);
        drop(servers);
        self.inner.tasks.spawn_until_shutdown(self.serve(
            to,
            address.to_owned(),
            last_contact,
            requests,
        ));
        queue
    }

    /// The task that sends the queued requests to the node `to`.
    fn serve(
        &self,
        to: NodeId,
        address: String,
        last_contact: Arc<Mutex<Option<Instant>>>,
        requests: mpsc::Receiver<Request>,
    ) -> impl Future<Output = ()> + Send + 'static {
        let CallerOptions { node, cluster, patience, wire } = self.inner.options.clone();
        let inner = Arc::downgrade(&self.inner);
        let options = ControlOptions {
            patience,
            pending: AGENT_PENDING,
            idle: Some(AGENT_IDLE),
            last_contact,
            is_replaced: Arc::new(move |since| {
                inner.upgrade().is_none_or(|inner| inner.has_other_answered(to, since))
            }),
            tasks: self.inner.tasks.clone(),
        };
        let limit = ConnectLimit::default();
        let hello = Hello { protocol: PROTOCOL, cluster, from: node, to, purpose: Purpose::Agent };
        let connect = move || {
            let (address, hello, wire) = (address.clone(), hello.clone(), wire.clone());
            let limit = limit.clone();
            async move { Connection::connect(wire.as_deref(), &address, &hello, &limit).await }
        };
        control::run(connect, options, requests)
    }
}

//! The state that the clients, the nemesis and the checks share: the running servers and the
//! history.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::{Mutex, MutexGuard};
use portolan_jepsen::history::Op;
use server::replica::Replica;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::etcd::Gateway;
use crate::zookeeper::{Oracle, Port};

/// A client's handle to a running server: its replica and its incarnation number.
pub(crate) type ServerHandle = (Replica, watch::Receiver<u64>);

/// The state that all tasks of a run share. It is cheap to clone.
#[derive(Clone)]
pub(crate) struct SharedState {
    inner: Arc<Inner>,
}

struct Inner {
    started: Instant,
    /// The last value that [`SharedState::now`] returned.
    last: Mutex<u64>,
    running_servers: Mutex<BTreeMap<u64, ServerHandle>>,
    gateways: Mutex<BTreeMap<u64, Gateway>>,
    zookeeper_ports: Mutex<BTreeMap<u64, Port>>,
    oracle: Mutex<Oracle>,
    history: Mutex<Vec<Op>>,
    clients: AtomicU64,
    values: AtomicU64,
    /// The highest token that each lock's resource has seen.
    resources: Mutex<BTreeMap<String, u64>>,
    stop: watch::Sender<bool>,
}

impl SharedState {
    pub(crate) fn new() -> Self {
        let inner = Inner {
            started: base::time::now(),
            last: Mutex::default(),
            running_servers: Mutex::default(),
            gateways: Mutex::default(),
            zookeeper_ports: Mutex::default(),
            oracle: Mutex::default(),
            history: Mutex::default(),
            clients: AtomicU64::new(0),
            values: AtomicU64::new(1),
            resources: Mutex::default(),
            stop: watch::Sender::new(false),
        };
        Self { inner: Arc::new(inner) }
    }

    /// Returns the virtual nanoseconds since the start of the run. The value increases with every
    /// call, because many events share one virtual instant and the history must record their order.
    pub(crate) fn now(&self) -> u64 {
        let since = base::time::now().duration_since(self.inner.started);
        let since = u64::try_from(since.as_nanos()).expect("a run is short");
        let mut last = self.inner.last.lock();
        *last = since.max(*last + 1);
        *last
    }

    /// Makes a server available to clients, or unavailable if `handle` is `None`.
    pub(crate) fn set_running(&self, server: u64, handle: Option<ServerHandle>) {
        let mut running_servers = self.inner.running_servers.lock();
        if let Some(handle) = handle {
            running_servers.insert(server, handle);
        } else {
            running_servers.remove(&server);
            self.inner.gateways.lock().remove(&server);
            self.inner.zookeeper_ports.lock().remove(&server);
        }
    }

    /// Returns the number and handle of each running server.
    pub(crate) fn running_servers(&self) -> Vec<(u64, ServerHandle)> {
        let running_servers = self.inner.running_servers.lock();
        running_servers.iter().map(|(server, handle)| (*server, handle.clone())).collect()
    }

    pub(crate) fn set_gateway(&self, server: u64, gateway: Gateway) {
        self.inner.gateways.lock().insert(server, gateway);
    }

    /// Returns etcd's API on a running server, and a receiver that signals the server's crash.
    pub(crate) fn gateway(&self, server: u64) -> Option<(Gateway, watch::Receiver<u64>)> {
        let (_, incarnation) = self.inner.running_servers.lock().get(&server)?.clone();
        Some((self.inner.gateways.lock().get(&server)?.clone(), incarnation))
    }

    pub(crate) fn set_zookeeper_port(&self, server: u64, port: Port) {
        self.inner.zookeeper_ports.lock().insert(server, port);
    }

    pub(crate) fn zookeeper_port(&self, server: u64) -> Option<Port> {
        self.inner.zookeeper_ports.lock().get(&server).cloned()
    }

    /// Returns what ZooKeeper's clients have seen.
    pub(crate) fn oracle(&self) -> MutexGuard<'_, Oracle> {
        self.inner.oracle.lock()
    }

    pub(crate) fn record(&self, op: Op) {
        self.inner.history.lock().push(op);
    }

    /// Returns the history so far, in invocation order.
    pub(crate) fn history(&self) -> Vec<Op> {
        let mut history = self.inner.history.lock().clone();
        history.sort_by_key(|op| (op.invoked, op.client));
        history
    }

    /// Returns an unused client id.
    pub(crate) fn next_client_id(&self) -> u32 {
        let number = self.inner.clients.fetch_add(1, Ordering::Relaxed);
        u32::try_from(number).expect("a run has few clients")
    }

    /// Returns a value that no other write has.
    pub(crate) fn next_value(&self) -> u64 {
        self.inner.values.fetch_add(1, Ordering::Relaxed)
    }

    /// Uses a lock's resource, which accepts the token unless it has seen a higher one.
    pub(crate) fn use_resource(&self, lock: &str, token: u64) -> bool {
        let mut resources = self.inner.resources.lock();
        let highest = resources.entry(lock.to_owned()).or_default();
        let accepted = token >= *highest;
        *highest = (*highest).max(token);
        accepted
    }

    /// Signals the clients to stop.
    pub(crate) fn stop_clients(&self) {
        self.inner.stop.send_replace(true);
    }

    pub(crate) fn clients_stopped(&self) -> bool {
        *self.inner.stop.borrow()
    }
}

//! Limits the number of TCP connections, and chooses which connection to close when a new one
//! arrives.
//!
//! There is a limit for all connections and a lower limit for the connections from one address. If
//! a new connection would exceed one of these limits, the server closes the connection on which it
//! has waited longest for the client. Such a client is idle, sends its request slowly, or does not
//! receive its response. So stalled connections don't keep other clients out, and many clients
//! behind one address are served although they leave their connections open. The server never
//! closes a connection while it answers a request from this connection.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use base::limits::{DNS_TCP_CONNECTIONS_A_CLIENT, DNS_TCP_CONNECTIONS_MAX};
use base::time::now;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

const _: () = assert!(DNS_TCP_CONNECTIONS_A_CLIENT < DNS_TCP_CONNECTIONS_MAX);

/// The open connections of all listeners.
#[derive(Default)]
pub(super) struct Connections(Mutex<Open>);

/// The open connections by id.
#[derive(Default)]
struct Open {
    next_id: u64,
    by_id: BTreeMap<u64, Connection>,
}

struct Connection {
    address: IpAddr,
    /// When the server began to wait for the client. `None` while the client waits for a response.
    waits_since: Option<Instant>,
    closed: Arc<Notify>,
}

/// Represents an open connection. The connection counts as open until this value is dropped.
pub(super) struct Slot {
    connections: Arc<Connections>,
    id: u64,
    closed: Arc<Notify>,
}

impl Connections {
    /// Admits a connection from `address`. Closes another connection if there are too many
    /// connections, or if the process has few file descriptors left. Returns `None` if the clients
    /// of all connections that could be closed are waiting for responses.
    pub(super) fn admit(self: &Arc<Self>, address: IpAddr, files_are_scarce: bool) -> Option<Slot> {
        let address = address.to_canonical();
        let mut open = self.0.lock();
        let own = open.by_id.values().filter(|other| other.address == address).count();
        if own >= DNS_TCP_CONNECTIONS_A_CLIENT {
            open.close_longest_idle(|other| other.address == address)?;
        } else if open.by_id.len() >= DNS_TCP_CONNECTIONS_MAX || files_are_scarce {
            open.close_longest_idle(|_any| true)?;
        }
        let (id, closed) = (open.next_id, Arc::<Notify>::default());
        open.next_id += 1;
        let waits_since = Some(now());
        open.by_id.insert(id, Connection { address, waits_since, closed: Arc::clone(&closed) });
        Some(Slot { connections: Arc::clone(self), id, closed })
    }
}

impl Open {
    /// Closes the connection on which the server has waited longest for the client. Returns `None`
    /// if the server waits for no client.
    fn close_longest_idle(&mut self, may_close: impl Fn(&Connection) -> bool) -> Option<()> {
        let candidates = self.by_id.iter().filter(|(_, connection)| may_close(connection));
        let waiting = candidates.filter_map(|(id, it)| Some((it.waits_since?, *id)));
        let (_, longest) = waiting.min()?;
        let connection = self.by_id.remove(&longest)?;
        connection.closed.notify_one();
        Some(())
    }
}

impl Slot {
    /// Waits until the connection has to be closed. The future can be dropped at any time.
    pub(super) async fn closed(&self) {
        self.closed.notified().await;
    }

    /// Must be called when a complete request has arrived. From then on, the client waits for the
    /// server.
    pub(super) fn client_waits(&self) {
        self.set_waits_since(None);
    }

    /// Must be called when the response is ready. From then on, the server waits for the client to
    /// receive the response and to send its next request.
    pub(super) fn server_waits(&self) {
        self.set_waits_since(Some(now()));
    }

    fn set_waits_since(&self, since: Option<Instant>) {
        if let Some(connection) = self.connections.0.lock().by_id.get_mut(&self.id) {
            connection.waits_since = since;
        }
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.connections.0.lock().by_id.remove(&self.id);
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;
    use std::time::Duration;

    use futures::FutureExt as _;
    use tokio::time::advance;

    use super::*;

    const ONE: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 0, 0, 1));
    const OTHER: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 0, 0, 2));

    /// Admits `count` connections, one millisecond after another.
    async fn fill(connections: &Arc<Connections>, address: IpAddr, count: usize) -> Vec<Slot> {
        let mut slots = Vec::new();
        for _ in 0..count {
            slots.push(connections.admit(address, false).expect("a free slot"));
            advance(Duration::from_millis(1)).await;
        }
        slots
    }

    fn closed(slots: &[Slot]) -> Vec<usize> {
        let is_closed = |slot: &Slot| slot.closed().now_or_never().is_some();
        (0..slots.len()).filter(|at| is_closed(&slots[*at])).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn longest_idle_connection_of_the_address_is_closed() {
        let connections = Arc::<Connections>::default();
        let other = fill(&connections, OTHER, 1).await;
        let slots = fill(&connections, ONE, DNS_TCP_CONNECTIONS_A_CLIENT).await;
        slots[0].client_waits();
        slots[1].client_waits();
        slots[1].server_waits();
        let mapped = Ipv4Addr::new(10, 0, 0, 1).to_ipv6_mapped().into();
        let more = fill(&connections, mapped, 2).await;
        assert_eq!(
            closed(&slots),
            [2, 3],
            "client 0 waits for a response, and client 1 has just received one"
        );
        assert_eq!((closed(&other), closed(&more)), (vec![], vec![]));
        slots.iter().chain(&more).for_each(Slot::client_waits);
        assert!(connections.admit(ONE, false).is_none(), "all clients wait for responses");
        assert!(connections.admit(OTHER, false).is_some());
        drop(slots);
        assert!(connections.admit(ONE, false).is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn longest_idle_connection_is_closed_at_the_total_limit() {
        let connections = Arc::<Connections>::default();
        let mut slots = Vec::new();
        for at in 0..DNS_TCP_CONNECTIONS_MAX {
            let address = Ipv4Addr::from_bits(u32::try_from(at).unwrap()).into();
            slots.extend(fill(&connections, address, 1).await);
        }
        let _new = connections.admit(ONE, false).expect("a free slot");
        assert_eq!(closed(&slots), [0]);
    }
}

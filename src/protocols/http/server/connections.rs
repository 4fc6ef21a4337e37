//! The open connections of a listener, by client address. This list limits the connections of each
//! address and of all addresses together.
//!
//! When there is no room for a new connection, the address with the most idle connections is
//! chosen, and its longest idle connection is closed. So a client that opens many connections loses
//! its own connections first.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use parking_lot::Mutex;

use super::activity::Activity;
use crate::quota::{Amounts, Quota, Share};

/// The open connections of a listener, and the quota of each client address that has open
/// connections.
#[derive(Debug)]
pub(super) struct Connections {
    open: Mutex<Open>,
    /// How much one client address may use.
    amounts: Amounts,
    /// What is left for all client addresses.
    all: Arc<Share>,
}

#[derive(Debug, Default)]
struct Open {
    clients: BTreeMap<IpAddr, Client>,
    count: usize,
    next_number: u64,
}

/// A client address that has open connections.
#[derive(Debug)]
struct Client {
    quota: Arc<Quota>,
    connections: BTreeMap<u64, Activity>,
}

/// An open connection. When this value is dropped, the connection is removed from the list.
pub(super) struct OpenConnection {
    /// The quota of the client's address.
    pub quota: Arc<Quota>,
    /// What the connection is doing.
    pub activity: Activity,
    connections: Arc<Connections>,
    number: u64,
}

impl Connections {
    /// Creates an empty list.
    pub(super) fn new(amounts: Amounts, all: Arc<Share>) -> Self {
        Self { open: Mutex::default(), amounts, all }
    }

    /// How many connections are open.
    pub(super) fn count(&self) -> usize {
        self.open.lock().count
    }

    /// Adds a connection. Returns `None` if its address already has `most` connections; 0 means no
    /// limit. If `room` is false, an idle connection is closed to make room. If no connection is
    /// idle, this returns `None` too.
    pub(super) fn add(
        self: &Arc<Self>,
        address: IpAddr,
        most: usize,
        room: bool,
    ) -> Option<OpenConnection> {
        let mut open = self.open.lock();
        let count = open.clients.get(&address).map_or(0, |client| client.connections.len());
        let full = most > 0 && count >= most;
        if full || !(room || open.close_idle()) {
            return None;
        }
        let number = open.next_number;
        open.next_number += 1;
        open.count += 1;
        let client = open.clients.entry(address).or_insert_with(|| {
            let quota = Quota::new(address, self.amounts, Arc::clone(&self.all));
            Client { quota: Arc::new(quota), connections: BTreeMap::new() }
        });
        let activity = Activity::default();
        client.connections.insert(number, activity.clone());
        let quota = Arc::clone(&client.quota);
        Some(OpenConnection { quota, activity, connections: Arc::clone(self), number })
    }

    /// Closes an idle connection. Returns `false` if no connection is idle.
    pub(super) fn close_idle(&self) -> bool {
        self.open.lock().close_idle()
    }
}

impl Open {
    /// Closes the connection that has been idle longest, of the address with the most idle
    /// connections.
    fn close_idle(&self) -> bool {
        let idle = self.clients.values().filter_map(|client| {
            let connections = client.connections.values();
            let idle = connections.filter_map(|one| Some((one.idle_since()?, one)));
            let (mut count, mut longest) = (0_usize, None);
            for (since, connection) in idle {
                count += 1;
                if longest.is_none_or(|(first, _)| since < first) {
                    longest = Some((since, connection));
                }
            }
            longest.map(|(since, connection)| ((count, Reverse(since)), connection))
        });
        let found = idle.max_by_key(|(rank, _)| *rank);
        if let Some((_, connection)) = found {
            connection.close_when_idle();
        }
        found.is_some()
    }
}

impl Drop for OpenConnection {
    fn drop(&mut self) {
        let mut open = self.connections.open.lock();
        open.count -= 1;
        let address = self.quota.address;
        let Some(client) = open.clients.get_mut(&address) else { return };
        client.connections.remove(&self.number);
        if client.connections.is_empty() {
            open.clients.remove(&address);
        }
    }
}

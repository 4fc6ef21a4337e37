//! The list of open connections, and the limits on their number.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use parking_lot::Mutex;

use crate::ending::Ending;
use crate::{ConnectionStats, Options};

#[derive(Default)]
pub(crate) struct Connections(Arc<Mutex<Open>>);

#[derive(Default)]
struct Open {
    last_number: u64,
    all: BTreeMap<u64, Arc<ConnectionStats>>,
    by_address: BTreeMap<IpAddr, usize>,
}

/// A connection counts for the limits until this is dropped.
pub(crate) struct Admitted {
    pub(crate) client: SocketAddr,
    pub(crate) stats: Arc<ConnectionStats>,
    number: u64,
    open: Arc<Mutex<Open>>,
}

impl Connections {
    pub(crate) fn admit(&self, client: SocketAddr, options: &Options) -> Result<Admitted, Ending> {
        let client = SocketAddr::new(client.ip().to_canonical(), client.port());
        let has_reached = |count, limit| limit != 0 && count >= limit;
        let mut open = self.0.lock();
        if has_reached(open.all.len(), options.connections_max) {
            return Err(Ending::TooManyConnections(options.connections_max));
        }
        let from_address = open.by_address.entry(client.ip()).or_default();
        if has_reached(*from_address, options.connections_per_address_max) {
            return Err(Ending::TooManyFromAddress(options.connections_per_address_max));
        }
        *from_address += 1;
        open.last_number += 1;
        let (number, stats) = (open.last_number, Arc::new(ConnectionStats::new(client)));
        open.all.insert(number, Arc::clone(&stats));
        Ok(Admitted { client, stats, number, open: Arc::clone(&self.0) })
    }

    pub(crate) fn list(&self) -> Vec<Arc<ConnectionStats>> {
        self.0.lock().all.values().cloned().collect()
    }
}

impl Drop for Admitted {
    fn drop(&mut self) {
        let mut open = self.open.lock();
        open.all.remove(&self.number);
        if let Some(count @ 2..) = open.by_address.remove(&self.client.ip()) {
            open.by_address.insert(self.client.ip(), count - 1);
        }
    }
}

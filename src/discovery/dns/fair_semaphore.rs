//! A semaphore that no single client can exhaust.
//!
//! A client gets a permit only while it holds fewer permits than are free. So a single client can
//! use at most half of all permits. Even if it sends requests without end, for instance about names
//! whose servers don't answer, it leaves permits for other clients.

use std::collections::HashMap;
use std::hash::Hash;
use std::net::IpAddr;
use std::sync::Arc;

use parking_lot::Mutex;

/// `K` tells the clients apart.
#[derive(Debug)]
pub(super) struct FairSemaphore<K = IpAddr> {
    max: usize,
    held: Mutex<Held<K>>,
}

/// The permits in use.
#[derive(Debug)]
struct Held<K> {
    total: usize,
    by_client: HashMap<K, usize>,
}

/// Dropping the permit releases it.
#[derive(Debug)]
pub(super) struct Permit<K: Eq + Hash = IpAddr> {
    semaphore: Arc<FairSemaphore<K>>,
    client: K,
}

impl FairSemaphore {
    /// Like [`Self::try_acquire_for`]. Both forms of an IPv4 address are the same client.
    pub(super) fn try_acquire(self: &Arc<Self>, client: IpAddr) -> Option<Permit> {
        self.try_acquire_for(client.to_canonical())
    }
}

impl<K: Clone + Eq + Hash> FairSemaphore<K> {
    pub(super) fn new(max: usize) -> Arc<Self> {
        Arc::new(Self { max, held: Mutex::new(Held { total: 0, by_client: HashMap::new() }) })
    }

    /// Returns `None` if the client holds at least as many permits as are free.
    pub(super) fn try_acquire_for(self: &Arc<Self>, client: K) -> Option<Permit<K>> {
        let mut held = self.held.lock();
        let own = held.by_client.get(&client).copied().unwrap_or_default();
        if own >= self.max - held.total {
            return None;
        }
        held.total += 1;
        held.by_client.insert(client.clone(), own + 1);
        Some(Permit { semaphore: Arc::clone(self), client })
    }
}

impl<K: Eq + Hash> Drop for Permit<K> {
    fn drop(&mut self) {
        let mut held = self.semaphore.held.lock();
        held.total -= 1;
        if let Some(own) = held.by_client.get_mut(&self.client) {
            *own -= 1;
            if *own == 0 {
                held.by_client.remove(&self.client);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    #[test]
    fn no_client_gets_all_permits() {
        let semaphore = FairSemaphore::new(512);
        let acquire_all = |client: u32| {
            let client = Ipv4Addr::from_bits(client).into();
            std::iter::from_fn(|| semaphore.try_acquire(client)).collect::<Vec<Permit>>()
        };
        let one = acquire_all(1);
        assert_eq!(one.len(), 256);
        let other = acquire_all(2);
        assert_eq!(other.len(), 128);
        drop(one);
        assert_eq!(acquire_all(3).len(), 192);
        drop(other);
        assert_eq!(acquire_all(2).len(), 256);
        assert!(semaphore.held.lock().by_client.is_empty(), "clients without permits are removed");
    }
}

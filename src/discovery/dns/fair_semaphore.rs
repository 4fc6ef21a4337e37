//! A semaphore that no single client can exhaust.
//!
//! A client gets a permit only while it holds fewer permits than are free. So a single client can
//! use at most half of all permits. Even if it sends requests without end, for instance about names
//! whose servers don't answer, it leaves permits for other clients.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;

use parking_lot::Mutex;

#[derive(Debug)]
pub(super) struct FairSemaphore {
    max: usize,
    held: Mutex<Held>,
}

/// The permits in use.
#[derive(Debug, Default)]
struct Held {
    total: usize,
    by_client: HashMap<IpAddr, usize>,
}

/// Dropping the permit releases it.
#[derive(Debug)]
pub(super) struct Permit {
    semaphore: Arc<FairSemaphore>,
    client: IpAddr,
}

impl FairSemaphore {
    pub(super) fn new(max: usize) -> Arc<Self> {
        Arc::new(Self { max, held: Mutex::default() })
    }

    /// Returns `None` if the client holds at least as many permits as are free.
    pub(super) fn try_acquire(self: &Arc<Self>, client: IpAddr) -> Option<Permit> {
        let client = client.to_canonical();
        let mut held = self.held.lock();
        let own = held.by_client.get(&client).copied().unwrap_or_default();
        if own >= self.max - held.total {
            return None;
        }
        held.total += 1;
        held.by_client.insert(client, own + 1);
        Some(Permit { semaphore: Arc::clone(self), client })
    }
}

impl Drop for Permit {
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

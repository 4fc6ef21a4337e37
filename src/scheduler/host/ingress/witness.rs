//! Tests the addresses of other entry hosts, so that the leader publishes only those that work.
//!
//! A host's request to its own address passes no firewall. So the leader needs another host's view of its own address.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use engines::proxy::{OwnCluster, reach};
use fleet_types::ingress::{Entry, Reach};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::sleep;

/// The pause after a test of an address that works, and of one that doesn't.
const INTERVAL: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum number of addresses. The leader names those of three hosts.
const ADDRESSES_MAX: usize = 16;

type Results = BTreeMap<IpAddr, Reach>;

/// The tests end when this is dropped.
#[derive(Default)]
pub(super) struct Witness {
    addresses: BTreeSet<IpAddr>,
    cluster: String,
    tests: JoinSet<()>,
    results: watch::Sender<Results>,
}

impl Witness {
    /// Tests the addresses of this entry from now on, and returns the results so far.
    pub(super) fn follow(&mut self, entry: &Entry) -> Results {
        if self.addresses != entry.tested_addresses || self.cluster != entry.cluster {
            // A result stays until the next one, because the leader would take its absence for a change.
            let mut results = self.results.borrow().clone();
            results.retain(|address, _| entry.tested_addresses.contains(address));
            *self = Self {
                addresses: entry.tested_addresses.clone(),
                cluster: entry.cluster.clone(),
                tests: JoinSet::new(),
                results: watch::Sender::new(results),
            };
            for address in self.addresses.iter().take(ADDRESSES_MAX) {
                self.tests.spawn(test(*address, self.cluster.clone(), self.results.clone()));
            }
        }
        self.results.borrow().clone()
    }

    /// Returns when the results differ from the `known` ones.
    pub(super) async fn changed(&self, known: &Results) {
        drop(self.results.subscribe().wait_for(|results| results != known).await);
    }
}

async fn test(address: IpAddr, id: String, results: watch::Sender<Results>) {
    let cluster = OwnCluster { id, is_named_by_all: false };
    loop {
        let found = reach(address, &cluster).await;
        results.send_if_modified(|results| results.insert(address, found) != Some(found));
        sleep(if found == Reach::Open { INTERVAL } else { RETRY_INTERVAL }).await;
    }
}

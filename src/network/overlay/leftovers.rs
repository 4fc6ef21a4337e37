//! Forgets connections and addresses that no container has.
//!
//! If this program ends while it carries out a request, the Engine repeats the request without its
//! content. So this host may never learn which connection has ended, or it has given away an address
//! that the Engine doesn't know. Both can be recognized: an address gets its connection at once, and
//! a connection its container. The Engine's own list finds more, and sooner (`engine`), but only while
//! the Engine runs.
//!
//! If the agent misses the end of a container or its disconnection, the address and the names are free within 10 s, or
//! within 30 s with CNI.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::path::Path;
use std::time::Duration;

use base::lifecycle::Shutdown;
use base::netns::Found;
use base::time::until_tick;
use tokio::time::{Instant, sleep};

use super::addresses::Family;
use super::host::Overlay;
use super::journal::State;
use super::{cni, ipv6};

/// How long a container may take to use what it was given. The Engine repeats a request for 30 s, while
/// this program does not run.
const UNUSED_MAX: Duration = Duration::from_secs(40);
const COMPARE_INTERVAL: Duration = Duration::from_secs(5);

/// Something that a container was given and does not use.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Leftover {
    Connection(String),
    Address(u32, Family, Ipv4Addr),
}

impl Overlay {
    /// Forgets what has not been used for some time, until the shutdown.
    pub(super) async fn forget_leftovers(self, mut shutdown: Shutdown) {
        let mut since = BTreeMap::new();
        let mut pause = Duration::ZERO;
        loop {
            tokio::select! {
                () = sleep(pause) => {}
                () = shutdown.wait() => return,
            }
            self.note(|_| {}); // writes what a full disk has refused
            let exists = |sandbox: &Path| !matches!(Found::at(sandbox), Ok(Found::Nothing));
            let found = leftovers(&self.state(), exists);
            since.retain(|leftover, _| found.contains(leftover));
            for leftover in found {
                let first = *since.entry(leftover.clone()).or_insert_with(Instant::now);
                if first.elapsed() < UNUSED_MAX {
                    continue;
                }
                tracing::info!(?leftover, "forgetting what no container uses");
                match leftover {
                    Leftover::Connection(id) => {
                        drop(self.note(|state| state.endpoints.remove(&id)));
                    }
                    Leftover::Address(network, family, address) => {
                        self.release(network, family, address).await;
                    }
                }
            }
            pause = until_tick(COMPARE_INTERVAL);
        }
    }
}

/// Connections come before their addresses. `exists` says whether a network namespace is still there.
fn leftovers(state: &State, exists: impl Fn(&Path) -> bool) -> BTreeSet<Leftover> {
    let (used, unused): (Vec<_>, Vec<_>) = state.endpoints.iter().partition(|(id, endpoint)| {
        endpoint.sandbox.as_deref().is_some_and(|it| cni::is_attachment(id) || exists(it))
    });
    let used: BTreeSet<_> = used
        .iter()
        .flat_map(|(_, it)| {
            let ipv6 = it.ipv6.map(|address| (it.network, Family::Ipv6, ipv6::last_part(address)));
            std::iter::once((it.network, Family::Ipv4, it.address)).chain(ipv6)
        })
        .chain(state.reserved.iter().map(|(network, address)| (*network, Family::Ipv4, *address)))
        .collect();
    let taken = [(Family::Ipv4, &state.taken), (Family::Ipv6, &state.taken_ipv6)];
    let taken = taken.into_iter().flat_map(|(family, taken)| {
        let all = taken.iter().flat_map(|(network, all)| all.iter().map(|it| (*network, *it)));
        all.map(move |(network, address)| (network, family, address))
    });
    let addresses = taken.filter(|address| !used.contains(address));
    let addresses =
        addresses.map(|(network, family, address)| Leftover::Address(network, family, address));
    let connections = unused.into_iter().map(|(id, _)| Leftover::Connection(id.clone()));
    connections.chain(addresses).collect()
}

#[cfg(test)]
mod tests {
    use super::super::journal::LocalEndpoint;
    use super::*;

    #[test]
    fn only_what_no_container_uses_is_left_over() {
        let address = |last| Ipv4Addr::new(10, 128, 16, last);
        let endpoint = |last, sandbox: Option<&str>| LocalEndpoint {
            network: 1,
            address: address(last),
            ipv6: Some(ipv6::address("fd00::/64".parse().unwrap(), address(last))),
            mac: [0; 6],
            sandbox: sandbox.map(Into::into),
            names: BTreeSet::new(),
        };
        let mut state = State::default();
        state.taken.insert(1, (1..=5).map(address).collect());
        state.taken_ipv6.insert(1, [1, 3, 5].map(address).into());
        state.reserved.insert((1, address(5)));
        state.endpoints.insert("used".to_owned(), endpoint(1, Some("/run/docker/netns/1")));
        state.endpoints.insert("ended".to_owned(), endpoint(2, Some("/gone")));
        // The address of a connection that has ended may be in use again.
        state.endpoints.insert("ended too".to_owned(), endpoint(1, None));
        let mut left =
            [2, 3, 4].map(|last| Leftover::Address(1, Family::Ipv4, address(last))).to_vec();
        left.extend([3, 5].map(|last| Leftover::Address(1, Family::Ipv6, address(last))));
        let ended = ["ended", "ended too"].map(|id| Leftover::Connection(id.to_owned()));
        let found = leftovers(&state, |sandbox| sandbox != Path::new("/gone"));
        assert!(found.into_iter().eq(ended.into_iter().chain(left)));
    }
}

//! What this host knows of its container engine, and how that is corrected.
//!
//! The Engine's calls say neither what a network is named nor whether an earlier call was lost. So
//! the `docker` module reads the Engine's own lists, and reports here what it has found.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::sync::futures::Notified;
use tokio::time::{Instant, timeout};

use super::host::Overlay;
use super::records::NetworkRecord;
use super::{cni, subnets, surroundings};

/// How long it may take until a network that the Engine has removed is there again.
const RETURN_MAX: Duration = Duration::from_secs(5);

/// What need not survive a restart.
#[derive(Debug, Default)]
pub(super) struct EngineState {
    /// The Engine's networks that the agent removes, by id, with the reason.
    dismissed: Mutex<BTreeMap<String, String>>,
    /// The networks that a user has removed from the Engine and that stay in the cluster, with the time.
    returning: Mutex<BTreeMap<u32, Instant>>,
    /// Notified when the connections shall be compared with those of the Engine at once.
    doubt: Notify,
    /// Whether containers wait for the gateway bridge.
    pub(super) lacks_gateway: AtomicBool,
}

impl Overlay {
    /// Whether this host knows any network, of the cluster or in its Engine.
    pub fn has_networks(&self) -> bool {
        let state = self.inner.state.lock();
        state.all_networks().next().is_some() || !state.engine_networks.is_empty()
    }

    /// Whether a user has created this network of the Engine, and its name has not been compared with
    /// those in the cluster yet. No container joins it until then.
    pub fn is_unconfirmed(&self, id: &str) -> bool {
        self.inner.state.lock().unconfirmed_networks.contains(id)
    }

    /// Lets containers join a network of the Engine, which is this one of the cluster.
    pub fn confirm(&self, id: &str, network: &NetworkRecord) {
        self.note(|state| {
            state.unconfirmed_networks.remove(id);
            state.update_network(network);
        });
    }

    /// Announces that the agent removes a network from the Engine, which says nothing about the cluster.
    pub fn dismiss(&self, id: &str, why: &str) {
        self.inner.engine.dismissed.lock().insert(id.to_owned(), why.to_owned());
        self.inner.changed.notify_waiters();
    }

    pub(super) fn why_dismissed(&self, id: &str) -> Option<String> {
        self.inner.engine.dismissed.lock().get(id).cloned()
    }

    /// Forgets a network that the Engine has no longer.
    pub fn forget_engine_network(&self, id: &str) {
        self.inner.engine.dismissed.lock().remove(id);
        self.note(|state| {
            state.engine_networks.remove(id);
            state.unconfirmed_networks.remove(id);
        });
    }

    /// Asks for a network to be created in the Engine again.
    pub(super) fn ask_to_return(&self, number: u32) {
        self.inner.engine.returning.lock().insert(number, Instant::now());
        self.compare_networks();
    }

    /// Asks for a comparison of the networks with those of the Engine.
    pub fn compare_networks(&self) {
        self.inner.networks_changed.notify_waiters();
    }

    /// The networks that the Engine has just removed, and shall have again.
    pub fn returning(&self) -> Vec<u32> {
        let state = self.inner.state.lock();
        let mut returning = self.inner.engine.returning.lock();
        returning.retain(|number, since| {
            let is_missing = state.network(*number).is_some() && !state.has_in_engine(*number);
            is_missing && since.elapsed() < RETURN_MAX
        });
        returning.keys().copied().collect()
    }

    /// Keeps the Engine from giving the subnets of these networks to networks of its own.
    pub async fn hold_subnets(&self, networks: &[NetworkRecord]) {
        let routes = surroundings::routes();
        let wanted = networks.iter().map(|network| network.subnet).filter(|subnet| {
            // The host must keep its way to everything that it reaches now.
            subnets::is_in_dockers_pools(*subnet)
                && !routes.keys().any(|route| subnets::overlap(*route, *subnet))
        });
        if let Err(error) = self.inner.kernel.hold_places(&wanted.collect()).await {
            tracing::debug!(%error, "Docker may choose the subnet of a network for one of its own");
        }
    }

    /// The connections that the Engine has made, by id. The value is the number of the network, or `None`
    /// while no container has the connection.
    pub fn engine_endpoints(&self) -> BTreeMap<String, Option<u32>> {
        let state = self.inner.state.lock();
        let all = state.endpoints.iter().filter(|(id, _)| !cni::is_attachment(id));
        all.map(|(id, it)| (id.clone(), it.sandbox.is_some().then_some(it.network))).collect()
    }

    /// Forgets connections that have ended. Their names and addresses are free then.
    pub async fn forget_endpoints(&self, ids: &BTreeSet<String>) {
        for id in ids {
            let removed = self.note(|state| {
                let endpoint = state.endpoints.get(id).cloned();
                state.remove_endpoint(id);
                endpoint
            });
            let Some(endpoint) = removed else { continue };
            tracing::info!(id, address = %endpoint.address, "a connection has ended unannounced");
            self.give_back_fixed(endpoint.network, endpoint.address).await;
            if let Some(address) = endpoint.ipv6 {
                self.give_back_fixed(endpoint.network, super::ipv6::last_part(address)).await;
            }
        }
    }

    /// Asks for a comparison of the connections with those of the Engine.
    pub(super) fn doubt_endpoints(&self) {
        self.inner.engine.doubt.notify_one();
    }

    /// Returns when such a comparison is asked for.
    pub fn endpoints_doubted(&self) -> Notified<'_> {
        self.inner.engine.doubt.notified()
    }

    /// Waits until `is_done`, which is asked after each change, but at most for `time`.
    pub(super) async fn wait_until(&self, time: Duration, is_done: impl Fn() -> bool) {
        let done = async {
            loop {
                let changed = self.inner.changed.notified();
                if is_done() {
                    return;
                }
                changed.await;
            }
        };
        drop(timeout(time, done).await); // the caller looks at the state itself
    }
}

//! The options that this host's Engine gives to each new bridge (`default-network-opts`).
//!
//! A network of the cluster takes the place of a bridge, so they have to apply to its containers too. The
//! `docker` module learns them and gives them to the gateway bridge. The journal keeps them, because an
//! Engine starts its containers before it answers questions.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::Path;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::host::Overlay;
use super::options::NetworkOptions;
use super::surroundings::DOCKERS_GATEWAY;

/// The option with the address for published ports that name none.
pub const HOST_BINDING: &str = "com.docker.network.bridge.host_binding_ipv4";
/// How long a container waits for the gateway bridge.
const GATEWAY_WAIT_MAX: Duration = Duration::from_secs(10);

fn has_gateway() -> bool {
    Path::new("/sys/class/net").join(DOCKERS_GATEWAY).exists()
}

impl Overlay {
    /// Stores the Engine's defaults for bridges. The caller has just tried to give them to the gateway bridge.
    pub fn set_bridge_defaults(&self, defaults: &BTreeMap<String, String>) {
        self.note(|state| state.bridge_defaults.clone_from(defaults));
        let is_ready = defaults.is_empty() || has_gateway();
        if is_ready && self.inner.engine.lacks_gateway.swap(false, Ordering::Relaxed) {
            self.inner.changed.notify_waiters();
        }
    }

    /// The one address to which the Engine limits published ports that name none.
    pub(super) fn default_address(&self) -> Option<IpAddr> {
        let address = self.inner.state.lock().bridge_defaults.get(HOST_BINDING)?.parse().ok();
        address.filter(|address: &IpAddr| !address.is_unspecified())
    }

    /// The address for such ports of a container in these networks. `None` leaves it to the Engine, which
    /// has no such limit, or publishes the ports through a bridge of the container.
    pub fn address_for_ports(&self, networks: &[&str]) -> Option<IpAddr> {
        let default = self.default_address().filter(|_| !networks.is_empty())?;
        let state = self.inner.state.lock();
        let find = |name: &&str| state.networks.iter().find(|network| network.name == *name);
        let records: Vec<_> = networks.iter().map(find).collect::<Option<_>>()?;
        let chosen = records
            .iter()
            .find_map(|network| network.options().driver.get(HOST_BINDING)?.parse().ok());
        chosen.or(Some(default))
    }

    /// The options of a network, with the Engine's defaults for those that it doesn't name.
    pub(super) fn with_defaults(&self, mut options: NetworkOptions) -> NetworkOptions {
        for (name, value) in &self.inner.state.lock().bridge_defaults {
            options.driver.entry(name.clone()).or_insert_with(|| value.clone());
        }
        options
    }

    /// Waits until the agent has created a missing gateway bridge, as after `docker network prune`. The
    /// Engine would create one without its own defaults.
    pub(super) async fn wait_for_gateway(&self) {
        if self.inner.state.lock().bridge_defaults.is_empty() {
            return;
        }
        let is_missing = &self.inner.engine.lacks_gateway;
        if !has_gateway() {
            is_missing.store(true, Ordering::Relaxed);
            self.compare_networks();
        }
        self.wait_until(GATEWAY_WAIT_MAX, || !is_missing.load(Ordering::Relaxed)).await;
    }
}

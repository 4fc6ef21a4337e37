//! Finds the addresses of a name, and the name of an address.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::Path;

use base::time;
use client::Record as _;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

use super::containers::Descriptions;
use super::order::{Step, steps};
use super::reader::{ANSWER_MAX, Limit, OUTAGE_WAIT_MAX, Reader};
use super::records::{AddressRecord, address_prefix, host_in, is_reachable};
use super::silence::Silence;
use crate::check::TEST_NAME;
use crate::host::Overlay;
use crate::journal::LocalEndpoint;
use crate::records::name_prefix;

/// What this host keeps in memory about names.
pub(crate) struct Names {
    /// Is locked before the state of the host.
    pub(super) descriptions: Mutex<Descriptions>,
    /// Notified after each change of `descriptions`.
    pub(super) described: Notify,
    pub(super) reader: Reader,
    pub(super) silence: Mutex<Silence>,
    started: Instant,
}

impl Default for Names {
    fn default() -> Self {
        Self {
            descriptions: Mutex::default(),
            described: Notify::new(),
            reader: Reader::default(),
            silence: Mutex::default(),
            started: time::now(),
        }
    }
}

impl Overlay {
    /// The addresses of a name that a container asks for: `db`, or `db.shop` in the network `shop`.
    /// Only the networks count that the container is connected to. `None` if no network of the cluster
    /// has the name, or if a network of this host has it that comes earlier in Docker's order.
    pub async fn addresses(&self, sandbox: &Path, name: &str) -> Option<Vec<IpAddr>> {
        if name == TEST_NAME {
            return Some(vec![self.inner.options.address.into()]);
        }
        let shared = self.shared_networks(sandbox);
        let connections = self.connections(&shared).await;
        let until = time::now() + ANSWER_MAX;
        for Step { connection, name } in steps(&connections, name) {
            if let Some(network) = shared.get(&connection.endpoint) {
                let found = self.addresses_in(network.number, &name, until).await;
                if !found.is_empty() {
                    return Some(found);
                }
            } else if self.inner.names.descriptions.lock().has_name(&connection.network, &name) {
                return None;
            }
        }
        None
    }

    async fn addresses_in(&self, network: u32, name: &str, until: Instant) -> Vec<IpAddr> {
        let mut found = self.own_addresses(network, name);
        let mut of_silent_hosts = BTreeSet::new();
        if self.may_be_published(name).await {
            let (prefix, names) = (name_prefix(network, name), &self.inner.names);
            let limit = Limit { until, has_answer: !found.is_empty() };
            for (name, stored) in names.reader.read(self.directory(), &prefix, limit).await {
                let host = host_in(&name);
                let addresses = Vec::<IpAddr>::decode(&stored.value.0).unwrap_or_default();
                if names.silence.lock().is_silent(host, time::now()) {
                    of_silent_hosts.extend(addresses);
                } else if host != self.host() {
                    found.extend(addresses);
                }
            }
        }
        // A silent host may only be cut off from its observers, so it is better than none.
        if found.is_empty() { of_silent_hosts } else { found }.into_iter().collect()
    }

    /// This host knows its own containers sooner than the store, and also without it.
    fn own_addresses(&self, network: u32, name: &str) -> BTreeSet<IpAddr> {
        let state = self.inner.state.lock();
        let there = state.endpoints.values().filter(|it| it.network == network);
        let named = there.filter(|it| it.names.iter().any(|it| it.eq_ignore_ascii_case(name)));
        named.filter(|it| is_reachable(&state, it)).flat_map(LocalEndpoint::addresses).collect()
    }

    /// Whether the store is worth asking. It is not asked for names of the internet.
    async fn may_be_published(&self, name: &str) -> bool {
        if name.is_empty() || name.contains('/') {
            return false;
        }
        if !name.contains('.') {
            return true;
        }
        let mut hosts = self.inner.hosts.subscribe();
        let until = self.inner.names.started + OUTAGE_WAIT_MAX;
        let Ok(Ok(hosts)) = timeout_at(until, hosts.wait_for(Option::is_some)).await else {
            return false;
        };
        hosts.iter().flatten().any(|(_, host)| host.dotted_names.contains(name))
    }

    /// The name of the container with this address, as `db.shop`. `None` if there is none in the networks
    /// of the cluster that the asking container is connected to.
    pub async fn name_of(&self, sandbox: &Path, address: IpAddr) -> Option<String> {
        let network = self.shared_networks(sandbox).into_values().find(|it| match address {
            IpAddr::V4(address) => it.subnet.contains(&address),
            IpAddr::V6(address) => it.ipv6.is_some_and(|prefix| prefix.contains(&address)),
        })?;
        let name = match self.own_endpoint(network.number, address) {
            // Docker's resolver knows a container that is not described yet.
            Some((id, names)) => self.inner.names.descriptions.lock().main_name(&id, &names)?,
            None => self.published_name(network.number, address).await?,
        };
        Some(format!("{name}.{}", network.name))
    }

    /// The id and the names of this host's connection with an address.
    fn own_endpoint(&self, network: u32, address: IpAddr) -> Option<(String, BTreeSet<String>)> {
        let state = self.inner.state.lock();
        let mut there = state.endpoints.iter().filter(|(_, it)| it.network == network);
        let found =
            there.find(|(_, it)| it.addresses().contains(&address) && is_reachable(&state, it));
        found.map(|(id, it)| (id.clone(), it.names.clone()))
    }

    async fn published_name(&self, network: u32, address: IpAddr) -> Option<String> {
        let prefix = address_prefix(network, address);
        let limit = Limit { until: time::now() + ANSWER_MAX, has_answer: false };
        let entries = self.inner.names.reader.read(self.directory(), &prefix, limit).await;
        let others = entries.iter().filter(|(host, _)| *host != self.host());
        // A fixed address may have moved away from a host whose lease has not ended yet.
        let (_, newest) = others.max_by_key(|(_, stored)| stored.version())?;
        AddressRecord::decode(&newest.value.0).ok().map(|record| record.name)
    }
}

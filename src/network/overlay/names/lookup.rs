//! Finds the addresses of a name, and the name of an address.
//!
//! A reverse lookup returns `NAME.NETWORK`. In a question, the network's name is case-insensitive. A question for IPv6
//! ends at the first network that has the name, as with Engine 28. An answer that doesn't fit into a datagram tells the
//! client to ask again over TCP.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;

use base::time;
use client::Record as _;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

use super::answer::{Holder, Rank, answer, balanced};
use super::containers::Descriptions;
use super::order::{Step, steps};
use super::reader::{ANSWER_MAX, Limit, OUTAGE_WAIT_MAX, Reader};
use super::records::{AddressRecord, address_prefix, host_in, is_reachable, service_in};
use super::silence::Silence;
use crate::balance::split_service_id;
use crate::check::TEST_NAME;
use crate::host::Overlay;
use crate::journal::{LocalEndpoint, State};
use crate::records::name_prefix;

/// What stands before the name of a service to ask for its copies, as in Docker Swarm.
const TASKS: &str = "tasks.";
/// How long the store may take to say whether other containers share the name of a service. So the loss
/// of the leader hardly delays a client that resolves the name for each request.
const SHARED_NAME_MAX: Duration = Duration::from_millis(100);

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
        for network in shared.values() {
            self.services_in(network.number).await;
        }
        let (until, mut unserved) = (time::now() + ANSWER_MAX, None);
        for Step { connection, name } in steps(&connections, name) {
            if let Some(network) = shared.get(&connection.endpoint) {
                match self.addresses_in(network.number, &name, &connection.endpoint, until).await {
                    Some((Rank::Unserved, found)) => drop(unserved.get_or_insert(found)),
                    Some((_, found)) => return Some(found),
                    None => {}
                }
            } else if self.inner.names.descriptions.lock().has_name(&connection.network, &name) {
                return None;
            }
        }
        unserved
    }

    /// `asker` is the connection of the asking container to this network.
    async fn addresses_in(
        &self,
        network: u32,
        name: &str,
        asker: &str,
        until: Instant,
    ) -> Option<(Rank, Vec<IpAddr>)> {
        let view = self.services_in(network).await;
        let is_service = |name: &&str| view.services.values().any(|it| it.names.contains(*name));
        let copies_of = name.strip_prefix(TASKS).filter(is_service);
        let services = balanced(&view, name);
        let limit = match services.first() {
            Some(_) => Limit { until: until.min(time::now() + SHARED_NAME_MAX), has_answer: true },
            None => Limit { until, has_answer: false },
        };
        let holders = self.holders(network, copies_of.unwrap_or(name), limit).await;
        let state = self.inner.state.lock();
        let asker = state.endpoints.get(asker).map(|endpoint| holder(&state, asker, endpoint));
        answer(&view, &services, &asker.unwrap_or_default(), &holders)
    }

    /// The containers of all hosts that have a name.
    async fn holders(&self, network: u32, name: &str, mut limit: Limit) -> Vec<Holder> {
        let mut found = self.own_holders(network, name);
        if self.may_be_published(name).await {
            let (prefix, names) = (name_prefix(network, name), &self.inner.names);
            limit.has_answer |= !found.is_empty();
            let published = names.reader.read(self.directory(), &prefix, limit).await;
            let others = published.iter().filter(|(name, _)| host_in(name) != self.host());
            found.extend(others.map(|(name, stored)| Holder {
                addresses: Vec::<IpAddr>::decode(&stored.value.0).unwrap_or_default(),
                service: service_in(name).map(str::to_owned),
                is_silent: names.silence.lock().is_silent(host_in(name), time::now()),
            }));
        }
        found
    }

    /// This host knows its own containers sooner than the store, and also without it.
    fn own_holders(&self, network: u32, name: &str) -> Vec<Holder> {
        let state = self.inner.state.lock();
        let named = state.endpoints.iter().filter(|(_, it)| {
            it.network == network
                && it.names.iter().any(|it| it.eq_ignore_ascii_case(name))
                && is_reachable(&state, it)
        });
        named.map(|(id, endpoint)| holder(&state, id, endpoint)).collect()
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
        let view = self.services_in(network.number).await;
        if let Some((id, _)) = view.services.iter().find(|(_, it)| it.addresses.contains(&address))
        {
            return Some(format!("{}.{}", split_service_id(id).1.replace(':', "-"), network.name));
        }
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

pub(super) fn holder(state: &State, id: &str, endpoint: &LocalEndpoint) -> Holder {
    let service = state.copy_with(id, endpoint).map(|copy| copy.service.clone());
    Holder { addresses: endpoint.addresses(), service, is_silent: false }
}

//! The copies of services on this host: what the scheduler says of them, and what it waits for.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;

use base::netns::Found;
use client::Raw;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::time::Instant;

use super::choose::View;
use super::forward::PortView;
use super::proxied::ProxiedAddresses;
use super::records::{Bindings, COPIES, CopyRecord, CopyRole, CopyState, OFFERS, OfferRecord};
use super::roles::LocalRole;
use crate::check::Problem;
use crate::host::Overlay;
use crate::journal::{LocalEndpoint, State};
use crate::kernel::HostPort;
use crate::names::is_reachable;

/// The length of the id under which other containers find a container.
const SHORT_ID_BYTES: usize = 12;

/// A container of this host that is a copy of a service. The field names are part of the journal's format.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LocalCopy {
    /// The [`service_id`](crate::service_id).
    pub service: String,
    /// `None` if it doesn't run.
    pub state: Option<CopyState>,
    /// The connections that it has in this state. A restart gives it others.
    pub endpoints: BTreeSet<String>,
    /// Its network namespace, while it runs.
    pub sandbox: Option<PathBuf>,
    /// The ports that it publishes when it runs.
    pub ports: BTreeSet<HostPort>,
}

/// The copies of this host, by the short ids of their containers.
pub(crate) type LocalCopies = BTreeMap<String, LocalCopy>;

/// What this host keeps in memory about services.
#[derive(Default)]
pub(crate) struct Balancing {
    /// Whether the scheduler has listed the copies since the start.
    pub(super) is_listed: watch::Sender<bool>,
    /// The copies as the store has them.
    pub(crate) stored: watch::Sender<LocalCopies>,
    /// The same for their roles.
    pub(crate) stored_roles: watch::Sender<BTreeMap<String, LocalRole>>,
    /// The hosts that get no connections.
    pub(crate) silent: watch::Sender<BTreeSet<String>>,
    /// The hosts without an agent. Nobody watches their copies, so others come first.
    pub(crate) unattended: watch::Sender<BTreeSet<String>>,
    /// The services of each network with containers here, once the kernel has them.
    pub(crate) views: watch::Sender<BTreeMap<u32, Arc<View>>>,
    /// Since when each of these networks is followed.
    pub(super) followed: Mutex<BTreeMap<u32, Instant>>,
    pub(super) ports: watch::Sender<PortView>,
    pub(super) proxied: watch::Sender<ProxiedAddresses>,
    /// What the firewall of this host does to its published ports.
    pub(crate) firewall_problems: Mutex<Vec<Problem>>,
}

impl Balancing {
    /// The hosts to which this one may send connections.
    pub(crate) fn hosts(&self) -> BTreeSet<String> {
        let mut hosts = self.ports.borrow().hosts.clone();
        hosts.extend(self.views.borrow().values().flat_map(|view| &view.hosts).cloned());
        hosts
    }
}

pub(super) fn short(id: &str) -> &str {
    id.get(..SHORT_ID_BYTES).unwrap_or(id)
}

impl State {
    /// The copy that has a connection. Its name tells that already when the container has only just
    /// started, so that no name of a service ever leads to the address of this container.
    pub(crate) fn copy_with(&self, id: &str, endpoint: &LocalEndpoint) -> Option<&LocalCopy> {
        self.container_with(id, endpoint).map(|(_, copy)| copy)
    }

    /// The same with the short id of its container.
    fn container_with(&self, id: &str, endpoint: &LocalEndpoint) -> Option<(&String, &LocalCopy)> {
        if endpoint.names.is_empty() {
            return self.copies.iter().find(|(_, copy)| copy.endpoints.contains(id));
        }
        endpoint.names.iter().find_map(|name| self.copies.get_key_value(name))
    }

    /// The connections of copies, each with its id and its network.
    pub(super) fn copy_records(&self) -> impl Iterator<Item = (&str, u32, CopyRecord)> {
        let reachable = self.endpoints.iter().filter(|(_, it)| is_reachable(self, it));
        reachable.filter_map(|(id, endpoint)| {
            let (container, copy) = self.container_with(id, endpoint)?;
            let state = copy.state.filter(|_| copy.endpoints.contains(id));
            let record = CopyRecord {
                service: copy.service.clone(),
                addresses: endpoint.addresses(),
                state: state.unwrap_or(CopyState::Running),
                // The role of an earlier run doesn't count.
                role: self
                    .role_of(container)
                    .map(|role| state.map_or(CopyRole::Unchecked, |_| role)),
            };
            Some((id.as_str(), endpoint.network, record))
        })
    }
}

impl LocalCopy {
    /// Its state, unless it has ended without the scheduler's knowledge, as with its Engine.
    pub(super) fn present_state(&self) -> Option<CopyState> {
        let exists = |path: &PathBuf| matches!(Found::at(path), Ok(Found::Container));
        self.state.filter(|_| self.sandbox.as_ref().is_some_and(exists))
    }
}

impl Overlay {
    /// Sets all copies of this host, by the ids of their containers. Those that don't run count too.
    pub fn set_copies<'a>(&self, copies: impl Iterator<Item = (&'a str, LocalCopy)>) {
        let copies: LocalCopies = copies.map(|(id, copy)| (short(id).to_owned(), copy)).collect();
        if self.inner.state.lock().copies != copies {
            self.note(|state| state.copies = copies);
        }
        self.inner.balancing.is_listed.send_if_modified(|it| !std::mem::replace(it, true));
    }

    /// Sets how the copies have bound their ports, by the ids of their containers. Call it before [`Self::set_copies`].
    pub fn set_bindings<'a>(&self, all: impl Iterator<Item = (&'a str, &'a Bindings)>) {
        let unusual = all.filter(|(_, bindings)| !bindings.is_usual());
        let unusual: BTreeMap<_, _> =
            unusual.map(|(id, bindings)| (short(id).to_owned(), bindings.clone())).collect();
        if self.inner.state.lock().bindings != unusual {
            self.note(|state| state.bindings = unusual);
        }
    }

    /// Whether the store has this copy as it was last set.
    pub fn is_copy_stored(&self, container: &str) -> bool {
        let own = self.inner.state.lock().copies.get(short(container)).cloned();
        self.inner.balancing.stored.borrow().get(short(container)) == own.as_ref()
    }

    /// Returns when that holds for one of these copies.
    pub async fn copy_stored(&self, containers: &[String]) {
        let mut stored = self.inner.balancing.stored.subscribe();
        while !containers.iter().any(|id| self.is_copy_stored(id)) {
            drop(stored.changed().await); // this value has the sender
        }
    }

    /// The short ids of this host's copies that get no connections, because their services have better ones. A
    /// copy that doesn't run yet counts as one that has just started.
    fn passed_over(&self) -> BTreeSet<String> {
        let views = self.inner.balancing.views.borrow().clone();
        let has_better = |copy: &LocalCopy| {
            let own = copy.state.unwrap_or(CopyState::Running);
            views
                .values()
                .filter_map(|view| view.services.get(&copy.service)?.best)
                .any(|best| best < own)
        };
        let state = self.inner.state.lock();
        let others = state
            .copies
            .iter()
            .filter(|(id, _)| state.role_of(id).and_then(CopyRole::term).is_none());
        others.filter(|(_, copy)| has_better(copy)).map(|(id, _)| id.clone()).collect()
    }

    /// Waits until the copies that get no connections differ from these, and returns their short ids. Cancel safe.
    pub async fn passed_over_changed(&self, known: &BTreeSet<String>) -> BTreeSet<String> {
        self.choice_changed(known, Self::passed_over).await
    }

    /// Waits until something that follows from the copies and the views differs from `known`.
    pub(super) async fn choice_changed<T: PartialEq>(&self, known: &T, read: fn(&Self) -> T) -> T {
        let mut views = self.inner.balancing.views.subscribe();
        loop {
            let changed = self.inner.changed.notified();
            let present = read(self);
            if present != *known {
                return present;
            }
            tokio::select! {
                () = changed => {}
                _ = views.changed() => {}
            }
        }
    }

    /// Returns when no other copy could take the connections of this one.
    pub async fn irreplaceable(&self, container: &str) {
        let Some(copy) = self.inner.state.lock().copies.get(short(container)).cloned() else {
            return;
        };
        let balancing = &self.inner.balancing;
        let (mut views, mut ports) = (balancing.views.subscribe(), balancing.ports.subscribe());
        let has_other = |view: &Arc<View>| {
            view.services
                .get(&copy.service)
                .is_some_and(|it| !it.staying.is_subset(&copy.endpoints))
        };
        loop {
            let is_in_network = views.borrow_and_update().values().any(has_other);
            let is_on_host = ports.borrow_and_update().staying.contains(&copy.service);
            if !is_in_network && !is_on_host {
                return;
            }
            tokio::select! {
                _ = views.changed() => {}
                _ = ports.changed() => {}
            }
        }
    }

    /// The keys that this host publishes about its copies, with their values.
    pub(crate) fn service_records(&self, state: &State) -> BTreeMap<String, Raw> {
        let (host, address) = (self.host(), self.inner.options.address);
        let copies = state.copy_records();
        let copies = copies.map(|(id, at, it)| (format!("{COPIES}{at}/{host}/{id}"), Raw::of(&it)));
        let offers = state.copies.iter().filter(|(_, copy)| !copy.ports.is_empty());
        let offers = offers.filter_map(|(id, copy)| {
            let bindings = state.bindings.get(id).cloned().unwrap_or_default();
            let offer = OfferRecord {
                address,
                ports: copy.ports.clone(),
                state: copy.present_state()?,
                role: state.role_of(id),
                bindings,
            };
            Some((format!("{OFFERS}{}/{host}", copy.service), offer))
        });
        // An old copy and a new one with other ports may run together, and the better one comes last.
        let mut offers: Vec<_> = offers.collect();
        offers.sort_by_key(|(_, offer)| {
            (offer.role.and_then(CopyRole::term), std::cmp::Reverse(offer.state))
        });
        copies.chain(offers.into_iter().map(|(key, offer)| (key, Raw::of(&offer)))).collect()
    }
}

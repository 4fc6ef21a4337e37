//! Keeps the requests of a proxy that reads Docker's socket, such as Traefik, away from replicas that can't answer.
//!
//! Such a proxy connects to the containers' own addresses. It learns of a stop only from the event `die`, and Traefik applies
//! that up to two seconds later. Nothing but a failing health check would make it drop a container that still runs. So while a
//! replica with labels for such a proxy starts or is being stopped, and for a while after its end, new connections to its address
//! are redirected to a ready replica.
//!
//! The proxy is on the replica's host, because it reads that host's socket. Which container it is, is unknown: it may belong to
//! another project, and may reach the socket through a third container. So the redirect applies to all containers of this host,
//! except for the service's own replicas, which may need each other to get ready. Other hosts translate the service's address to
//! that of the replica, and the answers would miss a second translation.
//!
//! All this is in memory. An agent that starts ends the redirects of containers that are gone.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use base::time;
use tokio::time::Instant;

use super::choose::View;
use super::records::CopyState;
use crate::host::Overlay;
use crate::kernel::{Redirect, Redirects};

/// For at least how long the address of a container is redirected after its end. The usual settings of docker-gen and
/// caddy-docker-proxy wait for up to 30 s.
const REDIRECTED_FOR: Duration = Duration::from_mins(1);
/// For how long other containers avoid that address. The proxy keeps idle connections by address, Caddy for two minutes, and
/// would send the requests for the new owner through the redirected ones.
const AVOIDED_FOR: Duration = Duration::from_mins(5);

/// A running replica of this host with labels for such a proxy.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProxiedReplica {
    /// The [`service_id`](crate::service_id).
    pub service: String,
    /// Its connections to networks.
    pub endpoints: BTreeSet<String>,
    /// The ports that the proxy connects to; empty if they are unknown.
    pub ports: BTreeSet<u16>,
    /// Whether it has not been ready yet, or is being stopped.
    pub is_unavailable: bool,
}

/// The addresses of these replicas, each with its network.
pub(super) type ProxiedAddresses = BTreeMap<(u32, Ipv4Addr), Owner>;

/// The replica that has an address, or was the last to have it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Owner {
    replica: ProxiedReplica,
    ended: Option<Instant>,
}

impl Owner {
    fn has_ended_within(&self, time: Duration, now: Instant) -> bool {
        self.ended.is_some_and(|ended| now < ended + time)
    }
}

impl Overlay {
    /// Sets all running replicas of this host that have labels for a proxy that reads Docker's socket.
    pub fn set_proxied(&self, replicas: &[ProxiedReplica]) {
        let mut running = ProxiedAddresses::new();
        let state = self.inner.state.lock();
        for replica in replicas {
            for endpoint in replica.endpoints.iter().filter_map(|id| state.endpoints.get(id)) {
                let owner = Owner { replica: replica.clone(), ended: None };
                running.insert((endpoint.network, endpoint.address), owner);
            }
        }
        drop(state);

        self.inner.balancing.proxied.send_if_modified(|known| {
            let all = with_ended(known, running, time::now());
            std::mem::replace(known, all) != *known
        });
    }

    /// The addresses in a network to which a proxy may still send requests.
    pub(crate) fn proxied_addresses(&self, network: u32) -> BTreeSet<Ipv4Addr> {
        let all = self.inner.balancing.proxied.borrow();
        all.keys().filter(|(own, _)| *own == network).map(|(_, address)| *address).collect()
    }

    /// The redirects that a network needs now.
    pub(super) fn redirects(&self, network: u32, view: &View) -> Redirects {
        let state = self.inner.state.lock();
        let endpoints = state.endpoints.iter().filter(|(_, endpoint)| endpoint.network == network);
        let containers = endpoints.map(|(id, endpoint)| (endpoint.address, id.clone())).collect();
        drop(state);

        let all = self.inner.balancing.proxied.borrow();
        let owners = all.iter().filter(|((own, _), _)| *own == network);
        let owners = owners.map(|((_, address), owner)| (*address, owner)).collect();
        choose_redirects(&owners, &containers, view, time::now())
    }
}

/// Adds the addresses whose replicas have ended lately to those of the `running` ones.
fn with_ended(
    known: &ProxiedAddresses,
    mut running: ProxiedAddresses,
    now: Instant,
) -> ProxiedAddresses {
    for (address, owner) in known {
        let owner = Owner { ended: owner.ended.or(Some(now)), ..owner.clone() };
        if owner.has_ended_within(AVOIDED_FOR, now) {
            running.entry(*address).or_insert(owner);
        }
    }
    running
}

/// `containers` has the endpoint of each container of this host in the network.
fn choose_redirects(
    owners: &BTreeMap<Ipv4Addr, &Owner>,
    containers: &BTreeMap<Ipv4Addr, String>,
    view: &View,
    now: Instant,
) -> Redirects {
    let mut redirects = Redirects::default();
    for (address, owner) in owners {
        let replica = &owner.replica;
        let is_needed = owner.has_ended_within(REDIRECTED_FOR, now)
            || owner.ended.is_none() && replica.is_unavailable;
        let is_reused = containers.get(address).is_some_and(|id| !replica.endpoints.contains(id));
        if !is_needed || is_reused {
            continue;
        }

        let mut targets = ready_replicas(view, &replica.service);
        targets.retain(|target| target != address);
        if targets.is_empty() {
            continue;
        }
        let target = targets[address.to_bits() as usize % targets.len()];
        let siblings = owners
            .iter()
            .filter(|(_, other)| other.ended.is_none() && other.replica.service == replica.service);
        let exempt = siblings.map(|(sibling, _)| *sibling).chain([target]).collect();
        let redirect = Redirect { target, ports: replica.ports.clone(), exempt };
        redirects.by_address.insert(*address, redirect);
    }

    if !redirects.by_address.is_empty() {
        redirects.clients = containers.keys().copied().collect();
    }
    redirects
}

/// The replicas that can stand in for another one of their service. They can't if they have roles, or if the service has no
/// address because its clients choose among them.
fn ready_replicas(view: &View, service: &str) -> Vec<Ipv4Addr> {
    let service = view.services.get(service).filter(|service| {
        service.best == Some(CopyState::Ready)
            && !service.has_roles
            && !service.addresses.is_empty()
    });
    let targets = service.into_iter().flat_map(|service| &service.targets);
    targets
        .filter_map(|target| match target {
            IpAddr::V4(target) => Some(*target),
            IpAddr::V6(_) => None,
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::super::choose::ServiceView;
    use super::*;

    const OLD: Ipv4Addr = Ipv4Addr::new(10, 0, 0, 2);
    const NEW: Ipv4Addr = Ipv4Addr::new(10, 0, 0, 3);

    fn running(is_unavailable: bool) -> ProxiedAddresses {
        let replica = ProxiedReplica {
            service: "web".to_owned(),
            endpoints: ["old".to_owned()].into(),
            is_unavailable,
            ..ProxiedReplica::default()
        };
        [((1, OLD), Owner { replica, ended: None })].into()
    }

    fn service() -> ServiceView {
        ServiceView {
            addresses: vec![[10, 0, 0, 99].into()],
            best: Some(CopyState::Ready),
            targets: [NEW.into()].into(),
            ..ServiceView::default()
        }
    }

    /// The redirect of [`OLD`], while the container with this endpoint has that address.
    fn redirect(
        known: &ProxiedAddresses,
        endpoint: Option<&str>,
        service: ServiceView,
        now: Instant,
    ) -> Option<Redirect> {
        let owners = known.iter().map(|((_, address), owner)| (*address, owner)).collect();
        let containers = endpoint.map(|id| (OLD, id.to_owned())).into_iter().collect();
        let view = View { services: [("web".to_owned(), service)].into(), ..View::default() };
        choose_redirects(&owners, &containers, &view, now).by_address.remove(&OLD)
    }

    #[test]
    fn an_address_is_redirected_from_the_start_of_the_stop_until_the_proxy_has_forgotten_it() {
        let now = time::now();
        assert_eq!(redirect(&running(false), Some("old"), service(), now), None);
        let expected = Redirect { target: NEW, ports: [].into(), exempt: [OLD, NEW].into() };
        assert_eq!(redirect(&running(true), Some("old"), service(), now), Some(expected));

        // This one has crashed.
        let ended = with_ended(&running(false), [].into(), now);
        assert!(redirect(&ended, None, service(), now + REDIRECTED_FOR / 2).is_some());
        assert_eq!(redirect(&ended, Some("of another container"), service(), now), None);
        assert_eq!(redirect(&ended, None, service(), now + REDIRECTED_FOR), None);
        assert_eq!(with_ended(&ended, [].into(), now + REDIRECTED_FOR), ended);
        assert_eq!(with_ended(&ended, [].into(), now + AVOIDED_FOR), [].into());
    }

    #[test]
    fn only_another_ready_replica_of_a_balanced_service_stands_in() {
        for service in [
            ServiceView { best: Some(CopyState::Running), ..service() },
            ServiceView { targets: [OLD.into()].into(), ..service() },
            ServiceView { has_roles: true, ..service() },
            ServiceView { addresses: Vec::new(), ..service() },
        ] {
            let case = format!("{service:?}");
            assert_eq!(redirect(&running(true), Some("old"), service, time::now()), None, "{case}");
        }
    }
}

//! Gives a network's namespace the addresses of its services.
//!
//! Each address is a local route. So the namespace answers ARP for it, and refuses the connections that
//! no rule passes on to a copy (`balancer_table`). The host of the client translates, and the copy's
//! answers return through the same namespace.

use std::collections::BTreeSet;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;

use base::netlink::{Connection, Subsystem};
use base::netns::Namespace;
use base::nftables::{Edit, Flow, forget_flows, generation};
use parking_lot::Mutex;
use rtnetlink::packet_route::route::{
    RouteAttribute, RouteMessage, RouteProtocol, RouteScope, RouteType,
};
use rtnetlink::packet_route::{AddressFamily, RouteNetlinkMessage};
use tokio::task::spawn_blocking;

use super::balancer_table::{Services, edit};
use super::entries::{destination, has_ipv6, route_to};
use super::netlink::{Change, Netlink};
use super::networks::Kernel;
use super::redirects::Redirects;
use super::reset::{Prompter, cut};
use super::settings::Settings;

/// Marks the routes of services.
const PROTOCOL: RouteProtocol = RouteProtocol::Other(78);
/// `RT_TABLE_LOCAL`, and the index of the loopback interface.
const LOCAL_TABLE: u8 = 255;
const LOOPBACK: u32 = 1;
const TCP: u8 = 6;

/// The services of one network in the kernel. They stay there when this value is dropped.
#[derive(Debug)]
pub(crate) struct Balancer {
    namespace: Namespace,
    pub(super) routes: Netlink,
    netfilter: Arc<Mutex<Connection>>,
    /// What the kernel has, and its count of transactions then. `None` if that is not known.
    present: Option<(Arc<Services>, u32)>,
    /// The services whose flows may lead to copies that they have no longer.
    unsettled: BTreeSet<IpAddr>,
    /// The redirects that the kernel has. `None` if that is not known.
    pub(super) redirects: Option<Redirects>,
}

impl Kernel {
    /// Opens the balancer of a network, unless `known` is that already. This changes nothing.
    pub(crate) async fn balancer(
        &self,
        number: u32,
        known: Option<Balancer>,
    ) -> io::Result<Balancer> {
        let namespace = self.0.namespaces.open(number)?.ok_or(io::ErrorKind::NotFound)?;
        if let Some(known) = known.filter(|known| known.namespace.is(&namespace)) {
            return Ok(known);
        }
        let routes = Netlink::open(&namespace).await?;
        let netfilter = namespace.run(|| Connection::open(Subsystem::Netfilter)).await?;
        let netfilter = Arc::new(Mutex::new(netfilter));
        Ok(Balancer {
            namespace,
            routes,
            netfilter,
            present: None,
            unsettled: BTreeSet::new(),
            redirects: None,
        })
    }
}

impl Balancer {
    /// Makes the kernel have these services. Each new connection meets the old table or the new one, and
    /// those that are open go on.
    pub(crate) async fn keep(&mut self, mut wanted: Services) -> io::Result<()> {
        let has_ipv6 = has_ipv6();
        wanted.retain(|address, _| address.is_ipv4() || has_ipv6);
        if self.present.as_ref().is_some_and(|(present, _)| **present == wanted) {
            return Ok(());
        }
        let (present, wanted) = (self.present.take(), Arc::new(wanted));
        let (present, last) = present.unzip();
        let (before, after) = self.commit(edit(present.as_deref(), &wanted)).await?;
        if last.is_some_and(|last| last != before) {
            return Err(io::Error::other("another program has changed the rules"));
        }
        if !wanted.is_empty() && present.as_ref().is_none_or(|present| present.is_empty()) {
            Settings::for_services().apply(&self.namespace).await?;
        }
        let routes = match &present {
            Some(present) => present.keys().copied().collect(),
            None => self.read_routes(PROTOCOL).await?,
        };
        self.change_routes(&routes, &wanted.keys().copied().collect()).await?;
        self.unsettled.extend(wanted.iter().filter_map(|(address, now)| {
            let has_only_gained =
                present.as_ref().and_then(|it| it.get(address)).is_some_and(|it| {
                    !it.targets.is_empty()
                        && it.has_primary == now.has_primary
                        && it.targets.is_subset(&now.targets)
                        && it.alive.is_subset(&now.alive)
                });
            let is_same = present.as_ref().is_some_and(|it| it.get(address) == Some(now));
            (!has_only_gained && !is_same).then_some(*address)
        }));
        self.present = Some((wanted, after));
        Ok(())
    }

    /// Lets the flows choose anew that lead to a former target: those of datagrams, and the TCP
    /// connections that wait for the first answer of a dead copy. Resets those to a former primary.
    pub(crate) async fn release_flows(&mut self) -> io::Result<()> {
        let unsettled = std::mem::take(&mut self.unsettled);
        let Some((services, _)) = self.present.clone().filter(|_| !unsettled.is_empty()) else {
            return Ok(());
        };
        let with_roles = services.iter().filter(|(address, copies)| {
            unsettled.contains(address) && (copies.has_primary || !copies.replicas.is_empty())
        });
        let with_roles = with_roles.map(|(address, copies)| (*address, copies.clone())).collect();
        let reset = self.reset_connections(with_roles).await;
        if reset.is_err() {
            self.unsettled.clone_from(&unsettled); // the next call tries again
        }
        let is_stale = move |flow: &Flow| {
            let copies = services.get(&flow.destination);
            copies.filter(|_| unsettled.contains(&flow.destination)).is_some_and(|copies| {
                let is_waiting = !flow.is_answered && !copies.alive.contains(&flow.receiver);
                !copies.targets.contains(&flow.receiver) && (flow.protocol != TCP || is_waiting)
            })
        };
        self.with_netfilter(|kernel| forget_flows(kernel, is_stale)).await.and(reset)
    }

    async fn reset_connections(&self, services: Services) -> io::Result<()> {
        if services.is_empty() {
            return Ok(());
        }
        let prompter = self.namespace.run(Prompter::open).await;
        self.with_netfilter(move |kernel| {
            let open = cut(kernel, |flow| {
                services.get(&flow.destination).is_some_and(|copies| copies.resets(flow.receiver))
            })?;
            // The former primary would keep its ends, and the locks of their transactions.
            let servers = open.iter().map(|tracked| tracked.server);
            prompter?.prompt(open.iter().map(|tracked| tracked.client).chain(servers));
            Ok(())
        })
        .await
    }

    /// Makes the next call of [`Self::keep`] write everything anew if another program has changed it.
    pub(crate) async fn compare(&mut self) -> io::Result<()> {
        let Some((services, last)) = self.present.take() else { return Ok(()) };
        let is_same = self.with_netfilter(generation).await? == last
            && self.read_routes(PROTOCOL).await?.iter().eq(services.keys());
        self.present = is_same.then_some((services, last));
        if !is_same {
            self.redirects = None;
        }
        Ok(())
    }

    /// Changes another table of the namespace, so that this doesn't count as the change of another program.
    pub(super) async fn commit_other_table(&mut self, changes: Edit) -> io::Result<()> {
        let (before, after) = self.commit(changes).await?;
        if let Some((_, last)) = self.present.as_mut().filter(|(_, last)| *last == before) {
            *last = after;
        }
        Ok(())
    }

    /// Returns the kernel's count of transactions before and after this one.
    async fn commit(&self, changes: Edit) -> io::Result<(u32, u32)> {
        self.with_netfilter(|kernel| {
            let before = generation(kernel)?;
            changes.commit(kernel)?;
            Ok((before, generation(kernel)?))
        })
        .await
    }

    async fn with_netfilter<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Connection) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let netfilter = Arc::clone(&self.netfilter);
        spawn_blocking(move || work(&mut netfilter.lock())).await?
    }

    /// The addresses of the routes with this mark.
    pub(super) async fn read_routes(
        &mut self,
        protocol: RouteProtocol,
    ) -> io::Result<BTreeSet<IpAddr>> {
        let mut found = BTreeSet::new();
        let ipv6 = has_ipv6().then_some(AddressFamily::Inet6);
        for family in [AddressFamily::Inet].into_iter().chain(ipv6) {
            let mut request = RouteMessage::default();
            request.header.address_family = family;
            let routes = self.routes.dump(RouteNetlinkMessage::GetRoute(request)).await?;
            found.extend(routes.iter().filter_map(|route| match route {
                RouteNetlinkMessage::NewRoute(it) if it.header.protocol == protocol => {
                    destination(it).map(|block| block.addr())
                }
                _ => None,
            }));
        }
        Ok(found)
    }

    async fn change_routes(
        &mut self,
        present: &BTreeSet<IpAddr>,
        wanted: &BTreeSet<IpAddr>,
    ) -> io::Result<()> {
        let missing = wanted.difference(present).copied().map(local_route);
        self.routes
            .change(Change::Put, missing.map(RouteNetlinkMessage::NewRoute).collect())
            .await?;
        let old = present.difference(wanted).copied().map(local_route);
        self.routes.change(Change::Remove, old.map(RouteNetlinkMessage::DelRoute).collect()).await
    }
}

pub(super) fn local_route(address: IpAddr) -> RouteMessage {
    let mut message = route_to(address.into());
    let header = &mut message.header;
    (header.table, header.protocol) = (LOCAL_TABLE, PROTOCOL);
    (header.kind, header.scope) = (RouteType::Local, RouteScope::Host);
    message.attributes.push(RouteAttribute::Oif(LOOPBACK));
    message
}

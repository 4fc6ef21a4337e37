//! Makes the kernel equal to what is wanted.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::ops::AddAssign;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use base::netns::{Namespace, Visitor};
use base::reach::Reach;
use rtnetlink::packet_route::RouteNetlinkMessage;
use rtnetlink::packet_route::address::{AddressAttribute, AddressMessage};
use tokio::sync::Mutex;

use super::filter::Filter;
use super::links::{self, TUNNEL, port_name};
use super::namespaces::{Namespaces, OWN_NAMESPACE};
use super::netlink::Netlink;
use super::repair::{Repair, Repaired};
use super::wanted::{Endpoint, HostChange, Network};

/// How much VXLAN adds to each packet: its own header, and those of Ethernet, IPv4 and UDP.
pub const VXLAN_BYTES: u32 = 50;
/// The longest packet between two providers. AWS has longer ones inside.
const INTERNET_MTU: u32 = 1500;
/// How much longer the header of IPv6 is than that of IPv4.
const IPV6_EXTRA_BYTES: u32 = 20;

/// The networks in the kernel of this host. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Kernel(pub(super) Arc<Shared>);

#[derive(Debug)]
pub(super) struct Shared {
    /// How other hosts reach this one.
    pub(super) address: Ipv4Addr,
    pub(super) reach: Reach,
    pub(super) filter: Filter,
    pub(super) host: Namespace,
    pub(super) namespaces: Namespaces,
    /// The last known state of each network in the kernel, by number. This is locked during
    /// all changes. A change takes its network out first, so that one that fails leaves nothing stale.
    pub(super) repaired: Mutex<BTreeMap<u32, Repaired>>,
}

/// How many interfaces, settings, routes and other entries differed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Changes {
    /// They were missing or wrong.
    pub added: usize,
    /// They were not wanted.
    pub removed: usize,
}

impl AddAssign for Changes {
    fn add_assign(&mut self, other: Self) {
        self.added += other.added;
        self.removed += other.removed;
    }
}

impl Kernel {
    /// Must be called on a thread in the host's network namespace.
    ///
    /// `address` is how other hosts reach this one. In `folder` the network namespaces are mounted, so
    /// that they outlive this program.
    ///
    /// # Errors
    ///
    /// If `folder` can't be created.
    pub fn new(address: Ipv4Addr, folder: PathBuf, visitor: Visitor) -> io::Result<Self> {
        Self::at(address, Reach::at(address.into()), folder, visitor)
    }

    /// Like [`Self::new`], for a host whose `address` may be a tunnel address.
    pub(crate) fn at(
        address: Ipv4Addr,
        reach: Reach,
        folder: PathBuf,
        visitor: Visitor,
    ) -> io::Result<Self> {
        let host = Namespace::open(Path::new(OWN_NAMESPACE), visitor.clone())?;
        let namespaces = Namespaces::new(folder, host.clone(), visitor)?;
        let (filter, repaired) = (Filter::default(), Mutex::default());
        Ok(Self(Arc::new(Shared { address, reach, filter, host, namespaces, repaired })))
    }

    /// Makes the kernel equal to `wanted`, and removes the networks that are not in it. It reads what is
    /// there and changes only the difference, so a second call changes nothing.
    ///
    /// `wanted` must have the containers of all earlier calls of [`Self::connect`], or they lose their
    /// connection. A container that has none doesn't get one: only its engine can move an interface
    /// into it.
    ///
    /// # Errors
    ///
    /// The first one. All other networks are still put right.
    pub async fn reconcile(&self, wanted: &[Network]) -> io::Result<Changes> {
        self.0.repaired.lock().await.clear();
        self.update(wanted).await
    }

    /// Like [`Self::reconcile`], but assumes that nothing else has changed the kernel since the last call
    /// of either. It does not read a network in which only other hosts have changed: that costs every
    /// host several milliseconds for each change in the cluster.
    ///
    /// # Errors
    ///
    /// As with [`Self::reconcile`].
    pub async fn update(&self, wanted: &[Network]) -> io::Result<Changes> {
        let mut repaired = self.0.repaired.lock().await;
        let numbers: BTreeSet<u32> = wanted.iter().map(|network| network.number).collect();
        repaired.retain(|number, _| numbers.contains(number));
        let mut outcomes = Vec::new();
        for number in self.0.namespaces.list()? {
            if !numbers.contains(&number) {
                outcomes.push((number, self.0.remove(number).await));
            }
        }
        for network in wanted {
            let outcome = self.0.update(network, repaired.remove(&network.number)).await;
            let outcome = outcome.map(|(changes, now)| {
                repaired.insert(network.number, now);
                changes
            });
            outcomes.push((network.number, outcome));
        }
        let mut changes = Changes::default();
        for (number, outcome) in outcomes {
            changes += outcome.map_err(|error| in_network(number, &error))?;
        }
        Ok(changes)
    }

    /// Applies changes of other hosts, at a cost that does not depend on the number of hosts. Returns
    /// false if that is not enough, as for a block that two hosts announce: [`Self::update`] must follow.
    pub(crate) async fn change_hosts(&self, changes: &[HostChange]) -> bool {
        let mut repaired = self.0.repaired.lock().await;
        for change in changes {
            let Some(last) = repaired.remove(&change.network) else { return false };
            let Some(now) = last.change_host(change).await else { return false };
            repaired.insert(change.network, now);
        }
        true
    }

    /// Creates what one container needs, also the network if this is its first container. Returns the
    /// name of the interface in the host's namespace that the container engine moves into the container
    /// and gives its address. An earlier connection of the same endpoint is replaced.
    ///
    /// # Errors
    ///
    /// That of the kernel. The next call repairs what is incomplete.
    pub async fn connect(&self, network: &Network, endpoint: &Endpoint) -> io::Result<String> {
        let mut repaired = self.0.repaired.lock().await;
        repaired.remove(&network.number);
        let outcome = self.0.put_right(network, Some(endpoint)).await;
        outcome.map_err(|error| in_network(network.number, &error))?;
        Ok(port_name(&endpoint.id))
    }

    /// Removes a container's connection. Succeeds if it is gone already. The network stays until
    /// [`Self::reconcile`] removes it.
    ///
    /// # Errors
    ///
    /// That of the kernel.
    pub async fn disconnect(&self, number: u32, endpoint: &str) -> io::Result<()> {
        let mut repaired = self.0.repaired.lock().await;
        repaired.remove(&number);
        let Some(namespace) = self.0.namespaces.open(number)? else { return Ok(()) };
        let mut netlink = Netlink::open(&namespace).await?;
        let port = links::find(&mut netlink, &port_name(endpoint)).await?;
        links::remove(&mut netlink, port.iter()).await
    }

    /// Creates a network in which this host itself has the address that other hosts reach it under. It
    /// is independent of all others, and ends with the returned namespace and all sockets in it.
    ///
    /// # Errors
    ///
    /// That of the kernel.
    pub async fn temporary(&self, network: &Network) -> io::Result<Namespace> {
        let namespace = self.0.namespaces.temporary().await?;
        self.0.put_right_in(namespace.clone(), network, None).await?;
        let mut netlink = Netlink::open(&namespace).await?;
        let tunnel = links::find(&mut netlink, TUNNEL).await?.ok_or(io::ErrorKind::NotFound)?;
        links::add_address(&mut netlink, tunnel.index, self.0.address.into()).await?;
        Ok(namespace)
    }

    /// Changes the hosts or the MTU of a network of [`Self::temporary`].
    pub(crate) async fn update_temporary(
        &self,
        namespace: &Namespace,
        network: &Network,
    ) -> io::Result<()> {
        self.0.put_right_in(namespace.clone(), network, None).await.map(drop)
    }

    /// The longest packet that a container may send to another host without encryption.
    ///
    /// # Errors
    ///
    /// If no interface has the address of this host.
    pub async fn mtu(&self) -> io::Result<u32> {
        let mut netlink = Netlink::open(&self.0.host).await?;
        let request = RouteNetlinkMessage::GetAddress(AddressMessage::default());
        let reach = &self.0.reach;
        let own = match reach.local {
            IpAddr::V4(_) => AddressAttribute::Local(reach.local),
            IpAddr::V6(_) => AddressAttribute::Address(reach.local),
        };
        let index = netlink.dump(request).await?.into_iter().find_map(|object| match object {
            RouteNetlinkMessage::NewAddress(found) if found.attributes.contains(&own) => {
                Some(found.header.index)
            }
            _ => None,
        });
        let links = links::dump(&mut netlink).await?;
        let link = links.iter().find(|link| Some(link.index) == index);
        let missing = || {
            let why = format!("no interface has the advertised address {}", reach.local);
            io::Error::new(io::ErrorKind::AddrNotAvailable, why)
        };
        let mut mtu = link.ok_or_else(missing)?.mtu;
        if reach.tunnel.is_some() {
            mtu = mtu.min(INTERNET_MTU);
        }
        let prefers_ipv6 =
            reach.local.is_ipv6() || reach.public.first().is_some_and(IpAddr::is_ipv6);
        Ok(mtu.saturating_sub(VXLAN_BYTES + if prefers_ipv6 { IPV6_EXTRA_BYTES } else { 0 }))
    }
}

impl Shared {
    /// Makes one network equal to `wanted`. `last` is what the kernel has, if that is known.
    async fn update(
        &self,
        wanted: &Network,
        last: Option<Repaired>,
    ) -> io::Result<(Changes, Repaired)> {
        match last.filter(|last| last.underlay == self.underlay(wanted.number)) {
            Some(last) if last.is(wanted) => return Ok((Changes::default(), last)),
            Some(last) if last.differs_only_in_hosts(wanted) => {
                match last.change_hosts(wanted).await {
                    Ok(done) => return Ok(done),
                    Err(error) => tracing::debug!(%error, "a network differs from its last repair"),
                }
            }
            other => drop(other),
        }
        self.put_right(wanted, None).await
    }

    async fn put_right(
        &self,
        network: &Network,
        connecting: Option<&Endpoint>,
    ) -> io::Result<(Changes, Repaired)> {
        let mut created = Changes::default();
        let namespace = if let Some(namespace) = self.namespaces.open(network.number)? {
            namespace
        } else {
            created.added = 1;
            self.namespaces.create(network.number).await?
        };
        let (mut changes, repaired) = self.put_right_in(namespace, network, connecting).await?;
        changes += created;
        Ok((changes, repaired))
    }

    async fn put_right_in(
        &self,
        namespace: Namespace,
        network: &Network,
        connecting: Option<&Endpoint>,
    ) -> io::Result<(Changes, Repaired)> {
        // The filter comes before the tunnel. Networks work without it, and its own task logs the error.
        drop(self.keep_filter().await);
        let netlink = Netlink::open(&namespace).await?;
        let underlay = self.underlay(network.number);
        let (host, changes) = (&self.host, Changes::default());
        let repair = Repair { network, connecting, underlay, host, namespace, netlink, changes };
        repair.run().await
    }

    async fn remove(&self, number: u32) -> io::Result<Changes> {
        if let Some(namespace) = self.namespaces.open(number)? {
            // The kernel removes a namespace some time later. Until then, a new network couldn't have the
            // same number.
            let mut netlink = Netlink::open(&namespace).await?;
            let links = links::dump(&mut netlink).await?;
            let own = links.iter().filter(|link| link.is_port() || link.name == TUNNEL);
            links::remove(&mut netlink, own).await?;
        }
        self.namespaces.remove(number)?;
        Ok(Changes { added: 0, removed: 1 })
    }
}

fn in_network(number: u32, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("network {number}: {error}"))
}

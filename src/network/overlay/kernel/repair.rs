//! Makes one network equal to what is wanted.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use base::netns::Namespace;
use ipnet::Ipv6Net;

use super::entries::{Entries, has_ipv6};
use super::links::{self, Link, TUNNEL, Tunnel, port_name};
use super::netlink::Netlink;
use super::networks::Changes;
use super::settings::Settings;
use super::underlay::Underlay;
use super::wanted::{Endpoint, Host, HostChange, Network};

/// The work on one network.
pub(super) struct Repair<'a> {
    pub(super) network: &'a Network,
    /// A container that gets a connection. Then nothing else is removed.
    pub(super) connecting: Option<&'a Endpoint>,
    pub(super) underlay: Underlay,
    /// The host's namespace.
    pub(super) host: &'a Namespace,
    /// The network's namespace.
    pub(super) namespace: Namespace,
    /// A connection in the network's namespace.
    pub(super) netlink: Netlink,
    pub(super) changes: Changes,
}

/// A network as a repair has left it in the kernel.
#[derive(Debug)]
pub(super) struct Repaired {
    pub(super) network: Network,
    pub(super) links: Vec<Link>,
    pub(super) underlay: Underlay,
    entries: Entries,
    /// Whether `entries` has changes of hosts that `network` lacks.
    is_amended: bool,
    /// It stays open for changes of other hosts, because opening it costs more than such a change. It
    /// keeps the namespace alive, so this value must be dropped before the network is removed.
    pub(super) netlink: Netlink,
}

impl Repair<'_> {
    pub(super) async fn run(mut self) -> io::Result<(Changes, Repaired)> {
        let links = self.repair_links().await?;

        let mut settings = Settings::new(ipv6(self.network).is_some());
        settings.add_tunnel(TUNNEL);
        links.iter().filter(|link| link.is_port()).for_each(|port| settings.add_port(&port.name));
        self.changes.added += settings.apply(&self.namespace).await?;

        let mut network = self.network.clone();
        network.endpoints.extend(self.connecting.cloned());
        let entries = wanted_entries(&network, &self.underlay, &links)?;
        let present = Entries::dump(&mut self.netlink, entries.tunnel()).await?;
        let is_complete = self.connecting.is_none();
        self.changes += entries.apply(&mut self.netlink, &present, is_complete).await?;
        let Self { netlink, underlay, changes, .. } = self;
        Ok((changes, Repaired { network, links, underlay, entries, is_amended: false, netlink }))
    }

    /// Returns the interfaces as they are afterwards.
    async fn repair_links(&mut self) -> io::Result<Vec<Link>> {
        let Underlay { address, source, .. } = self.underlay;
        let tunnel = Tunnel { network: self.network, address, source };
        let mut links = links::dump(&mut self.netlink).await?;

        let ports: BTreeSet<_> = match self.connecting {
            // The engine needs a new interface in the host's namespace.
            Some(endpoint) => [port_name(&endpoint.id)].into(),
            None => self.network.endpoints.iter().map(|endpoint| port_name(&endpoint.id)).collect(),
        };
        let is_wrong = |link: &&Link| {
            let is_wrong_port =
                link.is_port() && ports.contains(&link.name) == self.connecting.is_some();
            is_wrong_port || link.name == TUNNEL && !tunnel.is(link)
        };
        let wrong: Vec<_> = links.iter().filter(is_wrong).collect();
        links::remove(&mut self.netlink, wrong.iter().copied()).await?;
        self.changes.removed += wrong.len();
        let mut is_changed = !wrong.is_empty();

        if !links.iter().any(|link| link.name == TUNNEL && tunnel.is(link)) {
            let mut host = Netlink::open(self.host).await?;
            tunnel.create(&mut host, &self.namespace).await?;
            self.changes.added += 1;
            is_changed = true;
        }
        if let Some(endpoint) = self.connecting {
            let mtu = self.network.mtu;
            links::create_port(&mut self.netlink, self.host, endpoint, mtu).await?;
            self.changes.added += 1;
            is_changed = true;
        }
        if is_changed {
            links = links::dump(&mut self.netlink).await?;
        }
        self.changes.added += tunnel.update(&mut self.netlink, &links).await?;
        self.changes.added += links::switch_on(&mut self.netlink, &links).await?;
        Ok(links)
    }
}

impl Repaired {
    /// Whether the kernel has `wanted` already.
    pub(super) fn is(&self, wanted: &Network) -> bool {
        !self.is_amended && self.network == *wanted
    }

    /// Whether [`Self::change_hosts`] can turn this network into `wanted`.
    pub(super) fn differs_only_in_hosts(&self, wanted: &Network) -> bool {
        let Network { number, subnet, ipv6, mtu, endpoints, hosts: _ } = &self.network;
        (number, subnet, ipv6, mtu, endpoints)
            == (&wanted.number, &wanted.subnet, &wanted.ipv6, &wanted.mtu, &wanted.endpoints)
    }

    /// Changes the entries for other hosts without reading the kernel.
    pub(super) async fn change_hosts(mut self, wanted: &Network) -> io::Result<(Changes, Self)> {
        let entries = wanted_entries(wanted, &self.underlay, &self.links)?;
        let changes = entries.apply(&mut self.netlink, &self.entries, true).await?;
        Ok((changes, Self { network: wanted.clone(), entries, is_amended: false, ..self }))
    }

    /// Changes the entries for one host, without looking at the others. `None` if that is not enough.
    pub(super) async fn change_host(mut self, change: &HostChange) -> Option<Self> {
        let entries_for = |host: &Option<Host>| {
            let mut entries = Entries::new(self.entries.tunnel());
            add_hosts(&mut entries, &self.network, host.as_slice(), &self.underlay);
            entries
        };
        let (old, new) = (entries_for(&change.before), entries_for(&change.after));
        if !self.entries.replace_host(&old, &new) {
            return None;
        }
        new.apply(&mut self.netlink, &old, true).await.ok()?;
        Some(Self { is_amended: true, ..self })
    }
}

/// The prefix of the network's IPv6 addresses, if this host can have any.
fn ipv6(network: &Network) -> Option<Ipv6Net> {
    network.ipv6.filter(|_| has_ipv6())
}

/// All entries that a network should have with these interfaces.
fn wanted_entries(network: &Network, underlay: &Underlay, links: &[Link]) -> io::Result<Entries> {
    let indexes: BTreeMap<_, _> =
        links.iter().map(|link| (link.name.as_str(), link.index)).collect();
    let mut entries = Entries::new(*indexes.get(TUNNEL).ok_or(io::ErrorKind::NotFound)?);
    let prefix = ipv6(network);
    add_hosts(&mut entries, network, &network.hosts, underlay);
    // Containers of this host come last: if other hosts still announce their addresses, that is older.
    for endpoint in &network.endpoints {
        if let Some(port) = indexes.get(port_name(&endpoint.id).as_str()) {
            entries.add_endpoint(*port, endpoint, prefix);
        }
    }
    Ok(entries)
}

fn add_hosts(entries: &mut Entries, network: &Network, hosts: &[Host], underlay: &Underlay) {
    let prefix = ipv6(network);
    for host in hosts.iter().filter(|host| host.address != underlay.address) {
        if network.can_have(host) {
            entries.add_host(host, underlay.destination(host.address), network.subnet, prefix);
        } else {
            tracing::warn!(network = network.number, ?host, "ignored an invalid host");
        }
    }
}

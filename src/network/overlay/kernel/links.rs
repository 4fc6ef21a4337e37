//! The network interfaces of a network: one to all other hosts, and one to each container here.

use std::io;
use std::net::Ipv4Addr;
use std::os::fd::{AsFd as _, AsRawFd as _};

use base::netns::Namespace;
use ipnet::Ipv4Net;
use rtnetlink::packet_route::RouteNetlinkMessage;
use rtnetlink::packet_route::link::{
    InfoData, InfoKind, InfoVeth, InfoVxlan, LinkAttribute, LinkFlags, LinkInfo, LinkMessage,
};
use rtnetlink::{AddressMessageBuilder, LinkMessageBuilder, LinkUnspec, LinkVeth, LinkVxlan};
use sha2::{Digest as _, Sha256};

use super::netlink::{Change, Netlink};
use super::wanted::{Endpoint, Network};

/// The interface to other hosts.
pub(super) const TUNNEL: &str = "vxlan";
/// The kernel accepts routes to other hosts only if the namespace has a table of local addresses,
/// which it creates for this interface.
pub(super) const LOOPBACK: &str = "lo";
/// What the names of interfaces to containers begin with.
const PORT_PREFIX: &str = "pl-";
/// The port of VXLAN, as IANA has assigned it.
pub const VXLAN_PORT: u16 = 4789;

/// An interface in the namespace of a network.
#[derive(Debug)]
pub(super) struct Link {
    pub(super) index: u32,
    pub(super) name: String,
    pub(super) is_up: bool,
    pub(super) is_bridge: bool,
    pub(super) mtu: u32,
    /// The index of the other end of a pair, in the namespace of that end.
    pub(super) peer: u32,
    mac: Vec<u8>,
    vxlan: Vec<InfoVxlan>,
}

impl Link {
    pub(super) fn is_port(&self) -> bool {
        self.name.starts_with(PORT_PREFIX)
    }
}

/// The name of both ends of a container's connection. Names have at most 15 characters, so this one
/// has a part of the hash of the endpoint's id. Ids themselves can begin alike.
pub(super) fn port_name(endpoint: &str) -> String {
    let hash = Sha256::digest(endpoint);
    format!("{PORT_PREFIX}{}", hex::encode(&hash[..6]))
}

/// The hardware address of a host in all networks. Other hosts derive it from the host's address.
pub(super) fn host_mac(address: Ipv4Addr) -> [u8; 6] {
    let [a, b, c, d] = address.octets();
    [0x0e, 0, a, b, c, d]
}

pub(super) async fn dump(netlink: &mut Netlink) -> io::Result<Vec<Link>> {
    let links = netlink.dump(RouteNetlinkMessage::GetLink(LinkMessage::default())).await?;
    Ok(links.into_iter().filter_map(read).collect())
}

pub(super) async fn find(netlink: &mut Netlink, name: &str) -> io::Result<Option<Link>> {
    Ok(dump(netlink).await?.into_iter().find(|link| link.name == name))
}

/// Like [`find`], at a cost that doesn't depend on the number of interfaces. The name must be a valid one.
pub(super) async fn get(netlink: &mut Netlink, name: &str) -> io::Result<Option<Link>> {
    let request = RouteNetlinkMessage::GetLink(LinkUnspec::new_with_name(name).build());
    Ok(netlink.get(request).await?.and_then(read))
}

fn read(message: RouteNetlinkMessage) -> Option<Link> {
    let RouteNetlinkMessage::NewLink(message) = message else { return None };
    let mut link = Link {
        index: message.header.index,
        name: String::new(),
        is_up: message.header.flags.contains(LinkFlags::Up),
        is_bridge: false,
        mtu: 0,
        peer: 0,
        mac: Vec::new(),
        vxlan: Vec::new(),
    };
    for attribute in message.attributes {
        match attribute {
            LinkAttribute::IfName(name) => link.name = name,
            LinkAttribute::Mtu(mtu) => link.mtu = mtu,
            LinkAttribute::Link(peer) => link.peer = peer,
            LinkAttribute::Address(mac) => link.mac = mac,
            LinkAttribute::LinkInfo(infos) => {
                for info in infos {
                    match info {
                        LinkInfo::Data(InfoData::Vxlan(vxlan)) => link.vxlan = vxlan,
                        LinkInfo::Kind(kind) => link.is_bridge = kind == InfoKind::Bridge,
                        _ => {}
                    }
                }
            }
            _ => {}
        }
    }
    Some(link)
}

pub(super) async fn remove(
    netlink: &mut Netlink,
    links: impl Iterator<Item = &Link>,
) -> io::Result<()> {
    let message = |link: &Link| LinkUnspec::new_with_ifindex(link.index).build();
    let messages = links.map(message).map(RouteNetlinkMessage::DelLink).collect();
    netlink.change(Change::Remove, messages).await
}

/// The interface to other hosts, as it should be.
pub(super) struct Tunnel<'a> {
    pub(super) network: &'a Network,
    /// The address of this host.
    pub(super) address: Ipv4Addr,
    /// The source of its packets, unless their route chooses it.
    pub(super) source: Option<Ipv4Addr>,
}

impl Tunnel<'_> {
    /// What can't be changed later.
    fn identity(&self) -> Vec<InfoVxlan> {
        let always = [
            InfoVxlan::Id(self.network.number),
            InfoVxlan::Port(VXLAN_PORT),
            InfoVxlan::Learning(false),
        ];
        always.into_iter().chain(self.source.map(InfoVxlan::Local)).collect()
    }

    /// Whether `link` can become this interface with [`Self::update`].
    pub(super) fn is(&self, link: &Link) -> bool {
        let has_source = link.vxlan.iter().any(|info| matches!(info, InfoVxlan::Local(_)));
        has_source == self.source.is_some()
            && self.identity().iter().all(|info| link.vxlan.contains(info))
    }

    /// Creates the interface inside `namespace`. `host` is a connection in the host's namespace, which
    /// the packets between hosts go through.
    pub(super) async fn create(&self, host: &mut Netlink, namespace: &Namespace) -> io::Result<()> {
        let message = LinkMessageBuilder::<LinkVxlan>::new(TUNNEL)
            .set_info_data(InfoData::Vxlan(self.identity()))
            .address(host_mac(self.address).into())
            .mtu(self.network.mtu)
            .up()
            .setns_by_fd(namespace.as_fd().as_raw_fd());
        let message = RouteNetlinkMessage::NewLink(message.build());
        host.change(Change::Create, vec![message]).await.map_err(|error| match error.kind() {
            io::ErrorKind::AlreadyExists => {
                io::Error::new(error.kind(), "another VXLAN interface of this host has this number")
            }
            _ => error,
        })
    }

    /// Corrects what can be changed. Returns how many interfaces were wrong.
    pub(super) async fn update(&self, netlink: &mut Netlink, links: &[Link]) -> io::Result<usize> {
        let (mac, mtu) = (host_mac(self.address), self.network.mtu);
        let is_wrong = |link: &&Link| {
            link.name == TUNNEL && !(link.is_up && link.mtu == mtu && link.mac == mac)
        };
        let update = |link: &Link| {
            let update = LinkUnspec::new_with_ifindex(link.index).mtu(mtu).up();
            // With a new address, the interface loses its neighbours, also if it is the same address.
            let update = if link.mac == mac { update } else { update.address(mac.into()) };
            update.build()
        };
        let wrong = links.iter().filter(is_wrong).map(update);
        set(netlink, wrong.collect()).await
    }
}

/// Creates the connection of a container: one end in the network's namespace, which `netlink` is
/// connected to, and the container's end in the namespace `host`.
pub(super) async fn create_port(
    netlink: &mut Netlink,
    host: &Namespace,
    endpoint: &Endpoint,
    mtu: u32,
) -> io::Result<()> {
    let name = port_name(&endpoint.id);
    let container_end = LinkUnspec::new_with_name(&name)
        .mtu(mtu)
        .address(endpoint.mac.into())
        .setns_by_fd(host.as_fd().as_raw_fd());
    let message = LinkVeth::new(&name, &name)
        .set_info_data(InfoData::Veth(vec![InfoVeth::Peer(container_end.build())]))
        .mtu(mtu)
        .up();
    netlink.change(Change::Create, vec![RouteNetlinkMessage::NewLink(message.build())]).await
}

/// Switches on interfaces that are off. Returns how many there were.
pub(super) async fn switch_on(netlink: &mut Netlink, links: &[Link]) -> io::Result<usize> {
    let is_needed = |link: &&Link| link.is_port() || link.name == LOOPBACK;
    let are_off = links.iter().filter(is_needed).filter(|link| !link.is_up);
    let messages = are_off.map(|link| LinkUnspec::new_with_ifindex(link.index).up().build());
    set(netlink, messages.collect()).await
}

/// Gives an interface an address.
pub(super) async fn add_address(
    netlink: &mut Netlink,
    index: u32,
    address: Ipv4Net,
) -> io::Result<()> {
    let message = AddressMessageBuilder::<Ipv4Addr>::new()
        .ifindex(index)
        .address(address.addr(), address.prefix_len());
    netlink.change(Change::Put, vec![RouteNetlinkMessage::NewAddress(message.build())]).await
}

pub(super) async fn set(netlink: &mut Netlink, messages: Vec<LinkMessage>) -> io::Result<usize> {
    let count = messages.len();
    let messages = messages.into_iter().map(RouteNetlinkMessage::SetLink).collect();
    netlink.change(Change::Update, messages).await.map(|()| count)
}

//! What the kernel of this host should have.

use std::net::{Ipv4Addr, Ipv6Addr};

use ipnet::{Ipv4Net, Ipv6Net};

/// A network that containers of this host are connected to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Network {
    /// The number that separates this network's packets from those of others between hosts (the
    /// VNI of VXLAN).
    pub number: u32,
    /// The addresses of all its containers.
    pub subnet: Ipv4Net,
    /// The prefix of their IPv6 addresses, if they have any.
    pub ipv6: Option<Ipv6Net>,
    /// The longest packet that a container may send.
    pub mtu: u32,
    /// The containers of this host.
    pub endpoints: Vec<Endpoint>,
    /// The other hosts with containers in this network.
    pub hosts: Vec<Host>,
}

impl Network {
    /// A network without containers, in which each host has its own address.
    pub(crate) fn of_hosts(number: u32, mtu: u32, hosts: impl Iterator<Item = Ipv4Addr>) -> Self {
        let hosts = hosts.map(|address| Host { address, blocks: vec![address.into()] }).collect();
        let all_addresses = Ipv4Net::default();
        Self { number, subnet: all_addresses, ipv6: None, mtu, endpoints: Vec::new(), hosts }
    }

    /// Whether the kernel accepts `host`. Otherwise one host with invalid data would prevent others from
    /// connecting containers.
    pub(super) fn can_have(&self, host: &Host) -> bool {
        let address = host.address;
        let is_special = address.is_unspecified()
            || address.is_loopback()
            || address.is_multicast()
            || address.is_broadcast();
        // A single address outside of the subnet is the end of an IPv6 address.
        let is_valid = |block: &Ipv4Net| {
            self.subnet.contains(block) || self.ipv6.is_some() && block.prefix_len() == 32
        };
        !is_special && host.blocks.iter().all(is_valid)
    }
}

/// The connection of a container of this host to a network.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    /// The id that the container engine has given it.
    pub id: String,
    /// The container's address in the network.
    pub address: Ipv4Addr,
    /// The container's IPv6 address there, if it has one.
    pub ipv6: Option<Ipv6Addr>,
    /// The hardware address of the container's interface.
    pub mac: [u8; 6],
}

/// A change of the blocks that another host has in one network.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct HostChange {
    pub(crate) network: u32,
    /// `None` if the host had no containers in the network.
    pub(crate) before: Option<Host>,
    /// `None` if it has none any more.
    pub(crate) after: Option<Host>,
}

/// Another host, and which containers it has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Host {
    /// The address under which other hosts reach it.
    pub address: Ipv4Addr,
    /// The parts of the network's subnet whose containers are on this host.
    pub blocks: Vec<Ipv4Net>,
}

//! What the store keeps about the networks, as JSON. Unknown fields are ignored, so that hosts of
//! two versions can run side by side.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use ipnet::{Ipv4Net, Ipv6Net};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::model::RESERVED_PREFIX;

/// A network.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NetworkRecord {
    /// Its name, which is unique in the cluster. Empty until the container engine of the host that
    /// created the network has reported it.
    pub name: String,
    /// The number that separates its packets from those of other networks.
    pub number: u32,
    /// The addresses of its containers.
    pub subnet: Ipv4Net,
    /// The prefix of their IPv6 addresses, if they have any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ipv6: Option<Ipv6Net>,
    /// The host that created it.
    #[serde(default)]
    pub host: String,
    /// Its options, and what a later version has added. Each change writes all networks anew.
    #[serde(flatten)]
    pub later: Map<String, Value>,
}

/// A host that takes part in networks. The record disappears with the host's lease.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostRecord {
    /// How other hosts reach it.
    pub address: Ipv4Addr,
    /// The longest packet that its containers can send to other hosts.
    pub mtu: u32,
    /// The parts of each network whose containers are on this host.
    pub blocks: Vec<BlockRecord>,
    /// The names with a dot of its containers, in lower case. With this list, nobody has to ask the
    /// store about names of the internet.
    #[serde(default)]
    pub dotted_names: BTreeSet<String>,
}

/// A part of a network's subnet.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct BlockRecord {
    /// The network.
    pub network: u32,
    /// The addresses.
    pub subnet: Ipv4Net,
}

/// The key with the list of all networks. There is only one, so that names, numbers and subnets
/// stay unique with one condition.
pub(super) fn networks_key() -> String {
    format!("{RESERVED_PREFIX}networks")
}

/// The prefix of the keys of all hosts.
pub(super) fn hosts_prefix() -> String {
    format!("{RESERVED_PREFIX}host/")
}

pub(super) fn host_key(host: &str) -> String {
    format!("{}{host}", hosts_prefix())
}

/// The prefix of the keys that say which host owns which block of a network.
pub(super) fn blocks_prefix(network: u32) -> String {
    format!("{RESERVED_PREFIX}block/{network}/")
}

pub(super) fn block_key(network: u32, block: Ipv4Net) -> String {
    format!("{}{block}", blocks_prefix(network))
}

/// The prefix of the keys with which other hosts ask this one for addresses.
pub(super) fn requests_prefix(host: &str) -> String {
    format!("{RESERVED_PREFIX}request/{host}/")
}

/// The prefix of the keys that say what else each host has.
pub(super) fn surroundings_prefix() -> String {
    format!("{RESERVED_PREFIX}surroundings/")
}

/// The key that a host changes together with its other records, to notice that the store was
/// restored from a backup. No other host follows it.
pub(super) fn revision_key(host: &str) -> String {
    format!("{RESERVED_PREFIX}revision/{host}")
}

/// The prefix of all names of containers.
pub(super) fn names_prefix() -> String {
    format!("{RESERVED_PREFIX}name/")
}

/// The prefix of the addresses that a name has in a network.
pub(super) fn name_prefix(network: u32, name: &str) -> String {
    format!("{}{network}/{}/", names_prefix(), name.to_ascii_lowercase())
}

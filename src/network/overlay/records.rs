//! What the store keeps about the networks: the kinds of records, and their collections. The names of the
//! collections and of the fields are the stored format.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use base::model::Member;
use client::{Collection, Raw};
use ipnet::{Ipv4Net, Ipv6Net};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::directory::Directory;

/// The tag with the format of networks that a member knows. Those with the first format have none.
pub const NETWORKS_TAG: &str = "networks";
/// The first format of members that can encrypt their traffic.
pub const ENCRYPTING_FORMAT: u32 = 3;
/// The first format of members that send probes without encryption too, and reach hosts with tunnel addresses.
pub const PROBING_FORMAT: u32 = 4;

/// The format of networks that a member knows.
pub fn networks_format(member: &Member) -> u32 {
    member.tags.get(NETWORKS_TAG).and_then(|format| format.parse().ok()).unwrap_or(1)
}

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
    /// How other hosts reach it: its advertised address, or else its tunnel address.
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

/// The name of the only record in a collection.
pub(super) const ONLY: &str = "";
pub(super) const HOSTS: &str = "host/";
/// The beginning of the collections that `names` describes.
pub(super) const NAMES: &str = "name/";

impl Directory {
    pub(super) fn collection<T: client::Record>(&self, prefix: &str) -> Collection<T> {
        Collection::new(self.client(), prefix)
    }

    /// The list of all networks. It is one record, so that names, numbers and subnets stay unique with
    /// one condition.
    pub(super) fn network_list(&self) -> Collection<Vec<NetworkRecord>> {
        self.collection("networks")
    }

    /// The hosts, by name.
    pub(super) fn host_records(&self) -> Collection<HostRecord> {
        self.collection(HOSTS)
    }

    /// The name of the owner of each block of a network. It is empty for an address that was given back.
    pub(super) fn blocks(&self, network: u32) -> Collection<Raw> {
        self.collection(&format!("block/{network}/"))
    }

    /// The empty records `NETWORK/ADDRESS`, with which other hosts ask `host` for addresses.
    pub(super) fn requests(&self, host: &str) -> Collection<Raw> {
        self.collection(&format!("request/{host}/"))
    }

    /// A value that each host changes together with its other records, to notice that the store was
    /// restored from a backup. No other host follows it.
    pub(super) fn revisions(&self) -> Collection<Raw> {
        self.collection("revision/")
    }
}

/// The collection with the addresses that a name has in a network.
pub(super) fn name_prefix(network: u32, name: &str) -> String {
    format!("{NAMES}{network}/{}/", name.to_ascii_lowercase())
}

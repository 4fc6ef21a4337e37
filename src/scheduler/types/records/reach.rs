//! How clients reach a service.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use netspec::HostPort;
use serde::{Deserialize, Serialize};

/// The names, addresses and ports of a service as a whole.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Reach {
    /// The networks in which it has names, by their full names.
    pub networks: BTreeMap<String, Presence>,
    /// Whether its names lead to its copies (`endpoint_mode: dnsrr`).
    pub is_dnsrr: bool,
    /// The published ports that the home host has, wherever the copies run.
    pub ports: BTreeSet<HostPort>,
    /// Whether every host has these ports (`x-publish: all`).
    pub is_on_all_hosts: bool,
}

/// A service in one network.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Presence {
    /// Its name and its aliases.
    pub names: BTreeSet<String>,
    /// The addresses that the file chooses. Its names lead to these.
    pub fixed: BTreeSet<IpAddr>,
}

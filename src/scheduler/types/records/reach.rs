//! How clients reach a service.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use netspec::HostPort;
use serde::{Deserialize, Serialize};

use super::project::{Network, Project, Service};
use crate::state::State;

/// The names, addresses and ports of a service as a whole.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Reach {
    /// The networks in which it has names, by their full names.
    pub networks: BTreeMap<String, Presence>,
    /// Whether its names lead to its copies (`endpoint_mode: dnsrr`).
    pub is_dnsrr: bool,
    /// The published ports that a host can have without a replica. [`State::keeps_ports_open`] says which hosts do.
    pub ports: BTreeSet<HostPort>,
    /// Whether every host has these ports (`x-publish: all`).
    pub is_on_all_hosts: bool,
    /// Whether a host with a replica shares the connections to these ports with the others (`x-publish: balanced`).
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub balances_ports: bool,
}

impl Reach {
    /// Whether the service asks for a virtual address in the network in which it has this `presence`.
    pub fn wants_address(&self, presence: &Presence) -> bool {
        !self.is_dnsrr && presence.fixed.is_empty()
    }
}

impl State {
    /// Whether a host has the ports of a service, wherever the replicas run. The home host has them only if the service may run
    /// there, because constraints also keep a private service off a public host. `x-publish: all` asks for every host.
    pub fn keeps_ports_open(&self, host: &str, project: &Project, service: &Service) -> bool {
        let Service { reach, placement, .. } = service;
        if reach.ports.is_empty() {
            return false;
        }

        let mut constraints = placement.constraints.iter();
        let is_home = host == project.home || project.former_homes.contains(host);
        reach.is_on_all_hosts
            || is_home && constraints.all(|constraint| self.meets(host, constraint))
    }
}

impl Network {
    /// Whether it is large enough to give services virtual addresses. One that gets a free subnet is.
    pub fn has_service_addresses(&self) -> bool {
        let range = self.options.range.or(self.subnet).or(self.former_subnet);
        range.is_none_or(netspec::has_service_addresses)
    }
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

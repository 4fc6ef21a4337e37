//! What the store keeps about services. The keys are below the prefix of names:
//!
//! | key | value | writer |
//! |---|---|---|
//! | `service/NETWORK/SERVICE` | [`ServiceRecord`] | the scheduler's leader |
//! | `port/SERVICE` | [`PortRecord`] | the scheduler's leader |
//! | `copy/NETWORK/HOST/ENDPOINT` | [`CopyRecord`] | the host, under its lease |
//! | `offer/SERVICE/HOST` | [`OfferRecord`] | the host, under its lease |
//!
//! The address of a service is also a single address among the blocks, whose owner is `service/SERVICE`.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};

pub use netspec::{service_id, split_service_id};
use serde::{Deserialize, Serialize};

use crate::kernel::HostPort;

pub(super) const SERVICES: &str = "name/service/";
pub(super) const PORTS: &str = "name/port/";
pub(super) const COPIES: &str = "name/copy/";
pub(super) const OFFERS: &str = "name/offer/";
/// What the owner of a service's address begins with.
pub(super) const OWNER: &str = "service/";

/// The service, if the owner of an address is one and no host.
pub(crate) fn service_of_owner(owner: &str) -> Option<&str> {
    owner.strip_prefix(OWNER)
}

/// What the id of a service's replicas ends with. No name of a service has a colon.
const REPLICAS: &str = ":replicas";

/// The id under which the replicas of the service with this id have an address and names.
pub fn replicas_id(service: &str) -> String {
    format!("{service}{REPLICAS}")
}

/// The reverse of [`replicas_id`].
pub(super) fn service_of_replicas(id: &str) -> Option<&str> {
    id.strip_suffix(REPLICAS).filter(|service| service.contains(':'))
}

/// A service in one network.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct ServiceRecord {
    /// Its IPv6 address ends with this one. Without an address, its names lead to its copies.
    pub(super) address: Option<Ipv4Addr>,
    /// Its name and its aliases, in lower case.
    pub(super) names: BTreeSet<String>,
    /// Whether it has only one copy, except during an update.
    pub(super) is_single: bool,
}

/// The ports of a service that are open also where no copy runs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PortRecord {
    /// The ports.
    pub ports: BTreeSet<HostPort>,
    /// The host that has them; `None` for every host.
    pub host: Option<String>,
    /// The hosts that have had them, and keep them for their clients.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub former_hosts: BTreeSet<String>,
    /// Whether a host with a ready replica forwards a share of the connections too.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_balanced: bool,
}

impl PortRecord {
    /// The `host` of ports that are open only where a replica runs. No host has this name, so every release understands it.
    pub const NO_HOST: &str = "";
}

/// How much a copy that runs wants new connections. The best state comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CopyState {
    /// It is healthy, or listens.
    Ready,
    /// It is not known to be ready.
    Running,
    /// It is about to be stopped.
    Leaving,
}

/// The result of the check of a copy's role.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CopyRole {
    /// There is no result yet.
    #[default]
    Unchecked,
    /// The check fails.
    Replica,
    /// The check passes. The copy with the highest of these terms gets the connections.
    Primary(u64),
}

impl CopyRole {
    /// The term, if this is a primary.
    pub fn term(self) -> Option<u64> {
        match self {
            Self::Primary(term) => Some(term),
            Self::Unchecked | Self::Replica => None,
        }
    }
}

/// A copy in one network.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct CopyRecord {
    pub(super) service: String,
    pub(super) addresses: Vec<IpAddr>,
    pub(super) state: CopyState,
    /// `None` if it has no check of its role.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) role: Option<CopyRole>,
}

/// A copy that publishes ports on its host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct OfferRecord {
    /// The address of the host.
    pub(super) address: Ipv4Addr,
    pub(super) ports: BTreeSet<HostPort>,
    pub(super) state: CopyState,
    /// `None` if it has no check of its role.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) role: Option<CopyRole>,
    #[serde(default, skip_serializing_if = "Bindings::is_usual")]
    pub(super) bindings: Bindings,
}

/// How a copy has bound its ports. The usual port names no address, and is open on all of them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Bindings {
    /// The ports that name `0.0.0.0`, so that no host's default address applies to them.
    pub public: BTreeSet<HostPort>,
    /// The ports that are open only on the default address of the copy's host.
    pub limited: BTreeSet<HostPort>,
}

impl Bindings {
    pub(super) fn is_usual(&self) -> bool {
        self.public.is_empty() && self.limited.is_empty()
    }
}

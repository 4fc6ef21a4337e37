//! The published ports of services.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

/// A protocol whose ports can be forwarded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Transport {
    /// TCP.
    Tcp,
    /// UDP.
    Udp,
}

/// A port on all IPv4 addresses of a host.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct HostPort(pub Transport, pub u16);

impl HostPort {
    /// The port that a binding of Docker opens, if that is one port on all IPv4 addresses.
    pub fn of_binding(address: &str, number: &str, protocol: &str) -> Option<Self> {
        let transport = match protocol {
            "tcp" => Transport::Tcp,
            "udp" => Transport::Udp,
            _ => return None,
        };
        let number = number.parse().ok().filter(|number| *number != 0)?;
        matches!(address, "" | "0.0.0.0").then_some(Self(transport, number))
    }
}

impl std::fmt::Display for HostPort {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{}", self.1, if self.0 == Transport::Tcp { "tcp" } else { "udp" })
    }
}

/// Why ports are not open on a host, by [`service_id`].
pub type PortProblems = BTreeMap<String, BTreeSet<String>>;

/// The text that stands for a service in all records.
pub fn service_id(project: &str, service: &str) -> String {
    format!("{project}:{service}")
}

/// The project and the name of a service.
pub fn split_service_id(id: &str) -> (&str, &str) {
    id.split_once(':').unwrap_or(("", id))
}

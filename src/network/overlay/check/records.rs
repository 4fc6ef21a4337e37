//! What hosts write to the store during a check, as JSON. Unknown fields are ignored, so that hosts of
//! two versions can take part.

use std::net::Ipv4Addr;

use base::model::SessionId;
use client::Collection;
use serde::{Deserialize, Serialize};

use crate::directory::Directory;
use crate::kernel::VXLAN_BYTES;
use crate::traffic::WIREGUARD_BYTES;

/// The request that starts a check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Request {
    /// The lease to which all records of this check belong.
    pub(super) lease: SessionId,
    /// The longest packet that containers may send to other hosts.
    pub(super) mtu: u32,
    /// The hosts that test their ways to each other.
    pub(super) hosts: Vec<Peer>,
    /// Whether the packets go through WireGuard.
    #[serde(default)]
    pub(super) is_encrypted: bool,
}

impl Request {
    /// How much longer a packet is between hosts.
    pub(super) fn overhead(&self) -> u32 {
        VXLAN_BYTES + if self.is_encrypted { WIREGUARD_BYTES } else { 0 }
    }
}

/// A host that takes part in a check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Peer {
    pub(super) name: String,
    /// How other hosts reach it.
    pub(super) address: Ipv4Addr,
}

/// What one host has found.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Finding {
    /// The length of the longest packet that has arrived from each host of the request, in the same
    /// order. 0 if none has arrived.
    pub(super) received: Vec<u32>,
    /// In how many containers this host has asked for a name.
    pub(super) containers: usize,
    /// Those of them that got no answer.
    pub(super) unresolved: Vec<String>,
    /// Why this host could not test anything.
    pub(super) problem: Option<String>,
    /// Why this host has no filter for its tunnel.
    pub(super) unfiltered: Option<String>,
}

impl Directory {
    /// The request of the present check, which all hosts follow.
    pub(super) fn check_request(&self) -> Collection<Request> {
        self.collection("check")
    }

    /// The findings, by host.
    pub(super) fn findings(&self) -> Collection<Finding> {
        self.collection("found/")
    }
}

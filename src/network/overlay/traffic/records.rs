//! What the store keeps about the encryption. The names of the collections, fields and variants are the
//! stored format.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use base::model::{Feature, RESERVED_PREFIX, TRAFFIC_KEY};
use base::reach::Reach;
use client::Collection;
use serde::{Deserialize, Serialize};

use crate::directory::{Directory, Result};
use crate::kernel::Key;
use crate::records::ONLY;

/// How much WireGuard adds to each packet, with the headers of IPv4 and UDP.
pub(crate) const WIREGUARD_BYTES: u32 = 60;
/// An interface with a lower MTU loses its IPv6 addresses. Source: RFC 8200, section 5.
pub(crate) const IPV6_MTU_MIN: u32 = 1280;

/// How far the traffic is encrypted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Stage {
    /// Hosts have no WireGuard interface.
    #[default]
    Off,
    /// They send plain packets, and accept encrypted ones too.
    Accepting,
    /// They send encrypted packets, and accept plain ones too.
    Sending,
    /// They drop plain packets.
    On,
}

impl Stage {
    /// The longest packet of a container, if that is `plain` without encryption. Where too little would be
    /// left for IPv6, the hosts divide the encrypted packets instead.
    pub(crate) fn mtu(self, plain: u32) -> u32 {
        match self {
            Self::Off => plain,
            _ => plain.saturating_sub(WIREGUARD_BYTES).max(plain.min(IPV6_MTU_MIN)),
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Setting {
    pub(super) stage: Stage,
}

/// How others reach a host. All hosts follow these records.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct PeerRecord {
    pub(super) key: Key,
    pub(super) address: Ipv4Addr,
    /// Its real addresses, if `address` is not the only one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) reach: Option<Reach>,
    /// Whether it offers to pass packets on. That counts only with a record in [`Directory::traffic_relays`].
    #[serde(default)]
    pub(super) is_server: bool,
    /// Whether it loses packets itself, so that another server should be the relay.
    #[serde(default)]
    pub(super) is_last_resort: bool,
}

impl PeerRecord {
    pub(super) fn reach(&self) -> Reach {
        self.reach.clone().unwrap_or_else(|| Reach::at(self.address.into()))
    }
}

/// What a host has done and seen.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Report {
    /// The stage that it has set up, or has failed to.
    pub(super) stage: Stage,
    pub(super) failure: Option<Failure>,
    /// At [`Stage::Accepting`], the number of hosts whose long probes arrive.
    pub(super) heard: usize,
    /// The hosts whose probes have been missing for a while.
    pub(super) lost: BTreeMap<String, Loss>,
    /// How other hosts reach it.
    pub(super) access: Access,
    pub(super) is_server: bool,
    /// Whether its clock has gone back lately. Peers then take its handshakes for replayed ones.
    pub(super) has_clock_gone_back: bool,
}

/// How other hosts reach a host. The most limited kind comes first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Access {
    OutboundOnly,
    Ipv6Only,
    BehindNat,
    #[default]
    Direct,
}

impl Access {
    pub(super) fn of(reach: &Reach) -> Self {
        if reach.is_outbound_only() {
            Self::OutboundOnly
        } else if !reach.has_ipv4() {
            Self::Ipv6Only
        } else if reach.is_behind_nat() {
            Self::BehindNat
        } else {
            Self::Direct
        }
    }
}

/// Why a host can't encrypt.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Failure {
    NoWireguard,
    PortInUse,
    /// The text is the kernel's.
    Other(String),
}

/// Which packets of another host get lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Loss {
    /// The encrypted ones.
    Encrypted,
    /// They arrive, and are dropped after their decryption.
    Decrypted,
    /// Only the long ones.
    Long,
    /// The plain ones.
    Plain,
    /// All, because the addresses of the two hosts allow no way.
    NoWay,
    /// All, because the other host runs a version that knows no tunnel addresses.
    Outdated,
    /// All, because the two hosts have the same address.
    SameAddress,
}

impl Directory {
    pub(super) fn traffic_setting(&self) -> Collection<Setting> {
        self.collection(TRAFFIC_KEY.trim_start_matches(RESERVED_PREFIX))
    }

    /// By the name of the host.
    pub(super) fn traffic_peers(&self) -> Collection<PeerRecord> {
        self.collection("traffic/peer/")
    }

    /// By the name of the host.
    pub(super) fn traffic_reports(&self) -> Collection<Report> {
        self.collection("traffic/report/")
    }

    /// The keys of the servers, by their names. Only servers may write them, because a relay sees what it passes on.
    pub(super) fn traffic_relays(&self) -> Collection<Key> {
        self.collection("traffic/relay/")
    }

    /// Older servers would refuse the question.
    pub(crate) async fn stage(&self) -> Result<Stage> {
        if !self.client().supports(Feature::Hardening) {
            return Ok(Stage::Off);
        }
        Ok(self.traffic_setting().get(ONLY).await?.map_or(Stage::Off, |stored| stored.value.stage))
    }

    /// Whether a host needs WireGuard to take part in the networks.
    ///
    /// # Errors
    ///
    /// If the store can't be reached.
    pub async fn is_encrypted(&self) -> Result<bool> {
        Ok(self.stage().await? >= Stage::Sending)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_encryption_takes_its_bytes_but_leaves_enough_for_ipv6() {
        assert_eq!([1450, 1330, 1230].map(|plain| Stage::Accepting.mtu(plain)), [1390, 1280, 1230]);
        assert_eq!(Stage::Off.mtu(1450), 1450);
    }
}

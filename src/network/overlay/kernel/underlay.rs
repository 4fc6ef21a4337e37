//! The outer addresses of a network's packets.
//!
//! Inside WireGuard, these are the addresses by which the hosts know each other. A tunnel address means nothing
//! outside of it, so a plain packet has the real addresses of both hosts instead.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use base::reach::TUNNEL_ADDRESSES;

use super::filter::PROBE_NUMBER;
use crate::traffic::Stage;

/// How the packets of one network travel between the hosts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Underlay {
    /// The address by which other hosts know this one.
    pub(super) address: Ipv4Addr,
    /// The source of the packets. With `None`, their route chooses it, so the interface outlasts a switch.
    pub(super) source: Option<Ipv4Addr>,
    detours: BTreeMap<Ipv4Addr, Ipv4Addr>,
}

impl Underlay {
    pub(super) fn new(
        address: Ipv4Addr,
        network: u32,
        stage: Stage,
        detours: &BTreeMap<Ipv4Addr, Ipv4Addr>,
    ) -> Self {
        // A mark leads the probes into WireGuard one stage early, after their source was chosen.
        let is_encrypted_probe = network == PROBE_NUMBER && stage != Stage::Off;
        let is_plain = stage < Stage::Sending && !is_encrypted_probe;
        let source =
            (is_encrypted_probe || !TUNNEL_ADDRESSES.contains(&address)).then_some(address);
        Self { address, source, detours: if is_plain { detours.clone() } else { BTreeMap::new() } }
    }

    /// The destination of the packets for a host.
    pub(super) fn destination(&self, host: Ipv4Addr) -> Ipv4Addr {
        self.detours.get(&host).copied().unwrap_or(host)
    }
}

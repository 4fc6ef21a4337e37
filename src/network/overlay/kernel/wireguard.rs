//! Keeps the key and the peers of the WireGuard interface, which is the kernel's or that of `wireguard-go`.
//!
//! All functions block, and concern the network namespace of their thread.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::CStr;
use std::io;
use std::net::{IpAddr, Ipv4Addr};

use curve25519_dalek::MontgomeryPoint;
use curve25519_dalek::scalar::clamp_integer;

use super::wireguard_go::InProcess;
use super::wireguard_netlink::InKernel;

/// The name of the interface.
pub(super) const INTERFACE: &CStr = c"portolan-wg";
/// The UDP port of the encrypted packets.
pub const WIREGUARD_PORT: u16 = 4790;
/// With a keepalive, the kernel greets a new peer at once. That replaces the session which the peer may
/// still have with this host.
pub(super) const KEEPALIVE_SECONDS: u16 = 25;

/// A private or a public key.
pub(crate) type Key = [u8; 32];
/// The hosts that this one has a link with, by their public keys.
pub(crate) type Peers = BTreeMap<Key, WantedPeer>;

/// A link to another host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct WantedPeer {
    /// The address of that host inside the link.
    pub(crate) address: Ipv4Addr,
    /// Where the encrypted packets go. With `None`, that host has to begin.
    pub(crate) endpoint: Option<IpAddr>,
    /// The hosts whose packets it passes on.
    pub(crate) relayed: BTreeSet<Ipv4Addr>,
}

impl WantedPeer {
    /// The addresses that the link leads to, and the only ones that packets from there may have.
    pub(crate) fn allowed(&self) -> impl Iterator<Item = Ipv4Addr> {
        [self.address].into_iter().chain(self.relayed.iter().copied())
    }
}

/// What the interface has.
#[derive(Default)]
pub(crate) struct Device {
    pub(super) private_key: Key,
    pub(super) port: u16,
    pub(crate) peers: BTreeMap<Key, Peer>,
}

#[derive(Default)]
pub(crate) struct Peer {
    pub(super) allowed: BTreeSet<Ipv4Addr>,
    /// The number of bytes that have come from it.
    pub(crate) received: u64,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum PeerChange {
    Remove,
    /// Adds or changes the peer. Without an endpoint, it keeps the one that its packets last came from.
    Put {
        endpoint: Option<IpAddr>,
        allowed: Vec<Ipv4Addr>,
        replaces: bool,
    },
}

/// One of the two implementations.
pub(super) trait WireGuard: Send {
    fn read(&mut self) -> io::Result<Device>;
    /// Sets the private key, and the port.
    fn set_key(&mut self, key: &Key) -> io::Result<()>;
    fn change_peer(&mut self, key: &Key, change: &PeerChange) -> io::Result<()>;
}

/// Whether the kernel has WireGuard, or `wireguard-go` is installed.
pub fn has_wireguard() -> bool {
    matches!(InKernel::open(), Ok(Some(_))) || InProcess::is_available()
}

/// Finds the implementation of this host. `wireguard-go` is started, and creates the interface.
pub(super) fn open() -> io::Result<Box<dyn WireGuard>> {
    match InKernel::open()? {
        Some(kernel) if !InProcess::is_running() => Ok(Box::new(kernel)),
        _ => Ok(Box::new(InProcess::start()?)),
    }
}

pub(crate) fn public_key(private: Key) -> Key {
    MontgomeryPoint::mul_base_clamped(private).to_bytes()
}

/// Sets the key and the port, if they differ. Returns the interface as it is then.
pub(super) fn keep_key(wireguard: &mut dyn WireGuard, key: Key) -> io::Result<Device> {
    let key = clamp_integer(key); // the interface stores it in this form
    let device = wireguard.read()?;
    if (device.private_key, device.port) == (key, WIREGUARD_PORT) {
        return Ok(device);
    }
    wireguard.set_key(&key)?;
    wireguard.read()
}

/// Changes only the peers that differ, so that the others keep their sessions. Those to `renew` begin anew.
pub(super) fn plan_peers(
    device: &Device,
    wanted: &Peers,
    renew: &BTreeSet<Key>,
) -> Vec<(Key, PeerChange)> {
    let gone = device.peers.keys().filter(|key| !wanted.contains_key(*key) || renew.contains(*key));
    let mut changes: Vec<_> = gone.map(|key| (*key, PeerChange::Remove)).collect();
    let nothing = BTreeSet::new();
    for (key, peer) in wanted {
        let present = device.peers.get(key).filter(|_| !renew.contains(key));
        let present = present.map_or(&nothing, |present| &present.allowed);
        let allowed: BTreeSet<_> = peer.allowed().collect();
        if allowed != *present {
            let change = PeerChange::Put {
                endpoint: peer.endpoint.filter(|_| !present.contains(&peer.address)),
                replaces: !present.is_subset(&allowed),
                allowed: allowed.into_iter().collect(),
            };
            changes.push((*key, change));
        }
    }
    changes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peer_keeps_its_endpoint_unless_it_is_renewed() {
        let key = [1; 32];
        let address = Ipv4Addr::new(10, 0, 0, 1);
        let behind = Ipv4Addr::new(247, 0, 0, 2);
        let present = Peer { allowed: [address].into(), received: 0 };
        let device = Device { peers: [(key, present)].into(), ..Device::default() };
        let plan = |relayed: &[Ipv4Addr], renew: &[Key]| {
            let relayed = relayed.iter().copied().collect();
            let peer = WantedPeer { address, endpoint: Some(address.into()), relayed };
            plan_peers(&device, &[(key, peer)].into(), &renew.iter().copied().collect())
        };
        let put = |endpoint, allowed| (key, PeerChange::Put { endpoint, allowed, replaces: false });
        assert_eq!(plan(&[], &[]), []);
        assert_eq!(plan(&[behind], &[]), [put(None, vec![address, behind])]);
        assert_eq!(
            plan(&[], &[key]),
            [(key, PeerChange::Remove), put(Some(address.into()), vec![address])]
        );
    }
}

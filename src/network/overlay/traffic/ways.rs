//! Decides how the packets of this host get to each other host, without I/O.
//!
//! Two hosts have a WireGuard link if one of them can connect to the other. Otherwise a server that has a link with
//! both passes their packets on. WireGuard accepts an address from one peer only, so both hosts must choose the
//! same server. They do, because the choice follows from the records alone.
//!
//! If that server is lost, they choose another one when its lease has ended. An outbound-only host opens its links itself and keeps
//! them open, and the other hosts send both their packets and their gossip through these links. For logs, `exec`, images and files it
//! connects to a server, as every host does. `make long NAME=anywhere` tests such hosts in network namespaces.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};

use base::reach::Reach;

use super::records::{Loss, PeerRecord};
use crate::kernel::{Key, Peers, WantedPeer};

/// What the store and gossip say about the hosts.
pub(super) struct Hosts<'a> {
    /// This host.
    pub(super) own: &'a PeerRecord,
    /// The others, the oldest record first.
    pub(super) others: Vec<(&'a str, &'a PeerRecord)>,
    /// The keys of the servers.
    pub(super) relays: BTreeSet<Key>,
    /// The hosts whose version knows no tunnel addresses, and sends no plain probes.
    pub(super) outdated: &'a BTreeSet<String>,
}

/// The ways of this host.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Ways {
    pub(super) peers: Peers,
    /// The peers that can't begin a session with this host.
    pub(super) one_way: BTreeSet<Key>,
    /// Where plain packets go in place of tunnel addresses.
    pub(super) detours: BTreeMap<Ipv4Addr, Ipv4Addr>,
    /// The hosts that exchange probes with this one.
    pub(super) probed: BTreeMap<String, PeerRecord>,
    /// The hosts that no packet can reach.
    pub(super) unreachable: BTreeMap<String, Loss>,
}

impl Hosts<'_> {
    pub(super) fn plan(&self, is_encrypted: bool) -> Ways {
        let own = self.own.reach();
        let mut ways = Ways::default();
        let others = self.first_claims(&mut ways);
        let mut relays = Vec::new();
        for (_, peer, reach) in others.iter().filter(|(.., reach)| own.meets(reach)) {
            let endpoint = own.way_to(reach);
            let link = WantedPeer { address: peer.address, endpoint, relayed: BTreeSet::new() };
            ways.peers.insert(peer.key, link);
            ways.one_way.extend(reach.way_to(&own).is_none().then_some(peer.key));
            if let (Some(IpAddr::V4(real)), Some(_)) = (endpoint, reach.tunnel) {
                ways.detours.insert(peer.address, real);
            }
            if peer.is_server && self.relays.contains(&peer.key) {
                relays.push((*peer, reach));
            }
        }
        for (name, peer, reach) in &others {
            let is_outdated = self.outdated.contains(*name);
            let has_way = if is_encrypted {
                own.meets(reach) || self.relay(&relays, peer, &mut ways.peers)
            } else {
                [own.way_to(reach), reach.way_to(&own)]
                    .iter()
                    .all(|way| way.is_some_and(|at| at.is_ipv4()))
            };
            if !has_way {
                ways.unreachable.insert((*name).to_owned(), Loss::NoWay);
            }
            // A relay may be just about to appear, so only lost probes prove that there is none.
            if is_encrypted || has_way && !is_outdated {
                ways.probed.insert((*name).to_owned(), (*peer).clone());
            }
        }
        if own.tunnel.is_some() {
            ways.unreachable
                .extend(self.outdated.iter().map(|name| (name.clone(), Loss::Outdated)));
        }
        ways
    }

    /// Leaves out each host that claims the key or the address of an earlier one, whose packets it would get.
    fn first_claims(&self, ways: &mut Ways) -> Vec<(&str, &PeerRecord, Reach)> {
        let mut keys = BTreeSet::from([self.own.key]);
        let mut addresses = BTreeSet::from([self.own.address]);
        let mut first = Vec::new();
        for (name, peer) in &self.others {
            let reach = peer.reach();
            if !keys.contains(&peer.key) && addresses.insert(peer.address) {
                keys.insert(peer.key);
                first.push((*name, *peer, reach));
            } else if reach.tunnel == Some(self.own.address) && peer.key != self.own.key {
                ways.unreachable.insert((*name).to_owned(), Loss::SameAddress);
            }
        }
        first
    }

    /// Leads the packets for `other` to one of the `relays`. Returns false if none has a link with it.
    fn relay(
        &self,
        relays: &[(&PeerRecord, &Reach)],
        other: &PeerRecord,
        peers: &mut Peers,
    ) -> bool {
        let reach = other.reach();
        let pair = self.own.address.to_bits() ^ other.address.to_bits();
        let fitting = relays.iter().filter(|(_, relay)| relay.meets(&reach));
        let chosen = fitting.min_by_key(|(relay, _)| {
            (relay.is_last_resort, (pair ^ relay.address.to_bits()).wrapping_mul(0x9e37_79b9))
        });
        let link = chosen.and_then(|(relay, _)| peers.get_mut(&relay.key));
        link.is_some_and(|link| link.relayed.insert(other.address))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A host in a site of its own, with the key and the tunnel address `number`.
    fn host(number: u8, local: &str, public: &[&str]) -> PeerRecord {
        let address = Ipv4Addr::new(247, 0, 0, number);
        let reach = Reach {
            local: local.parse().unwrap(),
            site: Some(number.to_string()),
            public: public.iter().map(|at| at.parse().unwrap()).collect(),
            tunnel: Some(address),
        };
        PeerRecord {
            key: [number; 32],
            address,
            reach: Some(reach),
            is_server: number < 3,
            is_last_resort: false,
        }
    }

    fn plan(own: &str, servers: &[u8], is_encrypted: bool) -> Ways {
        let all = BTreeMap::from([
            ("both", host(1, "10.0.0.1", &["198.18.0.1", "2001:db8::1"])),
            ("four", host(2, "10.0.0.1", &["198.18.0.2"])),
            ("home", host(3, "192.168.1.2", &[])),
            ("office", host(4, "192.168.1.2", &[])),
            ("six", host(5, "2001:db8::5", &["2001:db8::5"])),
            ("takes-address", PeerRecord { key: [6; 32], ..host(5, "10.0.0.6", &["198.18.0.6"]) }),
            ("takes-key", PeerRecord { key: [5; 32], ..host(7, "10.0.0.7", &["198.18.0.7"]) }),
        ]);
        let others = all.iter().map(|(name, peer)| (*name, peer)).filter(|(name, _)| *name != own);
        let relays = servers.iter().map(|number| [*number; 32]).collect();
        let outdated = &BTreeSet::new();
        Hosts { own: &all[own], others: others.collect(), relays, outdated }.plan(is_encrypted)
    }

    fn relay(ways: &Ways, to: u8) -> Option<u8> {
        let mut links = ways.peers.iter();
        links
            .find(|(_, link)| link.relayed.contains(&Ipv4Addr::new(247, 0, 0, to)))
            .map(|(key, _)| key[0])
    }

    #[test]
    fn two_hosts_choose_the_same_server_that_reaches_both() {
        let home = plan("home", &[1, 2], true);
        assert_eq!(relay(&home, 4).unwrap(), relay(&plan("office", &[1, 2], true), 3).unwrap());
        assert_eq!((relay(&home, 5), relay(&plan("six", &[1, 2], true), 3)), (Some(1), Some(1)));
        assert_eq!(home.one_way, [[1; 32], [2; 32]].into());
    }

    #[test]
    fn a_host_that_only_claims_to_be_a_server_gets_no_packets_of_others() {
        let home = plan("home", &[2], true);
        assert_eq!((relay(&home, 4), relay(&home, 5)), (Some(2), None));
        assert_eq!(home.unreachable, [("six".to_owned(), Loss::NoWay)].into());
    }

    #[test]
    fn a_host_takes_neither_the_key_nor_the_address_of_another() {
        let ways = plan("both", &[], true);
        assert_eq!(ways.probed.keys().collect::<Vec<_>>(), ["four", "home", "office", "six"]);
        assert_eq!(plan("six", &[1], true).unreachable["takes-address"], Loss::SameAddress);
    }

    #[test]
    fn plain_packets_need_ipv4_in_both_directions() {
        let ways = plan("both", &[], false);
        assert_eq!(ways.unreachable.keys().collect::<Vec<_>>(), ["home", "office", "six"]);
        assert_eq!(ways.detours, [([247, 0, 0, 2].into(), [198, 18, 0, 2].into())].into());
    }
}

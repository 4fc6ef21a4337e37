//! A slow and lossy network between three sites, of which the last is behind NAT.
//!
//! All hosts share the switch of a [`Network`], so the test reaches each without delay. Their routes to other
//! sites lead to a [`Carrier`]. The last site's routes pass a router that masquerades, and the addresses behind
//! it are unreachable from outside.

use std::time::Duration;

use crate::harness::{Carrier, Host, Line, Network};

/// Three hosts for each site, the router with NAT, and the carrier.
pub(super) const HOSTS: u8 = 11;
const ROUTER: usize = 9;
const CARRIER: usize = 10;
/// The site behind NAT.
pub(super) const PRIVATE: usize = 2;

pub(super) const ROUND_TRIP: Duration = Duration::from_millis(80);
/// One of this many packets is lost, in each direction.
const LOSS: usize = 100;

/// The network.
pub(super) struct Internet {
    network: Network,
    carrier: Carrier,
}

impl Internet {
    /// Takes a network of [`HOSTS`] hosts.
    pub(super) fn new(network: Network) -> Self {
        let hosts = network.hosts();
        add_routes(hosts);
        let public = hosts[..PRIVATE * 3].iter().chain([&hosts[ROUTER]]);
        let reachable = public.map(Host::address).collect();
        let line = Line { reachable, round_trip: ROUND_TRIP, loss: Some(LOSS) };
        let carrier = Carrier::start(&hosts[CARRIER], line);
        Self { network, carrier }
    }

    /// The hosts of a site.
    pub(super) fn hosts(&self, site: usize) -> &[Host] {
        &self.network.hosts()[site * 3..][..3]
    }

    /// Silently drops all packets between the sites, or ends that.
    pub(super) fn set_cut(&self, is_cut: bool) {
        self.carrier.set_cut(is_cut);
    }

    /// How many packets were lost by chance, and of how many.
    pub(super) fn losses(&self) -> (usize, usize) {
        self.carrier.losses()
    }
}

fn add_routes(hosts: &[Host]) {
    for (at, host) in hosts[..CARRIER].iter().enumerate() {
        let site = (at / 3).min(PRIVATE);
        let gateway = hosts[if at / 3 == PRIVATE { ROUTER } else { CARRIER }].address();
        let foreign = (0..CARRIER).filter(|other| (other / 3).min(PRIVATE) != site);
        host.route(foreign.map(|other| hosts[other].address()), gateway);
    }
    for (name, value) in
        [("ip_forward", "1"), ("conf/all/send_redirects", "0"), ("conf/eth0/send_redirects", "0")]
    {
        hosts[ROUTER]
            .inside(|| std::fs::write(format!("/proc/sys/net/ipv4/{name}"), value))
            .unwrap();
    }
    hosts[ROUTER].nft(
        "add table ip router; add chain ip router i { type filter hook input priority 0; policy drop; }; \
         add chain ip router o { type nat hook postrouting priority 100; }; add rule ip router o masquerade",
    );
}

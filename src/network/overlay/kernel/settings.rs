//! The settings (sysctls) of a network's namespace.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use base::netns::Namespace;

/// Shows the settings of the network namespace that the reading thread is in.
const FOLDER: &str = "/proc/sys/net";

const OF_NETWORK: &[(&str, &str)] = &[
    ("ipv4/ip_forward", "1"),
    ("ipv4/conf/all/rp_filter", "0"),
    ("ipv4/conf/default/rp_filter", "0"),
];

/// Without IPv6 addresses, the namespace neither sends nor answers anything by itself.
const WITHOUT_IPV6: &[(&str, &str)] = &[("ipv6/conf/all/disable_ipv6", "1")];

const WITH_IPV6: &[(&str, &str)] =
    &[("ipv6/conf/all/disable_ipv6", "0"), ("ipv6/conf/all/forwarding", "1")];

/// For a network with services, whose connections the kernel tracks.
const WITH_SERVICES: &[(&str, &str)] = &[
    // The longest time that every kernel can count: 23 days.
    ("netfilter/nf_conntrack_tcp_timeout_established", "2000000"),
    // A client may close its direction and then wait long for the answer.
    ("netfilter/nf_conntrack_tcp_timeout_fin_wait", "3600"),
    ("netfilter/nf_conntrack_tcp_timeout_close_wait", "3600"),
    // With the default of two minutes, 2,200 connections a second would fill the table.
    ("netfilter/nf_conntrack_tcp_timeout_time_wait", "2"),
    ("netfilter/nf_conntrack_tcp_timeout_close", "2"),
    // A late packet would not be translated, and its receiver would reset the connection.
    ("netfilter/nf_conntrack_tcp_be_liberal", "1"),
    // The ends of a connection check their packets themselves.
    ("netfilter/nf_conntrack_checksum", "0"),
    // With local routes, each packet would cost a second lookup otherwise.
    ("ipv4/conf/all/accept_local", "1"),
];

/// The settings that a network and its interfaces should have.
pub(super) struct Settings(Vec<(PathBuf, &'static str)>);

impl Settings {
    pub(super) fn new(has_ipv6: bool) -> Self {
        let ipv6 = if has_ipv6 { WITH_IPV6 } else { WITHOUT_IPV6 };
        let files = OF_NETWORK
            .iter()
            .chain(ipv6)
            .map(|(file, value)| (Path::new(FOLDER).join(file), *value));
        Self(files.collect())
    }

    /// The kernel may have these only once the namespace has rules that track connections.
    pub(super) fn for_services() -> Self {
        let files =
            WITH_SERVICES.iter().map(|(file, value)| (Path::new(FOLDER).join(file), *value));
        Self(files.collect())
    }

    /// For the host's namespace. The main table doesn't route the answers through this interface, so a strict
    /// check of senders would drop all that arrives there.
    pub(super) fn for_wireguard(name: &str) -> Self {
        Self(vec![(Path::new(FOLDER).join(format!("ipv4/conf/{name}/rp_filter")), "2")])
    }

    /// For the WireGuard interface of a host that passes packets on between other hosts.
    pub(super) fn add_relay(&mut self, name: &str) {
        self.add(format!("ipv4/conf/{name}/forwarding"), "1");
    }

    /// For the interface to other hosts.
    pub(super) fn add_tunnel(&mut self, name: &str) {
        // A host may have other defaults, which new namespaces take over.
        self.add(format!("ipv4/conf/{name}/rp_filter"), "0");
    }

    /// For the interface to a container.
    pub(super) fn add_port(&mut self, name: &str) {
        self.add(format!("ipv4/conf/{name}/rp_filter"), "0");
        self.add(format!("ipv4/conf/{name}/proxy_arp"), "1");
        // The default delays the first packet to each address by up to 0.8 s.
        self.add(format!("ipv4/neigh/{name}/proxy_delay"), "0");
    }

    /// For an interface that asks whether an address is free.
    pub(super) fn add_probe(&mut self, name: &str) {
        // The first questions get lost until the kernel has noticed that both ends are up.
        self.add(format!("ipv4/neigh/{name}/retrans_time_ms"), "50");
        self.add(format!("ipv4/neigh/{name}/mcast_solicit"), "20");
    }

    fn add(&mut self, file: String, value: &'static str) {
        self.0.push((Path::new(FOLDER).join(file), value));
    }

    /// Changes what differs, and returns how many settings that were.
    pub(super) async fn apply(self, namespace: &Namespace) -> io::Result<usize> {
        namespace.run(move || self.write()).await
    }

    fn write(self) -> io::Result<usize> {
        let mut changed = 0;
        for (file, value) in self.0 {
            let result = match fs::read_to_string(&file) {
                Ok(present) if present.trim_ascii() == value => continue,
                Ok(_) => fs::write(&file, value),
                Err(error) => Err(error),
            };
            match result {
                Ok(()) => changed += 1,
                // The container has ended, or the host has no IPv6.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(error),
            }
        }
        Ok(changed)
    }
}

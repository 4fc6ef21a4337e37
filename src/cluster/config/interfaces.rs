//! The addresses of this host, and the classes of networks that address templates filter by.

use std::net::IpAddr;

use nix::ifaddrs::getifaddrs;
use nix::net::if_::InterfaceFlags;
use nix::sys::socket::SockaddrStorage;

/// A network: an address and the length of its prefix in bits.
pub(super) type Network = (IpAddr, u8);

/// Networks by the RFC that reserves them. RFC 6890 lists all networks that are not public.
const RFCS: &[(&str, &[&str])] = &[
    ("1112", &["224.0.0.0/4"]),
    ("1122", &["0.0.0.0/8", "127.0.0.0/8"]),
    ("1918", &["10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16"]),
    ("2544", &["198.18.0.0/15"]),
    ("3056", &["2002::/16"]),
    ("3068", &["192.88.99.0/24"]),
    ("3849", &["2001:db8::/32"]),
    ("3927", &["169.254.0.0/16"]),
    ("4193", &["fc00::/7"]),
    ("4291", &["::/96", "::ffff:0:0/96", "fe80::/10", "fec0::/10", "ff00::/8"]),
    ("4380", &["2001::/32"]),
    ("5737", &["192.0.2.0/24", "198.51.100.0/24", "203.0.113.0/24"]),
    ("6052", &["64:ff9b::/96"]),
    ("6598", &["100.64.0.0/10"]),
    (
        "6890",
        &[
            "0.0.0.0/8",
            "10.0.0.0/8",
            "100.64.0.0/10",
            "127.0.0.0/8",
            "169.254.0.0/16",
            "172.16.0.0/12",
            "192.0.0.0/24",
            "192.0.2.0/24",
            "192.88.99.0/24",
            "192.168.0.0/16",
            "198.18.0.0/15",
            "198.51.100.0/24",
            "203.0.113.0/24",
            "240.0.0.0/4",
            "::/128",
            "::1/128",
            "64:ff9b::/96",
            "::ffff:0:0/96",
            "100::/64",
            "2001::/16",
            "2002::/16",
            "fc00::/7",
            "fe80::/10",
        ],
    ),
];

/// Networks to which routers don't forward packets. Source: go-sockaddr, `forwardable`.
const LOCAL: &[&str] = &[
    "0.0.0.0/8",
    "127.0.0.0/8",
    "169.254.0.0/16",
    "192.0.0.0/24",
    "192.0.2.0/24",
    "198.51.100.0/24",
    "203.0.113.0/24",
    "240.0.0.0/4",
    "::/128",
    "::1/128",
    "::ffff:0:0/96",
    "2001:db8::/32",
    "2001:10::/28",
    "fe80::/10",
];

/// An address of this host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct HostAddress {
    /// The name of its interface.
    pub(super) interface: String,
    pub(super) address: IpAddr,
    /// The length of its network's prefix.
    pub(super) bits: u8,
    /// The flags of its interface: `up`, `broadcast` and so on.
    pub(super) flags: Vec<&'static str>,
    /// Whether the default route uses its interface.
    pub(super) default: bool,
}

impl HostAddress {
    /// Whether the address is in a network that the RFC with this number reserves; `None` for an
    /// unknown number.
    pub(super) fn is_of_rfc(&self, number: &str) -> Option<bool> {
        let (_, networks) = RFCS.iter().find(|(known, _)| *known == number)?;
        Some(self.is_in(networks))
    }

    /// Whether routers forward packets to this address.
    pub(super) fn is_forwardable(&self) -> bool {
        !self.is_in(LOCAL)
    }

    fn is_in(&self, networks: &[&str]) -> bool {
        let mut networks = networks.iter().filter_map(|text| network(text));
        networks.any(|network| holds(network, self.address))
    }
}

/// Parses a network such as `10.0.0.0/8`.
pub(super) fn network(text: &str) -> Option<Network> {
    let (address, bits) = text.trim().split_once('/')?;
    let address: IpAddr = address.parse().ok()?;
    let bits = bits.parse().ok().filter(|bits| *bits <= width(address))?;
    Some((address, bits))
}

/// Whether a network contains an address.
pub(super) fn holds((network, bits): Network, address: IpAddr) -> bool {
    let differing = number(network) ^ number(address);
    let host = u32::from(width(network) - bits);
    network.is_ipv4() == address.is_ipv4() && differing.checked_shr(host).unwrap_or(0) == 0
}

/// The number of bits of an address: 32 or 128.
pub(super) fn width(address: IpAddr) -> u8 {
    if address.is_ipv4() { 32 } else { 128 }
}

/// An address as a number, for comparisons.
pub(super) fn number(address: IpAddr) -> u128 {
    match address {
        IpAddr::V4(address) => address.to_bits().into(),
        IpAddr::V6(address) => address.to_bits(),
    }
}

/// The maximum size of a packet on an interface, in bytes; 0 if it is unknown.
pub(super) fn mtu(interface: &str) -> i64 {
    let text = std::fs::read_to_string(format!("/sys/class/net/{interface}/mtu"));
    text.ok().and_then(|text| text.trim().parse().ok()).unwrap_or_default()
}

/// The addresses of this host, grouped by interface in the order of the system.
///
/// # Errors
///
/// The system can't list the addresses.
pub(super) fn host_addresses() -> Result<Vec<HostAddress>, String> {
    let failed = |error: nix::Error| format!("unable to query interface addresses: {error}");
    // A host without a table of routes has no default route.
    let routes = std::fs::read_to_string("/proc/net/route").unwrap_or_default();
    let default = default_interface(&routes);
    let (mut interfaces, mut found) = (Vec::new(), Vec::new());
    for one in getifaddrs().map_err(failed)? {
        let interface = one.interface_name;
        if !interfaces.contains(&interface) {
            interfaces.push(interface.clone());
        }
        let Some(address) = one.address.as_ref().and_then(ip) else { continue };
        let mask = one.netmask.as_ref().and_then(ip).map_or(0, number);
        let bits = u8::try_from(mask.count_ones()).unwrap_or(u8::MAX);
        let default = default == Some(interface.as_str());
        found.push(HostAddress { interface, address, bits, flags: flags(one.flags), default });
    }
    found.sort_by_key(|one| interfaces.iter().position(|name| *name == one.interface));
    Ok(found)
}

/// The first IPv4 address of the interface with the default route.
pub fn default_route_address() -> Option<IpAddr> {
    let addresses = host_addresses().ok()?.into_iter().filter(|one| one.default);
    addresses.map(|one| one.address).find(IpAddr::is_ipv4)
}

fn ip(address: &SockaddrStorage) -> Option<IpAddr> {
    let v4 = address.as_sockaddr_in().map(|address| IpAddr::V4(address.ip()));
    v4.or_else(|| address.as_sockaddr_in6().map(|address| IpAddr::V6(address.ip())))
}

fn flags(set: InterfaceFlags) -> Vec<&'static str> {
    let names = [
        (InterfaceFlags::IFF_UP, "up"),
        (InterfaceFlags::IFF_BROADCAST, "broadcast"),
        (InterfaceFlags::IFF_LOOPBACK, "loopback"),
        (InterfaceFlags::IFF_POINTOPOINT, "point-to-point"),
        (InterfaceFlags::IFF_MULTICAST, "multicast"),
    ];
    names.into_iter().filter(|(flag, _)| set.contains(*flag)).map(|(_, name)| name).collect()
}

/// The interface of the default route in the kernel's table. Of several routes, the one with the
/// lowest metric counts.
fn default_interface(routes: &str) -> Option<&str> {
    routes.lines().filter_map(default_route).min().map(|(_, interface)| interface)
}

/// The metric and the interface of a line, if it is a default route.
fn default_route(line: &str) -> Option<(u32, &str)> {
    let fields: Vec<&str> = line.split_whitespace().collect();
    match fields.as_slice() {
        [interface, "00000000", _gateway, _flags, _references, _use, metric, "00000000", ..] => {
            Some((metric.parse().ok()?, *interface))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn networks_contain_their_addresses() {
        for (text, address, held) in [
            ("10.0.0.0/8", "10.255.0.1", true),
            ("10.0.0.0/8", "11.0.0.0", false),
            ("0.0.0.0/0", "9.9.9.9", true),
            ("0.0.0.0/0", "::1", false),
            ("1.2.3.4/32", "1.2.3.4", true),
            ("1.2.3.4/32", "1.2.3.5", false),
            ("fc00::/7", "fd12::1", true),
            ("::/0", "fd12::1", true),
            ("::/128", "::1", false),
        ] {
            let address = address.parse().unwrap();
            assert_eq!(holds(network(text).unwrap(), address), held, "{text} {address}");
        }
        for text in ["10.0.0.1", "10.0.0.0/33", "x/8", "::/129", ""] {
            assert_eq!(network(text), None, "{text}");
        }
        let tables = RFCS.iter().flat_map(|(_, networks)| *networks).chain(LOCAL);
        tables.for_each(|text| assert!(network(text).is_some(), "{text}"));
    }

    #[test]
    fn the_default_route_with_the_lowest_metric_counts() {
        let routes = "Iface\tDestination\tGateway\tFlags\tRefCnt\tUse\tMetric\tMask\tMTU\n\
            eth1\t00000000\t010200C0\t0003\t0\t0\t100\t00000000\t0\n\
            eth0\t00000000\t010200C0\t0003\t0\t0\t5\t00000000\t0\n\
            eth2\t000200C0\t00000000\t0001\t0\t0\t0\t00FFFFFF\t0\n";
        assert_eq!(default_interface(routes), Some("eth0"));
        assert_eq!(default_interface(""), None);
    }

    #[test]
    fn this_host_has_a_loopback_interface() {
        let all = host_addresses().unwrap();
        let own = all.iter().find(|one| one.address.to_string() == "127.0.0.1").unwrap();
        assert_eq!((own.bits, own.is_forwardable(), own.is_of_rfc("6890")), (8, false, Some(true)));
        assert!(own.flags.contains(&"loopback") && own.is_of_rfc("99").is_none());
    }
}

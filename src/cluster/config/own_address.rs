//! Finds the address at which other hosts reach this one.
//!
//! The address on the interface with the default route is preferred. A host with several addresses and no default route needs `--bind`.

use std::net::{IpAddr, Ipv6Addr, SocketAddr, UdpSocket};

use super::interfaces::{HostAddress, host_addresses};

/// The names of interfaces that lead to containers and virtual machines of this host begin so.
const INTERNAL: [&str; 9] =
    ["docker", "br-", "veth", "virbr", "podman", "cni", "cali", "flannel", "tailscale"];

/// Why this host has no address for a purpose.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum AddressError {
    /// The system doesn't list the interfaces. The text has its reason.
    #[error("{0}")]
    Unlisted(String),
    /// No interface leads out of this host.
    #[error("this host has no IPv4 address that other hosts reach")]
    NoAddress,
    /// These addresses lead out of this host, and none of them has the default route.
    #[error("this host has several addresses: {}", listed(.0))]
    Several(Vec<IpAddr>),
    /// There is no route to this address.
    #[error("no way to {0}: {1}")]
    NoRoute(IpAddr, std::io::Error),
}

fn listed(addresses: &[IpAddr]) -> String {
    addresses.iter().map(IpAddr::to_string).collect::<Vec<_>>().join(", ")
}

/// Finds the address at which other hosts reach this one: that of the default route, or the only
/// one that leads out of this host.
///
/// # Errors
///
/// There is none, or there are several.
pub fn find_own_address() -> Result<IpAddr, AddressError> {
    choose(&host_addresses().map_err(AddressError::Unlisted)?)
}

/// Finds the address from which this host would reach the internet over IPv6.
pub fn own_ipv6_address() -> Option<IpAddr> {
    let anywhere = Ipv6Addr::new(0x2001, 0xdb8, 0xffff, 0, 0, 0, 0, 1); // RFC 3849
    match find_address_towards(anywhere.into()).ok()? {
        IpAddr::V6(own) if !own.is_unicast_link_local() && !own.is_loopback() => Some(own.into()),
        _ => None,
    }
}

/// Finds the address from which this host reaches another one. Sends nothing.
///
/// # Errors
///
/// There is no route to `other`.
pub fn find_address_towards(other: IpAddr) -> Result<IpAddr, AddressError> {
    let any = if other.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" };
    let local = UdpSocket::bind(any).and_then(|socket| {
        socket.connect(SocketAddr::new(other, 9))?; // the port makes no difference
        socket.local_addr()
    });
    match local.map_err(|error| AddressError::NoRoute(other, error))?.ip() {
        IpAddr::V6(own) => {
            let listing = std::fs::read_to_string("/proc/net/if_inet6").unwrap_or_default();
            Ok(lasting_address(own, &listing).into())
        }
        own @ IpAddr::V4(_) => Ok(own),
    }
}

/// Replaces a temporary address (RFC 8981), which the kernel prefers as a source, by a lasting one of its subnet.
fn lasting_address(own: Ipv6Addr, listing: &str) -> Ipv6Addr {
    const TEMPORARY: u32 = 1;
    let lasting = listing.lines().filter_map(|line| {
        let mut fields = line.split_whitespace();
        let address = u128::from_str_radix(fields.next()?, 16).ok()?;
        let flags = u32::from_str_radix(fields.nth(3)?, 16).ok()?;
        (flags & TEMPORARY == 0 && address >> 64 == own.to_bits() >> 64).then_some(address.into())
    });
    let lasting: Vec<Ipv6Addr> = lasting.collect();
    lasting.first().copied().filter(|_| !lasting.contains(&own)).unwrap_or(own)
}

/// Whether other hosts may reach this one at the address.
pub(super) fn leads_out(one: &HostAddress) -> bool {
    one.flags.contains(&"up")
        && one.is_forwardable()
        && !INTERNAL.iter().any(|name| one.interface.starts_with(name))
}

pub(super) fn choose(all: &[HostAddress]) -> Result<IpAddr, AddressError> {
    let found: Vec<_> = all.iter().filter(|one| one.address.is_ipv4() && leads_out(one)).collect();
    match (found.iter().find(|one| one.default), found.as_slice()) {
        (Some(one), _) | (None, [one]) => Ok(one.address),
        (None, []) => Err(AddressError::NoAddress),
        (None, several) => {
            Err(AddressError::Several(several.iter().map(|one| one.address).collect()))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn host(interface: &str, address: &str, default: bool) -> HostAddress {
        let address = address.parse().unwrap();
        HostAddress {
            interface: interface.to_owned(),
            address,
            bits: 24,
            flags: vec!["up"],
            default,
        }
    }

    #[test]
    fn a_temporary_ipv6_address_is_replaced() {
        let listing = "20010db8000000000000000000000007 02 40 00 01 eth0\n\
                       20010db8000000000000000000000001 02 40 00 00 eth0\n\
                       20010db8000000000000000000000002 02 40 00 80 eth0\n";
        let lasting = |own: &str| lasting_address(own.parse().unwrap(), listing).to_string();
        assert_eq!(["2001:db8::7", "2001:db8::2"].map(lasting), ["2001:db8::1", "2001:db8::2"]);
    }

    #[test]
    fn the_address_that_leads_out_is_chosen() {
        let (lo, docker) = (host("lo", "127.0.0.1", false), host("docker0", "172.17.0.1", false));
        let (lan, vpn) = (host("eth0", "10.0.0.7", false), host("tun0", "10.8.0.2", false));
        let local = host("eth0", "fe80::1", false);
        let one = [lo.clone(), docker.clone(), local, lan.clone()];
        assert_eq!(choose(&one).unwrap(), lan.address);
        let several = [lan.clone(), vpn.clone()];
        let why = "this host has several addresses: 10.0.0.7, 10.8.0.2";
        assert_eq!(choose(&several).unwrap_err().to_string(), why);
        assert_eq!(
            choose(&[lan, HostAddress { default: true, ..vpn.clone() }]).unwrap(),
            vpn.address
        );
        assert!(choose(&[lo, docker]).is_err());
    }

    #[test]
    fn the_route_to_another_host_has_an_address() {
        assert_eq!(
            find_address_towards("127.0.0.9".parse().unwrap()).unwrap().to_string(),
            "127.0.0.1"
        );
    }
}

//! Chooses and validates the subnets of networks.

use std::net::Ipv4Addr;

use ipnet::Ipv4Net;

/// Where networks get their subnets. Docker uses other private addresses.
pub(super) const POOL: Ipv4Net = net([10, 128, 0, 0], 9);
/// The length of these subnets.
pub(super) const DEFAULT_LENGTH: u8 = 16;
/// The length of the smallest subnet: it has the gateway and one container.
const LENGTH_MAX: u8 = 30;
/// Addresses that are not those of single interfaces. Source: RFC 6890, section 2.2.2.
const SPECIAL: [Ipv4Net; 4] = [
    net([0, 0, 0, 0], 8),
    net([127, 0, 0, 0], 8),
    net([169, 254, 0, 0], 16),
    net([224, 0, 0, 0], 3),
];
/// Where Docker takes the subnets of its own networks from, unless it is configured otherwise.
const DOCKERS_POOLS: [Ipv4Net; 2] = [net([172, 16, 0, 0], 12), net([192, 168, 0, 0], 16)];

/// Addresses that a new network can't have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Taken {
    pub(super) subnet: Ipv4Net,
    /// What has them, such as "the network shop".
    pub(super) by: String,
}

const fn net([a, b, c, d]: [u8; 4], length: u8) -> Ipv4Net {
    Ipv4Net::new_assert(Ipv4Addr::new(a, b, c, d), length)
}

/// Whether two subnets have an address in common.
pub fn overlap(one: Ipv4Net, other: Ipv4Net) -> bool {
    one.contains(&other) || other.contains(&one)
}

/// Whether Docker may choose a part of this subnet for a network of its own.
pub(super) fn is_in_dockers_pools(subnet: Ipv4Net) -> bool {
    DOCKERS_POOLS.iter().any(|pool| pool.contains(&subnet))
}

/// The subnet of a new network. Without `wanted`, or if only its length is given, as in 0.0.0.0/24,
/// it is the first free one of the pool.
pub(super) fn choose(wanted: Option<Ipv4Net>, taken: &[Taken]) -> Result<Ipv4Net, String> {
    let wanted = wanted.map_or(net([0; 4], DEFAULT_LENGTH), |subnet| subnet.trunc());
    if wanted.prefix_len() > LENGTH_MAX {
        return Err(format!("{wanted} is too small; the smallest is a /{LENGTH_MAX}"));
    }
    if wanted.addr().is_unspecified() {
        let length = wanted.prefix_len();
        return free_subnet(length, taken)
            .ok_or_else(|| format!("no /{length} of {POOL} is free; choose a subnet"));
    }
    if SPECIAL.iter().any(|special| overlap(*special, wanted)) {
        return Err(format!("containers can't have the addresses {wanted}"));
    }
    conflict(wanted, taken).map_or(Ok(wanted), Err)
}

fn free_subnet(length: u8, taken: &[Taken]) -> Option<Ipv4Net> {
    let mut next = POOL.network();
    loop {
        let subnet = Ipv4Net::new(next, length).ok().filter(|it| POOL.contains(it))?;
        let Some(other) = taken.iter().find(|other| overlap(other.subnet, subnet)) else {
            return Some(subnet);
        };
        let last = other.subnet.broadcast().max(subnet.broadcast());
        next = Ipv4Addr::from_bits(last.to_bits().checked_add(1)?);
    }
}

/// Why a network can't have this subnet.
pub(super) fn conflict(subnet: Ipv4Net, taken: &[Taken]) -> Option<String> {
    let Taken { subnet: other, by } = taken.iter().find(|other| overlap(other.subnet, subnet))?;
    Some(match other.prefix_len() {
        32 => format!("{subnet} contains {}, {by}", other.addr()),
        _ => format!("{subnet} overlaps {other}, {by}"),
    })
}

/// The first address of a network. No container gets it, unless the network has another gateway.
pub(super) fn gateway(subnet: Ipv4Net) -> Ipv4Addr {
    Ipv4Addr::from_bits(subnet.network().to_bits() + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_subnet_is_free_and_usable() {
        let taken =
            [("10.128.4.0/24", "the network a"), ("10.129.0.7/32", "the address of a host")];
        let taken = taken.map(|(it, by)| Taken { subnet: it.parse().unwrap(), by: by.to_owned() });
        for (wanted, expected) in [
            ("", "10.130.0.0/16"),
            ("0.0.0.0/24", "10.128.0.0/24"),
            ("0.0.0.0/21", "10.128.8.0/21"),
            ("172.20.0.9/29", "172.20.0.8/29"),
            ("0.0.0.0/0", "no /0 of 10.128.0.0/9 is free; choose a subnet"),
            ("10.1.0.0/31", "10.1.0.0/31 is too small; the smallest is a /30"),
            ("127.0.1.0/24", "containers can't have the addresses 127.0.1.0/24"),
            ("239.1.0.0/16", "containers can't have the addresses 239.1.0.0/16"),
            ("10.128.0.0/16", "10.128.0.0/16 overlaps 10.128.4.0/24, the network a"),
            ("10.129.0.0/24", "10.129.0.0/24 contains 10.129.0.7, the address of a host"),
        ] {
            let found = choose(wanted.parse().ok(), &taken);
            assert_eq!(found.map_or_else(|why| why, |it| it.to_string()), expected);
        }
    }
}

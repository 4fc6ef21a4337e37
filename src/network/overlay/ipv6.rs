//! IPv6 addresses of networks.
//!
//! Each is the network's prefix followed by an IPv4 address of the network, such as
//! `fd12:3456:789a:1::10.128.16.5`. So the owner of a block of IPv4 addresses also owns IPv6
//! addresses, and neither needs an entry of its own in the store. An address that a user chooses may end
//! with any 32 bits, which are then owned like a single IPv4 address outside of the subnet.

use std::net::{Ipv4Addr, Ipv6Addr};

use base::time::random;
use ipnet::{Ipv4Net, Ipv6Net};

/// The length of the longest prefix: an IPv4 address has to fit behind it.
pub(super) const LENGTH_MAX: u8 = 96;
/// The length of the shortest prefix. A shorter one would take addresses of the internet from containers.
pub(super) const LENGTH_MIN: u8 = 16;
/// The length of a prefix that this program chooses.
const LENGTH: u8 = 64;
/// The first byte of private addresses. Source: RFC 4193, section 3.1.
const PRIVATE: u128 = 0xfd << 120;

/// A prefix that no other network has. Source: RFC 4193, section 3.2.2, which asks for random bits.
pub fn free_prefix() -> Ipv6Net {
    let bits = PRIVATE | u128::from(random() >> 8) << 64;
    Ipv6Net::new_assert(Ipv6Addr::from_bits(bits), LENGTH)
}

/// The prefix that a user means: a free one if only the length is given, as in `::/64`.
pub(super) fn choose(prefix: Ipv6Net) -> Ipv6Net {
    let address = if prefix.addr().is_unspecified() { free_prefix().addr() } else { prefix.addr() };
    Ipv6Net::new_assert(address, prefix.prefix_len()).trunc()
}

/// The address through which containers reach all others.
pub(super) fn gateway(prefix: Ipv6Net) -> Ipv6Addr {
    address(prefix, Ipv4Addr::from_bits(1))
}

pub(super) fn address(prefix: Ipv6Net, address: Ipv4Addr) -> Ipv6Addr {
    Ipv6Addr::from_bits(prefix.network().to_bits() | u128::from(address.to_bits()))
}

/// The IPv4 address at the end of an address. `None` if the address has another form.
pub(super) fn ipv4_of(prefix: Ipv6Net, found: Ipv6Addr) -> Option<Ipv4Addr> {
    let ipv4 = last_part(found);
    (address(prefix, ipv4) == found).then_some(ipv4)
}

pub(super) fn last_part(address: Ipv6Addr) -> Ipv4Addr {
    let bytes = address.octets();
    Ipv4Addr::new(bytes[12], bytes[13], bytes[14], bytes[15])
}

/// The addresses that belong to the owner of this block.
pub(super) fn block(prefix: Ipv6Net, block: Ipv4Net) -> Ipv6Net {
    let length = LENGTH_MAX + block.prefix_len();
    Ipv6Net::new(address(prefix, block.network()), length).expect("a valid length")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_end_with_an_ipv4_address() {
        let prefix: Ipv6Net = "fd12:3456:789a:1::/64".parse().unwrap();
        let ipv4 = Ipv4Addr::new(10, 128, 16, 5);
        let ipv6 = address(prefix, ipv4);
        assert_eq!(ipv6, "fd12:3456:789a:1::10.128.16.5".parse::<Ipv6Addr>().unwrap());
        assert_eq!(ipv4_of(prefix, ipv6), Some(ipv4));
        assert_eq!(ipv4_of(prefix, "fd12:3456:789a:1:1::10.128.16.5".parse().unwrap()), None);
        let part = block(prefix, "10.128.16.0/26".parse().unwrap());
        assert!(part.contains(&ipv6) && part.prefix_len() == 122);
        assert_eq!(gateway(prefix), "fd12:3456:789a:1::1".parse::<Ipv6Addr>().unwrap());
    }

    #[test]
    fn a_chosen_prefix_is_private() {
        let (one, other) = (free_prefix(), free_prefix());
        assert!(one.network().is_unique_local() && one != other);
        assert_eq!(one, one.trunc());
    }
}

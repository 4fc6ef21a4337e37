//! How the addresses of a network are divided.
//!
//! The addresses for containers that choose none are divided into equal blocks. Each host owns the
//! blocks that it needs, so it can give a container an address without asking anybody. The first
//! sixteenth of the subnet has no blocks, unless `--ip-range` says where they are. Fewer than 256
//! addresses are not divided at all. All addresses outside of a host's own blocks are taken one by one
//! (`singles`).

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use ipnet::Ipv4Net;

use super::records::NetworkRecord;
use super::subnets;

/// The length of the smallest range that has blocks.
pub(super) const DIVIDED_LENGTH_MAX: u8 = 24;
/// The length of the smallest block.
const BLOCK_LENGTH_MAX: u8 = 28;
/// A range has two to the power of this many blocks, unless they would be too small.
const BLOCK_BITS: u8 = 10;
/// A sixteenth of the subnet has no blocks.
const UNDIVIDED_BITS: u8 = 4;
/// The length of the smallest subnet whose undivided part has room for services.
const SPACIOUS_LENGTH_MAX: u8 = 20;

/// The addresses of one network.
#[derive(Debug)]
pub(super) struct Layout {
    subnet: Ipv4Net,
    range: Option<Ipv4Net>,
    pub(super) gateway: Ipv4Addr,
    reserved: BTreeSet<Ipv4Addr>,
}

/// Whether a block is only one address.
pub(super) fn is_single(block: Ipv4Net) -> bool {
    block.prefix_len() == block.max_prefix_len()
}

fn addresses(block: Ipv4Net) -> impl DoubleEndedIterator<Item = Ipv4Addr> + Clone {
    (block.network().to_bits()..=block.broadcast().to_bits()).map(Ipv4Addr::from_bits)
}

impl Layout {
    pub(super) fn of(network: &NetworkRecord) -> Self {
        let (subnet, options) = (network.subnet, network.options());
        let gateway = options.gateway.unwrap_or_else(|| subnets::gateway(subnet));
        let reserved = options.reserved.into_values().collect();
        Self { subnet, range: options.range, gateway, reserved }
    }

    fn range(&self) -> Ipv4Net {
        self.range.unwrap_or(self.subnet)
    }

    /// Whether `--aux-address` has reserved this address.
    pub(super) fn is_reserved(&self, address: Ipv4Addr) -> bool {
        self.reserved.contains(&address)
    }

    /// Refuses an address that no container may have.
    pub(super) fn check(&self, address: Ipv4Addr) -> Result<(), String> {
        self.objection(address)
            .map_or(Ok(()), |why| Err(format!("{address} {why} {}", self.subnet)))
    }

    fn objection(&self, address: Ipv4Addr) -> Option<&'static str> {
        if !self.subnet.contains(&address) {
            Some("is not in")
        } else if address == self.gateway {
            Some("is the gateway of")
        } else if [self.subnet.network(), self.subnet.broadcast()].contains(&address) {
            Some("stands for all of")
        } else {
            self.is_reserved(address).then_some("is reserved with --aux-address in")
        }
    }

    /// Whether a container that chooses no address may get this one.
    pub(super) fn is_automatic(&self, address: Ipv4Addr) -> bool {
        self.range().contains(&address) && self.objection(address).is_none()
    }

    /// All addresses for containers that choose none.
    pub(super) fn automatic(&self) -> impl Iterator<Item = Ipv4Addr> {
        addresses(self.range()).filter(|address| self.is_automatic(*address))
    }

    /// How many services may have an address: a quarter of the range.
    pub(super) fn services_max(&self) -> usize {
        let range = self.range();
        if netspec::has_service_addresses(range) { 1 << (30 - range.prefix_len()) } else { 0 }
    }

    /// The addresses for services, the best first. People choose low and round numbers for `--ip`, so
    /// these count down: from the end of the undivided part if that is large, and then from the range's end.
    pub(super) fn for_services(&self) -> impl Iterator<Item = Ipv4Addr> + Send {
        let (range, length) = (self.range(), self.range().prefix_len());
        let is_spacious = self.range.is_none() && length <= SPACIOUS_LENGTH_MAX;
        let halves = range.subnets(length + UNDIVIDED_BITS + 1).ok().filter(|_| is_spacious);
        let parts = halves.and_then(|mut halves| halves.nth(1)).into_iter().chain([range]);
        parts.flat_map(|part| addresses(part).rev()).filter(|address| {
            let last = address.octets()[3];
            last < 254 && last % 10 != 0 && self.is_automatic(*address)
        })
    }

    /// The block that an address belongs to, if it belongs to one.
    pub(super) fn block_of(&self, address: Ipv4Addr) -> Option<Ipv4Net> {
        let range = self.range();
        if range.prefix_len() > DIVIDED_LENGTH_MAX || !range.contains(&address) {
            return None;
        }
        let undivided = Ipv4Net::new(range.network(), range.prefix_len() + UNDIVIDED_BITS).ok()?;
        if self.range.is_none() && undivided.contains(&address) {
            return None;
        }
        Some(Ipv4Net::new(address, self.block_length()).ok()?.trunc())
    }

    fn block_length(&self) -> u8 {
        (self.range().prefix_len() + BLOCK_BITS).min(BLOCK_LENGTH_MAX)
    }

    pub(super) fn blocks(&self) -> impl Iterator<Item = Ipv4Net> {
        let all = self.range().subnets(self.block_length()).into_iter().flatten();
        all.filter_map(|block| self.block_of(block.network()))
    }

    /// The first address in these blocks that `is_free`. Single addresses don't count.
    pub(super) fn free_address(
        &self,
        blocks: &[Ipv4Net],
        is_free: impl Fn(Ipv4Addr) -> bool,
    ) -> Option<Ipv4Addr> {
        let all = blocks.iter().filter(|block| !is_single(**block)).flat_map(|it| addresses(*it));
        // Some software takes these for the address of a subnet, or of all hosts in it.
        let all = all.filter(|address| !matches!(address.octets()[3], 0 | 255));
        let mut free = all.filter(|address| self.is_automatic(*address) && is_free(*address));
        // People choose round numbers for `--ip`, and expect them to be free while a network is small.
        free.clone().find(|address| address.octets()[3] % 10 != 0).or_else(|| free.next())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn layout(subnet: &str, options: &Value) -> Layout {
        let record = json!({"name": "a", "number": 1, "subnet": subnet, "options": options});
        Layout::of(&serde_json::from_value(record).unwrap())
    }

    #[test]
    fn blocks_divide_the_range() {
        for (subnet, range, first, count) in [
            ("10.128.0.0/16", None, "10.128.16.0/26", 960),
            ("10.1.2.0/24", None, "10.1.2.16/28", 15),
            ("10.1.0.0/16", Some("10.1.0.0/24"), "10.1.0.0/28", 16),
            ("10.1.0.0/16", Some("10.1.255.128/25"), "", 0),
            ("10.1.2.0/29", None, "", 0),
        ] {
            let layout = layout(subnet, &json!({"range": range}));
            assert_eq!(layout.blocks().next(), first.parse().ok(), "{subnet}");
            assert_eq!(layout.blocks().count(), count, "{subnet}");
        }
    }

    #[test]
    fn no_container_gets_what_the_network_keeps() {
        let options = json!({"gateway": "10.1.2.6", "reserved": {"printer": "10.1.2.3"}});
        let layout = layout("10.1.2.0/29", &options);
        let last: Vec<_> = layout.automatic().map(|address| address.octets()[3]).collect();
        assert_eq!(last, [1, 2, 4, 5]);
        let why = layout.check(Ipv4Addr::new(10, 1, 2, 3)).unwrap_err();
        assert_eq!(why, "10.1.2.3 is reserved with --aux-address in 10.1.2.0/29");
    }

    #[test]
    fn services_get_addresses_that_people_rarely_choose() {
        for (subnet, range, first, most) in [
            ("10.128.0.0/16", None, "10.128.15.253", 16_384),
            ("10.1.2.0/24", None, "10.1.2.253", 64),
            ("10.1.0.0/16", Some("10.1.7.0/26"), "10.1.7.63", 16),
            ("10.1.2.0/29", None, "10.1.2.6", 0),
        ] {
            let layout = layout(subnet, &json!({"range": range}));
            assert_eq!(
                (layout.for_services().next(), layout.services_max()),
                (first.parse().ok(), most)
            );
        }
    }

    #[test]
    fn round_numbers_are_given_last() {
        let layout = layout("10.1.0.0/16", &json!({}));
        let blocks = ["10.1.0.9/32", "10.1.2.240/28"].map(|block| block.parse().unwrap());
        let mut taken = Vec::new();
        while let Some(address) = layout.free_address(&blocks, |it| !taken.contains(&it)) {
            taken.push(address);
        }
        let last: Vec<_> = taken.iter().map(|address| address.octets()[3]).collect();
        assert_eq!((last.len(), last[0], &last[13..]), (15, 241, &[240, 250][..]));
    }
}

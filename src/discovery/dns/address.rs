//! Finds out at which address a client reaches a node or an instance of a service.

use std::net::{IpAddr, Ipv4Addr};

use base::model::{Instance, Node};
use hickory_proto::rr::{Name, RecordType};

use super::context::AnswerContext;
use crate::translation::Family;

/// An address in the catalog, which may be a host name, as in Consul.
pub(super) enum Address {
    Ip(IpAddr),
    Host(Name),
}

impl Address {
    /// Returns `None` if `text` is neither an IP address nor a valid domain name.
    pub(super) fn parse(text: &str) -> Option<Self> {
        if let Some(ip) = parse_ip(text) {
            return Some(Self::Ip(ip));
        }
        let labels = text.strip_suffix('.').unwrap_or(text).split('.');
        Name::from_labels(labels.map(str::as_bytes)).ok().map(Self::Host)
    }
}

/// Parses an IP address as Consul does: an IPv4-mapped IPv6 address is an IPv4 address, and the
/// numbers of an IPv4 address may have leading zeros.
fn parse_ip(text: &str) -> Option<IpAddr> {
    let without_zeros = |part: &str| match part.trim_start_matches('0') {
        "" if !part.is_empty() => "0".to_owned(),
        digits => digits.to_owned(),
    };
    let plain = text.parse().ok().map(|ip: IpAddr| ip.to_canonical());
    let parts = || text.split('.').map(without_zeros).collect::<Vec<_>>().join(".");
    plain.or_else(|| parts().parse::<Ipv4Addr>().ok().map(IpAddr::V4))
}

/// Where a client reaches an instance.
pub(super) struct InstanceAddress {
    pub(super) address: Address,
    /// Whether `address` is the main address of the node. In this case an SRV record can point to
    /// the node's name.
    pub(super) is_of_node: bool,
    /// Whether the address is a host name, or is valid only for the exact name in the question. In
    /// both cases the answer can't be cached.
    pub(super) is_name_specific: bool,
}

/// Returns the address of the instance. If the instance has no address of its own, returns the
/// address of its node. Returns `None` if the address is not valid.
///
/// If the instance's own address is the name in the question, returns the node's address instead.
/// Otherwise the client would look up the same name again and again.
pub(super) fn instance_address(
    context: AnswerContext<'_>,
    instance: &Instance,
) -> Option<InstanceAddress> {
    let node = node_address(context, &instance.node);
    let own = own_address(context, instance);
    let (address, is_of_node) = if own.is_empty() {
        (Address::parse(node)?, node == instance.node.address)
    } else {
        match Address::parse(own)? {
            Address::Host(host) if host == *context.name && parse_ip(node).is_some() => {
                let address = Address::parse(node)?;
                return Some(InstanceAddress { address, is_of_node: true, is_name_specific: true });
            }
            address => (address, false),
        }
    };
    let is_name_specific = matches!(address, Address::Host(_));
    Some(InstanceAddress { address, is_of_node, is_name_specific })
}

/// The address of a node for this question.
pub(super) fn node_address<'a>(context: AnswerContext<'_>, node: &'a Node) -> &'a str {
    context.scope.node_address(node, family(context.kind))
}

/// The address that an instance was registered with, for this question. Empty if the instance has no
/// address of its own.
pub(super) fn own_address<'a>(context: AnswerContext<'_>, instance: &'a Instance) -> &'a str {
    context.scope.service_address(&instance.service, family(context.kind))
}

fn family(kind: RecordType) -> Family {
    match kind {
        RecordType::A => Family::V4,
        RecordType::AAAA => Family::V6,
        _ => Family::Any,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ip_addresses_are_parsed_as_in_consul() {
        for (text, expected) in [
            ("10.1.2.3", Some("10.1.2.3")),
            ("::ffff:10.1.2.3", Some("10.1.2.3")),
            ("010.1.000.03", Some("10.1.0.3")),
            ("fd00::1", Some("fd00::1")),
            ("10.1.2", None),
            ("10..2.3", None),
            ("010.1.2.300", None),
            ("0host.1.2.3", None),
            ("", None),
        ] {
            assert_eq!(parse_ip(text).map(|ip| ip.to_string()).as_deref(), expected, "{text}");
        }
    }
}

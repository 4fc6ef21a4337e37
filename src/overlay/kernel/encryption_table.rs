//! The table that leads the connections of forwarded ports (`ports`) through WireGuard.
//!
//! The host that forwards a connection marks it at its first packet. The host with the copy marks each
//! connection that arrives through WireGuard, so that the answers return there. A connection from before the
//! encryption keeps its way, because the kernel would end it on another interface.

use std::ffi::CStr;
use std::net::Ipv4Addr;

use base::nftables::Step::{
    Address, Differs, Drop, Equals, Goto, HasMark, IsAnswer, IsNew, IsNotIn, LimitSegments, Load,
    Mark, MarkPacket, Meta, Translate,
};
use base::nftables::{Chain, Hook, IPV4, Key, Set, Side, Table};
use netlink_bindings::nftables::MetaKeys;

use super::filter::{IS_IPV4, IS_TO_TUNNEL, NUMBER, PROBE_NUMBER, WIREGUARD};
use super::ports::FORWARDED;
use crate::traffic::Stage;

pub(super) const TABLE: &CStr = c"portolan-traffic";
const OWN: &CStr = c"own";
const MARKS: &CStr = c"marks";
/// The bit in the mark of a packet that goes through WireGuard.
pub(super) const PACKET_MARK: u32 = 0x1000;
/// The bits in the mark of a connection whose requests, or whose answers, go through WireGuard.
const REQUESTS: u32 = 0x1000;
const ANSWERS: u32 = 0x0800;
const TCP: &[u8] = &[6];
/// The headers of IPv4 and TCP.
const TCP_HEADER_BYTES: u32 = 40;
const PROBE: &[u8] = &PROBE_NUMBER.to_be_bytes();

/// The table of the host with the address `own`, whose WireGuard interface has this `mtu`.
pub(super) fn table(stage: Stage, own: Ipv4Addr, mtu: u32) -> Table {
    let was_encrypted = [&IS_IPV4[..], &[Meta(MetaKeys::Iifname), Equals(WIREGUARD)]].concat();
    let segment = u16::try_from(mtu.saturating_sub(TCP_HEADER_BYTES)).unwrap_or(u16::MAX);
    let is_for_others = [Load(IPV4.address(Side::Destination)), IsNotIn(OWN)];
    let arriving = vec![
        // Other hosts must not use this one as a router into its other networks.
        [&was_encrypted[..], &is_for_others, &[Drop]].concat(),
        // Many firewalls drop the message that would tell a client to send shorter packets.
        [&was_encrypted[..], &[Meta(MetaKeys::L4Proto), Equals(TCP), LimitSegments(segment)]]
            .concat(),
    ];
    let routing = vec![[&was_encrypted[..], &[IsNew, Mark(ANSWERS)]].concat(), vec![Goto(MARKS)]];
    let is_request = [HasMark(FORWARDED), HasMark(REQUESTS), IsAnswer(false)];
    let mut marks = vec![vec![HasMark(ANSWERS), IsAnswer(true), MarkPacket(PACKET_MARK)]];
    let mut leaving = Vec::new();
    if stage >= Stage::Sending {
        marks.push(vec![HasMark(FORWARDED), IsNew, Mark(REQUESTS)]);
        leaving
            .push([&is_request[..], &[Meta(MetaKeys::Oifname), Differs(WIREGUARD), Drop]].concat());
    } else {
        // The probes try the way before the containers depend on it.
        let of_probe = [Load(NUMBER), Equals(PROBE), MarkPacket(PACKET_MARK)];
        marks.push([&IS_IPV4[..], &IS_TO_TUNNEL, &of_probe].concat());
    }
    marks.push([&is_request[..], &[MarkPacket(PACKET_MARK)]].concat());
    // Other hosts accept only this address from this one, and masquerading may choose another.
    let source = [&IS_IPV4[..], &is_request, &[Address(own), Translate(Side::Source, IPV4)]];
    let chains = vec![
        Chain { name: c"arriving", hook: Some(Hook::Prerouting), rules: arriving },
        Chain { name: c"routing", hook: Some(Hook::RoutingArriving), rules: routing },
        Chain {
            name: c"programs",
            hook: Some(Hook::RoutingOutput),
            rules: vec![vec![Goto(MARKS)]],
        },
        Chain { name: MARKS, hook: None, rules: marks },
        Chain { name: c"leaving", hook: Some(Hook::Postrouting), rules: leaving },
        Chain { name: c"sources", hook: Some(Hook::NewLeavingFirst), rules: vec![source.concat()] },
    ];
    let own = Set { name: OWN, key: Key::Ipv4Address, elements: [own.to_bits()].into() };
    Table { name: TABLE, sets: vec![own], chains }
}

//! The chains in the filter's table that lead the connections of forwarded ports (`ports`) through WireGuard.
//!
//! The host that forwards a connection marks it at its first packet. The host with the copy marks each
//! connection that arrives through WireGuard, so that the answers return there. A connection from before the
//! encryption keeps its way, because the kernel would end it on another interface.

use std::ffi::CStr;
use std::net::Ipv4Addr;

use base::nftables::Step::{
    Accept, Address, Differs, Drop, Equals, Goto, HasMark, IsAnswer, IsIn, IsNew, IsNotIn,
    IsTranslated, LacksMark, LimitSegments, Load, Mark, MarkPacket, Meta, Translate,
};
use base::nftables::{Chain, Field, Hook, IPV4, Side};
use base::reach::TUNNEL_ADDRESSES;
use netlink_bindings::nftables::{MetaKeys, PayloadBase};

use super::filter::{HOSTS, IS_IPV4, IS_TO_TUNNEL, NUMBER, OWN, PROBE, WIREGUARD};
use super::ports::FORWARDED;
use crate::traffic::Stage;

const MARKS: &CStr = c"marks";
/// The bit in the mark of a packet that goes through WireGuard.
pub(super) const PACKET_MARK: u32 = 0x1000;
/// The bits in the mark of a connection whose requests, or whose answers, go through WireGuard.
const REQUESTS: u32 = 0x1000;
const ANSWERS: u32 = 0x0800;
/// The marks of wg-quick and NetBird have the bits above too. These tell them from ours.
pub(super) const FOREIGN_MARKS: u32 = 0xc000;
/// The first bytes of the source and the destination, which tell a tunnel address.
const FIRST_BYTES: [Field; 2] =
    [Field::new(PayloadBase::NetworkHeader, 12, 1), Field::new(PayloadBase::NetworkHeader, 16, 1)];
const OF_TUNNEL: &[u8] = &[TUNNEL_ADDRESSES.addr().octets()[0]];
const TCP: &[u8] = &[6];
/// The headers of IPv4 and TCP.
const TCP_HEADER_BYTES: u32 = 40;

/// The chains of the host with the address `own`, whose WireGuard interface has this `mtu`.
pub(super) fn chains(stage: Stage, own: Ipv4Addr, mtu: u32, is_relay: bool) -> Vec<Chain> {
    let was_encrypted = [&IS_IPV4[..], &[Meta(MetaKeys::Iifname), Equals(WIREGUARD)]].concat();
    let segment = u16::try_from(mtu.saturating_sub(TCP_HEADER_BYTES)).unwrap_or(u16::MAX);
    let is_for_others = [Load(IPV4.address(Side::Destination)), IsNotIn(OWN)];
    let mut arriving = Vec::new();
    if is_relay {
        // Of two hosts that can't reach each other, at least one has a tunnel address.
        let is_for_host = [Load(IPV4.address(Side::Destination)), IsIn(HOSTS)];
        arriving.extend(FIRST_BYTES.map(|first| {
            [
                &was_encrypted[..],
                &is_for_host,
                &[Load(first), Equals(OF_TUNNEL), MarkPacket(PACKET_MARK), Accept],
            ]
            .concat()
        }));
    }
    arriving.extend([
        // Other hosts must not use this one as a router into its other networks.
        [&was_encrypted[..], &is_for_others, &[Drop]].concat(),
        // Many firewalls drop the message that would tell a client to send shorter packets.
        [&was_encrypted[..], &[Meta(MetaKeys::L4Proto), Equals(TCP), LimitSegments(segment)]]
            .concat(),
    ]);
    let routing = vec![[&was_encrypted[..], &[IsNew, Mark(ANSWERS)]].concat(), vec![Goto(MARKS)]];
    let to_host =
        [HasMark(FORWARDED), IsTranslated, Load(IPV4.address(Side::Destination)), IsIn(HOSTS)];
    let is_forwarded = [&IS_IPV4[..], &to_host].concat();
    let is_request = [&is_forwarded[..], &[HasMark(REQUESTS), IsAnswer(false)]].concat();
    let mut marks = vec![vec![
        HasMark(ANSWERS),
        LacksMark(FOREIGN_MARKS),
        IsAnswer(true),
        MarkPacket(PACKET_MARK),
    ]];
    let mut leaving = Vec::new();
    if stage >= Stage::Sending {
        marks.push([&is_forwarded[..], &[IsNew, Mark(REQUESTS)]].concat());
        let if_plain = [Meta(MetaKeys::Oifname), Differs(WIREGUARD), Drop];
        // This one also covers an open connection to a host that has gone.
        let was_request = [
            HasMark(FORWARDED),
            HasMark(REQUESTS),
            LacksMark(FOREIGN_MARKS),
            IsTranslated,
            IsAnswer(false),
        ];
        leaving.extend([&is_request[..], &was_request].map(|steps| [steps, &if_plain].concat()));
    } else {
        // The probes try the way before the containers depend on it.
        let of_probe = [Load(NUMBER), Equals(PROBE), MarkPacket(PACKET_MARK)];
        marks.push([&IS_IPV4[..], &IS_TO_TUNNEL, &of_probe].concat());
    }
    marks.push([&is_request[..], &[MarkPacket(PACKET_MARK)]].concat());
    // Other hosts accept only this address from this one, and masquerading may choose another.
    let source = [&is_request[..], &[Address(own), Translate(Side::Source, IPV4)]];
    vec![
        Chain { name: c"decrypted", hook: Some(Hook::Prerouting), rules: arriving },
        Chain { name: c"routing", hook: Some(Hook::RoutingArriving), rules: routing },
        Chain {
            name: c"routing-programs",
            hook: Some(Hook::RoutingOutput),
            rules: vec![vec![Goto(MARKS)]],
        },
        Chain { name: MARKS, hook: None, rules: marks },
        Chain { name: c"forwarded", hook: Some(Hook::Postrouting), rules: leaving },
        Chain { name: c"sources", hook: Some(Hook::NewLeavingFirst), rules: vec![source.concat()] },
    ]
}

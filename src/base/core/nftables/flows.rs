//! Removes entries of the kernel's connection tracking.
//!
//! Rules translate only the first packet of a flow, and all others follow it. So a client that keeps
//! sending datagrams would never leave a receiver that is gone. The numbers of messages and attributes are
//! those of `linux/netfilter/nfnetlink_conntrack.h`.

use std::io;
use std::net::IpAddr;

use crate::netlink::{Connection, DUMP, bytes_at, find, nest, put, request};
use crate::sockets::ip_address;

const GET: u16 = 0x101;
const DELETE: u16 = 0x102;
const ORIGINAL: u16 = 1;
const REPLY: u16 = 2;
const STATUS: u16 = 3;
const MARK: u16 = 8;
const ID: u16 = 12;
const SEEN_REPLY: u32 = 2;

/// A connection, or the datagrams between two ports.
#[derive(Clone, Copy, Debug)]
pub struct Flow {
    /// The number of its protocol, such as 6 for TCP.
    pub protocol: u8,
    /// Where the client sends its packets.
    pub destination: IpAddr,
    /// The port there; 0 if the protocol has none.
    pub port: u16,
    /// Who gets them.
    pub receiver: IpAddr,
    /// Whether the receiver has answered.
    pub is_answered: bool,
    /// What rules have noted for the flow.
    pub mark: u32,
}

/// Removes the flows that are stale, so that the rules decide anew about their next packets.
///
/// # Errors
///
/// That of the kernel.
pub fn forget_flows(kernel: &mut Connection, is_stale: impl Fn(&Flow) -> bool) -> io::Result<()> {
    let mut removals = Vec::new();
    kernel.exchange(&request(GET, DUMP, |message| message.extend([0; 4])), |answer| {
        let Some(([family, ..], entry)) = answer.split_first_chunk::<4>() else { return };
        if read(entry).is_some_and(|flow| is_stale(&flow)) {
            removals.extend(removal(*family, entry));
        }
    })?;
    removals.iter().try_for_each(|removal| match kernel.exchange(removal, |_| {}) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        other => other,
    })
}

fn read(entry: &[u8]) -> Option<Flow> {
    let address = |tuple, ipv4, ipv6| {
        ip_address(find(entry, &[tuple, 1, ipv4]).or_else(|| find(entry, &[tuple, 1, ipv6]))?)
    };
    let number = |kind| Some(u32::from_be_bytes(bytes_at(find(entry, &[kind])?, 0)?));
    let port = find(entry, &[ORIGINAL, 2, 3]).and_then(|port| bytes_at(port, 0));
    Some(Flow {
        protocol: *find(entry, &[ORIGINAL, 2, 1])?.first()?,
        destination: address(ORIGINAL, 2, 4)?,
        port: port.map_or(0, u16::from_be_bytes),
        receiver: address(REPLY, 1, 3)?,
        is_answered: number(STATUS)? & SEEN_REPLY != 0,
        mark: number(MARK).unwrap_or(0),
    })
}

/// A request without the tuple would remove all flows. The id spares a newer flow with the same tuple.
fn removal(family: u8, entry: &[u8]) -> Option<Vec<u8>> {
    let (tuple, id) = (find(entry, &[ORIGINAL])?, find(entry, &[ID])?);
    Some(request(DELETE, 0, |message| {
        message.extend([family, 0, 0, 0]);
        nest(message, ORIGINAL, |to| to.extend(tuple));
        put(message, ID, id);
    }))
}

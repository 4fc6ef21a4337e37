//! Resets the TCP connections that this host has led to a former primary.
//!
//! A client accepts a reset only with the right sequence number, which the kernel doesn't show. So this host
//! forgets the translation, and sends the client an acknowledgement with wrong numbers. The client must answer
//! with the right ones (RFC 9293, section 3.10.7.4). That answer finds no socket, and the kernel resets it.
//! This needs nothing from the former primary, and also reaches a client that only waits. If the packet is lost,
//! the client's next one is reset.
//!
//! The numbers of messages are those of `linux/netfilter/nfnetlink_conntrack.h` and `linux/sock_diag.h`.

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::{AsRawFd as _, OwnedFd};

use base::netlink::{Connection, DUMP, Subsystem, bytes_at, find, request};
use base::nftables::{Flow, IPV4, IPV6, forget_flows};
use base::sockets::ip_address;
use nix::sys::socket::{
    AddressFamily, MsgFlags, SockFlag, SockProtocol, SockType, SockaddrStorage, sendto, setsockopt,
    socket, sockopt,
};

use super::balancer_table::octets;

const TCP: u8 = 6;
const LIST_FLOWS: u16 = 0x101;
const ORIGINAL: u16 = 1;
const REPLY: u16 = 2;
const MARK: u16 = 8;
/// The path to the state of a tracked connection, and the states from `SYN_RECV` to `CLOSE_WAIT`.
const STATE: [u16; 3] = [4, 1, 1];
const OPEN: std::ops::RangeInclusive<u8> = 2..=5;
const LIST_SOCKETS: u16 = 20;
const DESTROY_SOCKET: u16 = 21;
const ESTABLISHED: u32 = 1 << 1;
const SOCKET_ID_BYTES: usize = 48;
/// Room for the packets to some ten thousand clients.
const QUEUE_BYTES: usize = 16 * 1024 * 1024;

/// A connection as one of its ends sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct End {
    own: SocketAddr,
    peer: SocketAddr,
}

/// An open connection that the kernel has tracked.
#[derive(Clone, Copy, Debug)]
pub(super) struct Tracked {
    pub(super) client: End,
    pub(super) server: End,
}

/// Makes the kernel forget the stale flows, and returns the open TCP connections among them.
pub(super) fn cut(
    kernel: &mut Connection,
    is_stale: impl Fn(&Flow) -> bool,
) -> io::Result<Vec<Tracked>> {
    let mut open = Vec::new();
    kernel.exchange(&request(LIST_FLOWS, DUMP, |message| message.extend([0; 4])), |answer| {
        let found = answer.get(4..).and_then(read_open).filter(|(flow, _)| is_stale(flow));
        open.extend(found.map(|(_, tracked)| tracked));
    })?;
    forget_flows(kernel, is_stale)?;
    Ok(open)
}

fn read_open(entry: &[u8]) -> Option<(Flow, Tracked)> {
    find(entry, &STATE)?.first().filter(|state| OPEN.contains(state))?;
    // The side is 1 for the source, and 2 for the destination.
    let address = |tuple, side: u16| {
        let address = find(entry, &[tuple, 1, side]).or_else(|| find(entry, &[tuple, 1, side + 2]));
        let port = bytes_at(find(entry, &[tuple, 2, side + 1])?, 0)?;
        Some(SocketAddr::new(ip_address(address?)?, u16::from_be_bytes(port)))
    };
    let end = |tuple| Some(End { own: address(tuple, 1)?, peer: address(tuple, 2)? });
    let tracked = Tracked { client: end(ORIGINAL)?, server: end(REPLY)? };
    let flow = Flow {
        protocol: TCP,
        destination: tracked.client.peer.ip(),
        port: tracked.client.peer.port(),
        receiver: tracked.server.own.ip(),
        is_answered: true,
        mark: find(entry, &[MARK]).and_then(|mark| bytes_at(mark, 0)).map_or(0, u32::from_be_bytes),
    };
    Some((flow, tracked))
}

/// Sends packets in the network namespace of the thread that has opened it.
pub(super) struct Prompter {
    ipv4: OwnedFd,
    /// `None` if the host has no IPv6.
    ipv6: Option<OwnedFd>,
}

impl Prompter {
    pub(super) fn open() -> io::Result<Self> {
        let open = |family| -> io::Result<OwnedFd> {
            let flags = SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK;
            let raw = socket(family, SockType::Raw, flags, SockProtocol::Raw)?;
            setsockopt(&raw, sockopt::SndBufForce, &QUEUE_BYTES)
                .or_else(|_| setsockopt(&raw, sockopt::SndBuf, &QUEUE_BYTES))?;
            Ok(raw)
        };
        Ok(Self { ipv4: open(AddressFamily::Inet)?, ipv6: open(AddressFamily::Inet6).ok() })
    }

    /// Makes each of these ends send a packet to its peer.
    pub(super) fn prompt(&self, ends: impl Iterator<Item = End>) {
        for end in ends {
            let raw = if end.own.is_ipv4() { Some(&self.ipv4) } else { self.ipv6.as_ref() };
            let Some(raw) = raw else { continue };
            let to = SockaddrStorage::from(SocketAddr::new(end.own.ip(), 0));
            if let Err(error) =
                sendto(raw.as_raw_fd(), &acknowledgement(end), &to, MsgFlags::empty())
            {
                tracing::debug!(%error, ?end, "cannot reach an end of a connection to reset it");
            }
        }
    }
}

/// An IP packet from the peer, whose sequence numbers are 0. The kernel adds the checksum of IPv4.
fn acknowledgement(End { own, peer }: End) -> Vec<u8> {
    const LENGTH: u8 = 20;
    const ACK: u8 = 0x10;
    const HOPS: u8 = 64;
    let addresses = [octets(peer.ip()), octets(own.ip())].concat();
    let mut segment = [peer.port().to_be_bytes(), own.port().to_be_bytes()].concat();
    segment.extend([0; 8]);
    segment.extend([(LENGTH / 4) << 4, ACK, 0xff, 0xff]);
    let covered = [&addresses[..], &[0, TCP, 0, LENGTH], &segment].concat();
    let sum = covered.as_chunks::<2>().0.iter().fold(0_u16, |sum, word| {
        let (sum, carry) = sum.overflowing_add(u16::from_be_bytes(*word));
        sum + u16::from(carry)
    });
    segment.extend((!sum).to_be_bytes());
    segment.extend([0; 2]);
    let header: &[u8] = match own.ip() {
        IpAddr::V4(_) => &[0x45, 0, 0, 2 * LENGTH, 0, 0, 0, 0, HOPS, TCP, 0, 0],
        IpAddr::V6(_) => &[0x60, 0, 0, 0, 0, LENGTH, TCP, HOPS],
    };
    [header, &addresses, &segment].concat()
}

/// Aborts those connections that end at a socket in this thread's namespace, as at Docker's userland proxy.
pub(super) fn abort_local(connections: &[Tracked]) -> io::Result<()> {
    let local = connections.iter().filter(|tracked| tracked.client.peer == tracked.server.own);
    let ends: BTreeSet<_> = local.map(|tracked| tracked.server).collect();
    if ends.is_empty() {
        return Ok(());
    }
    let mut kernel = Connection::open(Subsystem::Sockets)?;
    for family in [IPV4.number, IPV6.number] {
        let about = |kind, flags, id: [u8; SOCKET_ID_BYTES]| {
            request(kind, flags, |message| {
                message.extend([family, TCP, 0, 0]);
                message.extend(ESTABLISHED.to_ne_bytes());
                message.extend(id);
            })
        };
        // Without the cookie from the list, a request for a socket that has closed would hit the listener.
        let mut ids = Vec::new();
        kernel.exchange(&about(LIST_SOCKETS, DUMP, [0; SOCKET_ID_BYTES]), |answer| {
            let id = bytes_at::<SOCKET_ID_BYTES>(answer, 4);
            ids.extend(
                id.filter(|id| read_socket(family, id).is_some_and(|end| ends.contains(&end))),
            );
        })?;
        for id in ids {
            match kernel.exchange(&about(DESTROY_SOCKET, 0, id), |_| {}) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => {}
            }
        }
    }
    Ok(())
}

fn read_socket(family: u8, id: &[u8]) -> Option<End> {
    let length = if family == IPV4.number { 4 } else { 16 };
    let address = |port_at, at: usize| {
        let address = ip_address(id.get(at..at + length)?)?.to_canonical();
        Some(SocketAddr::new(address, u16::from_be_bytes(bytes_at(id, port_at)?)))
    };
    Some(End { own: address(0, 4)?, peer: address(2, 20)? })
}

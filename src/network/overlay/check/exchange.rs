//! Sends packets of several lengths to all other hosts, and receives theirs.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use base::netns::Namespace;
use tokio::net::UdpSocket;
use tokio::time::{Instant, MissedTickBehavior, interval, timeout_at};

use super::records::Request;

/// The port of all hosts. No other program is in the network of a check.
pub(crate) const PORT: u16 = 4789;
/// How long a host waits for packets. Others may see the request later.
pub(super) const EXCHANGE_MAX: Duration = Duration::from_secs(5);
/// How often packets are repeated. Each length in [`LINK_MTUS`] is sent at least once in
/// [`EXCHANGE_MAX`].
const REPEAT_INTERVAL: Duration = Duration::from_millis(250);
const _: () = assert!(REPEAT_INTERVAL.as_millis() * 16 < EXCHANGE_MAX.as_millis());
/// The headers of IPv4 and UDP.
const HEADER_BYTES: u32 = 28;
/// The length of a packet that passes everywhere.
pub(crate) const SHORT: u32 = 100;
/// Common limits for the length of packets: those of Ethernet, of tunnels, and of clouds. If packets of
/// full length get lost, these show how long they may be.
const LINK_MTUS: [u32; 15] =
    [8900, 8500, 1500, 1492, 1480, 1476, 1460, 1450, 1440, 1420, 1400, 1380, 1350, 1300, 1280];

/// Opens the socket of this host in the network of a check. The network exists as long as the socket.
pub(crate) async fn open(namespace: &Namespace, address: Ipv4Addr) -> io::Result<UdpSocket> {
    let bind = move || {
        let socket = std::net::UdpSocket::bind((address, PORT))?;
        socket.set_nonblocking(true)?;
        Ok(socket)
    };
    UdpSocket::from_std(namespace.run(bind).await?)
}

/// Sends packets to all other hosts until this future is dropped. `own` is the index of this host.
pub(super) async fn send(socket: &UdpSocket, request: &Request, own: usize) -> Infallible {
    let mut packet = vec![0; payload(request.mtu).max(payload(SHORT))];
    let id = request.lease.0.as_bytes();
    packet[..id.len()].copy_from_slice(id);
    let between = lengths_between(request.mtu, request.overhead());
    let mut between = between.iter().cycle();
    let mut ticks = interval(REPEAT_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let lengths = [Some(SHORT), Some(request.mtu), between.next().copied()];
        for (_, peer) in request.hosts.iter().enumerate().filter(|(index, _)| *index != own) {
            for length in lengths.into_iter().flatten() {
                let sent = socket.send_to(&packet[..payload(length)], (peer.address, PORT)).await;
                if let Err(error) = sent {
                    tracing::debug!(host = peer.name, length, %error, "cannot send a test packet");
                }
            }
        }
    }
}

/// Receives packets until those of full length have come from all hosts, or for [`EXCHANGE_MAX`].
/// Returns the longest one of each host.
pub(super) async fn receive(
    socket: &UdpSocket,
    request: &Request,
    own: usize,
) -> io::Result<Vec<u32>> {
    let hosts = request.hosts.iter().enumerate();
    let hosts: BTreeMap<IpAddr, usize> =
        hosts.map(|(index, peer)| (peer.address.into(), index)).collect();
    let mut longest = vec![0; request.hosts.len()];
    let until = Instant::now() + EXCHANGE_MAX;
    let mut packet = vec![0; usize::from(u16::MAX)];
    let is_missing = |(index, longest): (usize, &u32)| index != own && *longest < request.mtu;
    while longest.iter().enumerate().any(is_missing) {
        let Ok(received) = timeout_at(until, socket.recv_from(&mut packet)).await else { break };
        let (length, from) = received?;
        let is_current = packet[..length].starts_with(request.lease.0.as_bytes());
        if let Some(index) = hosts.get(&from.ip()).filter(|_| is_current) {
            let length = u32::try_from(length).unwrap_or_default() + HEADER_BYTES;
            longest[*index] = length.max(longest[*index]);
        }
    }
    Ok(longest)
}

/// The number of bytes that a packet of this length carries.
pub(crate) fn payload(length: u32) -> usize {
    let length = length.clamp(SHORT, u16::MAX.into()) - HEADER_BYTES;
    usize::try_from(length).unwrap_or_default()
}

/// The lengths of packets that may pass where one of length `mtu` doesn't.
fn lengths_between(mtu: u32, overhead: u32) -> Vec<u32> {
    let lengths = LINK_MTUS.iter().map(|link| link - overhead);
    lengths.filter(|length| *length < mtu).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn packets_have_sensible_lengths() {
        assert_eq!(payload(1450), 1422);
        assert_eq!((payload(0), payload(u32::MAX)), (72, 65_507));
        assert_eq!(lengths_between(1450, 50).first(), Some(&1442));
        assert_eq!(lengths_between(8951, 50).first(), Some(&8850));
        assert!(lengths_between(1000, 50).is_empty());
    }
}

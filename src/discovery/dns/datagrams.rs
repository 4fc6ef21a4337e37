//! The UDP socket. It receives up to 16 requests with one system call, and sends their responses
//! with another. Source: recvmmsg(2), sendmmsg(2).
//!
//! A response must have the source address that the request was sent to, because clients ignore
//! responses from other addresses (RFC 2181, section 4.1). If a socket is bound to one address, the
//! operating system sets this source. If the socket is bound to all addresses, the operating system
//! reports the destination of each request, and this module sets that address as the source of the
//! response. Source: ip(7), `IP_PKTINFO`; RFC 3542, section 6.1.

use std::io::{self, IoSlice, IoSliceMut};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::fd::AsRawFd;

use nix::libc::{in_addr, in_pktinfo, in6_addr, in6_pktinfo};
use nix::sys::socket::sockopt::{Ipv4PacketInfo, Ipv6RecvPacketInfo};
use nix::sys::socket::{
    ControlMessage, ControlMessageOwned, MsgFlags, MultiHeaders, RecvMsg, SockaddrStorage,
    recvmmsg, sendmmsg, sendmsg, setsockopt,
};
use tokio::io::Interest;
use tokio::net::UdpSocket;

use super::server::REQUEST_BYTES_MAX;

/// Maximum number of datagrams that are received with one system call.
const BATCH_MAX: usize = 16;

/// Memory for the datagrams of one system call.
pub(super) struct Buffers(Box<[[u8; REQUEST_BYTES_MAX]]>);

impl Buffers {
    pub(super) fn new() -> Self {
        Self(vec![[0; REQUEST_BYTES_MAX]; BATCH_MAX].into())
    }
}

type Headers = MultiHeaders<SockaddrStorage>;

/// The source and the destination of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Origin {
    pub(super) from: SocketAddr,
    /// The address that the request was sent to. `None` if the socket doesn't report it, for
    /// instance because it is bound to one address.
    to: Option<LocalAddress>,
}

/// An address of this host.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum LocalAddress {
    V4(Ipv4Addr),
    /// The number is the index of the interface if the address is link-local, because such an
    /// address is ambiguous without the interface. Otherwise the number is 0, so that routing
    /// chooses the interface. If a socket serves both address families, IPv4 addresses are stored
    /// as IPv4-mapped IPv6 addresses.
    V6(Ipv6Addr, u32),
}

/// A response that was in the cache.
struct CachedResponse {
    bytes: Vec<u8>,
    origin: Origin,
    /// The position of the buffer that holds the request.
    buffer: usize,
    request_bytes: usize,
}

/// Requests that were not answered from the cache, or whose response could not be sent immediately.
pub(super) type Unanswered = Vec<(Vec<u8>, Origin)>;

/// A UDP socket of the DNS server.
pub(super) struct Socket {
    udp: UdpSocket,
    /// Whether the socket reports the destination of each datagram.
    reports_destination: bool,
}

impl Socket {
    pub(super) fn new(udp: UdpSocket) -> Self {
        let reports_destination = enable_destination(&udp).unwrap_or_else(|error| {
            tracing::warn!(%error, "DNS responses may have the wrong source address");
            false
        });
        Self { udp, reports_destination }
    }

    /// Waits until there is a datagram to receive. The future can be dropped at any time.
    pub(super) async fn readable(&self) -> io::Result<()> {
        self.udp.readable().await
    }

    /// Receives requests without waiting, sends the responses that `answer` returns, and adds the
    /// other requests to `unanswered`. Returns `Ok` if the socket may have more requests, and the
    /// error `WouldBlock` if it has none.
    pub(super) fn exchange(
        &self,
        buffers: &mut Buffers,
        unanswered: &mut Unanswered,
        answer: impl Fn(&[u8], SocketAddr) -> Option<Vec<u8>>,
    ) -> io::Result<()> {
        // An incomplete batch means that the socket is empty, so a second call is not necessary.
        self.udp.try_io(Interest::READABLE, || match self.receive(buffers, unanswered, answer)? {
            BATCH_MAX => Ok(()),
            _ => Err(io::ErrorKind::WouldBlock.into()),
        })
    }

    /// Does the work of [`Socket::exchange`], and returns the number of datagrams that were
    /// received.
    fn receive(
        &self,
        buffers: &mut Buffers,
        unanswered: &mut Unanswered,
        answer: impl Fn(&[u8], SocketAddr) -> Option<Vec<u8>>,
    ) -> io::Result<usize> {
        // `in6_pktinfo` is longer than `in_pktinfo`, so the space is enough for both families.
        let control = self.reports_destination.then(|| nix::cmsg_space!(in6_pktinfo));
        let mut headers = Headers::preallocate(BATCH_MAX, control);
        let mut parts: Vec<_> = buffers.0.iter_mut().map(|part| [IoSliceMut::new(part)]).collect();
        let (fd, flags) = (self.udp.as_raw_fd(), MsgFlags::MSG_DONTWAIT);
        let received = recvmmsg(fd, &mut headers, parts.iter_mut(), flags, None)?;
        let (mut count, mut responses) = (0, Vec::with_capacity(BATCH_MAX));
        let mut all_reported = true;
        for datagram in received {
            let buffer = count;
            count += 1;
            let to = if self.reports_destination { destination(&datagram) } else { None };
            all_reported &= to.is_some();
            let Some(from) = datagram.address.as_ref().and_then(address) else { continue };
            let (origin, request) =
                (Origin { from, to }, datagram.iovs().next().unwrap_or_default());
            match answer(request, from) {
                Some(bytes) => {
                    let request_bytes = request.len();
                    responses.push(CachedResponse { bytes, origin, buffer, request_bytes });
                }
                None => unanswered.push((request.to_vec(), origin)),
            }
        }
        // The same headers are used to send the responses. If no destination was reported with a
        // request, its header has no space for a source address.
        let can_send = all_reported || !self.reports_destination;
        let sent = if can_send { self.send_all(&mut headers, &mut responses) } else { 0 };
        let request = |response: &CachedResponse| {
            buffers.0[response.buffer][..response.request_bytes].to_vec()
        };
        unanswered
            .extend(responses[sent..].iter().map(|response| (request(response), response.origin)));
        Ok(count)
    }

    /// Sorts the responses by source address and sends them, with one system call for each address.
    /// Returns the number of responses that were sent, which are the first ones in the new order.
    fn send_all(&self, headers: &mut Headers, responses: &mut [CachedResponse]) -> usize {
        responses.sort_by_key(|response| response.origin.to);
        let mut all_sent = 0;
        for group in responses.chunk_by(|one, other| one.origin.to == other.origin.to) {
            let sent = self.send_group(headers, group);
            all_sent += sent;
            if sent < group.len() {
                break;
            }
        }
        all_sent
    }

    /// Sends responses that have the same source address. `headers` are the headers that the
    /// requests were received with: nix takes the number of messages from them, and writes the
    /// source address into their memory.
    fn send_group(&self, headers: &mut Headers, responses: &[CachedResponse]) -> usize {
        let parts: Vec<_> =
            responses.iter().map(|response| [IoSlice::new(&response.bytes)]).collect();
        let to: Vec<_> =
            responses.iter().map(|response| Some(response.origin.from.into())).collect();
        let local = responses.first().and_then(|response| response.origin.to);
        let sent = self.udp.try_io(Interest::WRITABLE, || {
            let (fd, flags) = (self.udp.as_raw_fd(), MsgFlags::MSG_DONTWAIT);
            with_source(local, |source| {
                Ok(sendmmsg(fd, headers, &parts, &to, source, flags)?.count())
            })
        });
        sent.unwrap_or(0)
    }

    /// Sends one response. Waits until the operating system accepts it.
    pub(super) async fn send(&self, bytes: &[u8], origin: Origin) -> io::Result<()> {
        if origin.to.is_some() {
            let send = || self.send_from(bytes, origin);
            match self.udp.async_io(Interest::WRITABLE, send).await {
                Ok(()) => return Ok(()),
                // Either the request was sent to a broadcast address, or the host no longer has the
                // address that the request was sent to.
                Err(error) => {
                    tracing::debug!(?origin, %error, "cannot set the source of a response");
                }
            }
        }
        self.udp.send_to(bytes, origin.from).await.map(drop)
    }

    fn send_from(&self, bytes: &[u8], origin: Origin) -> io::Result<()> {
        let (fd, to) = (self.udp.as_raw_fd(), SockaddrStorage::from(origin.from));
        let parts = [IoSlice::new(bytes)];
        with_source(origin.to, |source| {
            sendmsg(fd, &parts, source, MsgFlags::MSG_DONTWAIT, Some(&to))?;
            Ok(())
        })
    }
}

/// If the socket is bound to all addresses, makes it report the destination of each datagram.
/// Returns whether the socket reports destinations.
fn enable_destination(udp: &UdpSocket) -> io::Result<bool> {
    match udp.local_addr()? {
        SocketAddr::V4(at) if at.ip().is_unspecified() => setsockopt(udp, Ipv4PacketInfo, &true)?,
        SocketAddr::V6(at) if at.ip().is_unspecified() => {
            setsockopt(udp, Ipv6RecvPacketInfo, &true)?;
        }
        SocketAddr::V4(_) | SocketAddr::V6(_) => return Ok(false),
    }
    Ok(true)
}

/// The local address that a datagram was sent to.
fn destination(datagram: &RecvMsg<'_, '_, SockaddrStorage>) -> Option<LocalAddress> {
    datagram.cmsgs().ok()?.find_map(|message| match message {
        // Linux reports two addresses. If the datagram was sent to a broadcast address, only
        // `ipi_spec_dst` can be the source of a response.
        ControlMessageOwned::Ipv4PacketInfo(info) => {
            Some(LocalAddress::V4(Ipv4Addr::from(info.ipi_spec_dst.s_addr.to_ne_bytes())))
        }
        ControlMessageOwned::Ipv6PacketInfo(info) => {
            let address = Ipv6Addr::from(info.ipi6_addr.s6_addr);
            let interface = if address.is_unicast_link_local() { info.ipi6_ifindex } else { 0 };
            Some(LocalAddress::V6(address, interface))
        }
        _ => None,
    })
}

/// Calls `send` with the control message that sets `local` as the source of a datagram. If `local`
/// is `None`, there is no control message, and routing chooses the source.
fn with_source<T>(local: Option<LocalAddress>, send: impl FnOnce(&[ControlMessage<'_>]) -> T) -> T {
    match local {
        None => send(&[]),
        Some(LocalAddress::V4(address)) => {
            let address = in_addr { s_addr: u32::from_ne_bytes(address.octets()) };
            let info = in_pktinfo { ipi_ifindex: 0, ipi_spec_dst: address, ipi_addr: address };
            send(&[ControlMessage::Ipv4PacketInfo(&info)])
        }
        Some(LocalAddress::V6(address, interface)) => {
            let address = in6_addr { s6_addr: address.octets() };
            let info = in6_pktinfo { ipi6_addr: address, ipi6_ifindex: interface };
            send(&[ControlMessage::Ipv6PacketInfo(&info)])
        }
    }
}

fn address(from: &SockaddrStorage) -> Option<SocketAddr> {
    let v4 = from.as_sockaddr_in().map(|from| SocketAddr::V4((*from).into()));
    v4.or_else(|| from.as_sockaddr_in6().map(|from| SocketAddr::V6((*from).into())))
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::time::Duration;

    use tokio::time::timeout;

    use super::*;

    const HERE: &str = "127.0.0.1:0";

    /// A socket of the server, and its address for local clients.
    async fn server(address: &str) -> (Socket, SocketAddr) {
        let udp = UdpSocket::bind(address).await.unwrap();
        let port = udp.local_addr().unwrap().port();
        (Socket::new(udp), (Ipv4Addr::LOCALHOST, port).into())
    }

    async fn client() -> (UdpSocket, u16) {
        let socket = UdpSocket::bind(HERE).await.unwrap();
        let port = socket.local_addr().unwrap().port();
        (socket, port)
    }

    /// Receives `count` requests, and returns those without a response.
    async fn receive(
        server: &Socket,
        count: usize,
        answer: fn(&[u8]) -> Option<Vec<u8>>,
    ) -> Vec<(Vec<u8>, Origin)> {
        let (mut unanswered, received) = (Unanswered::new(), Cell::new(0));
        let all = async {
            while received.get() < count {
                server.readable().await.unwrap();
                let exchanged =
                    server.exchange(&mut Buffers::new(), &mut unanswered, |request, _| {
                        received.set(received.get() + 1);
                        answer(request)
                    });
                let kind = exchanged.err().map(|error| error.kind());
                assert!(matches!(kind, None | Some(io::ErrorKind::WouldBlock)), "{kind:?}");
            }
        };
        timeout(Duration::from_secs(10), all).await.expect("all requests arrive");
        assert_eq!(received.get(), count);
        unanswered
    }

    fn ports(unanswered: Vec<(Vec<u8>, Origin)>) -> Vec<(Vec<u8>, u16)> {
        unanswered.into_iter().map(|(request, origin)| (request, origin.from.port())).collect()
    }

    #[tokio::test]
    async fn each_client_gets_its_own_response() {
        for address in [HERE, "[::]:0"] {
            let (server, at) = server(address).await;
            let ((one, _), (other, port)) = (client().await, client().await);
            for (from, text) in [(&one, "one"), (&other, "?"), (&other, ""), (&other, "o")] {
                from.send_to(text.as_bytes(), at).await.unwrap();
            }
            let echo = |request: &[u8]| (request != b"?").then(|| request.to_vec());
            assert_eq!(ports(receive(&server, 4, echo).await), [(b"?".to_vec(), port)]);
            let mut buffer = [0; 8];
            assert_eq!(one.recv_from(&mut buffer).await.unwrap(), (3, at));
            assert_eq!(other.recv_from(&mut buffer).await.unwrap(), (0, at));
            assert_eq!(other.recv_from(&mut buffer).await.unwrap(), (1, at));
        }
    }

    /// Requests to several addresses arrive together. Half of the responses are sent immediately,
    /// the others later.
    #[tokio::test]
    async fn source_of_a_response_is_the_destination_of_its_request() {
        for address in ["0.0.0.0:0", "[::]:0"] {
            let (server, at) = server(address).await;
            let client = client().await.0;
            let asked = (0..12).map(|n| SocketAddr::from(([127, 0, 0, 1 + n % 3], at.port())));
            let asked: Vec<SocketAddr> = asked.collect();
            for (n, to) in (0..).zip(&asked) {
                client.send_to(&[n], to).await.unwrap();
            }
            let even = |request: &[u8]| request[0].is_multiple_of(2).then(|| request.to_vec());
            for (request, origin) in receive(&server, asked.len(), even).await {
                server.send(&request, origin).await.unwrap();
            }
            let mut buffer = [0; 8];
            for _ in &asked {
                let response =
                    timeout(Duration::from_secs(10), client.recv_from(&mut buffer)).await;
                let (_, from) = response.expect("a response to each request").unwrap();
                assert_eq!(from, asked[usize::from(buffer[0])], "{address}");
            }
        }
    }

    /// The source can't be set if it is a broadcast address, or if the host lost the address after
    /// the request.
    #[tokio::test]
    async fn response_is_sent_even_if_its_source_cannot_be_set() {
        let (server, at) = server("0.0.0.0:0").await;
        let (client, port) = client().await;
        let from = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        let to = Some(LocalAddress::V4(Ipv4Addr::new(192, 0, 2, 1)));
        server.send(b"x", Origin { from, to }).await.unwrap();
        assert_eq!(client.recv_from(&mut [0; 8]).await.unwrap(), (1, at));
    }

    #[tokio::test]
    async fn incomplete_and_full_batches_are_received() {
        let ((server, at), (client, port)) = (server(HERE).await, client().await);
        for count in [BATCH_MAX + 1, 1, BATCH_MAX, 1] {
            for _ in 0..count {
                client.send_to(b"x", at).await.unwrap();
            }
            let unanswered = receive(&server, count, |_| None).await;
            assert_eq!(ports(unanswered), vec![(b"x".to_vec(), port); count]);
        }
    }

    /// The operating system refuses to send a response that is too large for a datagram.
    #[tokio::test]
    async fn response_that_cannot_be_sent_does_not_stop_others() {
        let ((server, at), (client, _)) = (server(HERE).await, client().await);
        for text in [b"1", b"2", b"3"] {
            client.send_to(text, at).await.unwrap();
        }
        let answer = |request: &[u8]| Some(vec![0; if request == b"2" { 1 << 16 } else { 1 }]);
        let unanswered = receive(&server, 3, answer).await;
        // The third request is unanswered as well if it was received together with the second.
        assert_eq!(unanswered[0].0, b"2");
        for _ in unanswered.len()..3 {
            assert_eq!(client.recv_from(&mut [0; 8]).await.unwrap(), (1, at));
        }
    }
}

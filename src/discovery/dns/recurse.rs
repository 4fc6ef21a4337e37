//! Forwards requests about names in other domains to the configured recursors.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use base::limits::DNS_RECURSIONS_MAX;
use base::model::shuffle;
use base::time::random;
use tokio::net::{TcpStream, UdpSocket};
use tokio::time::timeout;

use super::fair_semaphore::FairSemaphore;
use super::frame;
use super::options::RecursorOrder;
use super::response::Transport;

/// Maximum length of a response, in bytes. A datagram can't be longer, and over TCP the length of a
/// message has only 16 bits.
const RESPONSE_BYTES_MAX: usize = 65_535;
/// Length of a message's header. Source: RFC 1035, section 4.1.1.
pub(super) const HEADER_BYTES: usize = 12;

#[derive(Debug)]
pub(super) struct Recursors {
    servers: Vec<SocketAddr>,
    timeout: Duration,
    order: RecursorOrder,
    /// Limits the requests that wait for recursors.
    waiting: Arc<FairSemaphore>,
}

impl Recursors {
    /// `timeout` applies to each server separately.
    pub(super) fn new(servers: Vec<SocketAddr>, timeout: Duration, order: RecursorOrder) -> Self {
        Self { servers, timeout, order, waiting: FairSemaphore::new(DNS_RECURSIONS_MAX) }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.servers.is_empty()
    }

    /// Asks one recursor after the other until one returns the code NOERROR or NXDOMAIN. Returns
    /// that response with the id of `request` and with the RA bit.
    ///
    /// Returns `None` if no recursor returns such a code, or if too many requests of this client or
    /// of all clients are already waiting. `request` must be a complete message with one question.
    /// The future can be dropped at any time.
    pub(super) async fn ask(
        &self,
        request: &[u8],
        transport: Transport,
        client: IpAddr,
    ) -> Option<Vec<u8>> {
        let _permit = self.waiting.try_acquire(client)?;
        let mut servers = self.servers.clone();
        if self.order == RecursorOrder::Random {
            shuffle(&mut servers, random());
        }
        for server in &servers {
            match timeout(self.timeout, exchange(*server, request, transport)).await {
                Ok(Ok(response)) if is_final(&response) => return Some(response),
                Ok(Ok(_)) => tracing::debug!(%server, "recursor returned an error code"),
                Ok(Err(error)) => tracing::debug!(%server, %error, "cannot ask recursor"),
                Err(_) => tracing::debug!(%server, timeout = ?self.timeout, "recursor timed out"),
            }
        }
        None
    }
}

/// Sends a request to a recursor and returns its response. The request is sent with a new random
/// id, so that nobody can guess the id and forge a response.
async fn exchange(server: SocketAddr, request: &[u8], transport: Transport) -> io::Result<Vec<u8>> {
    let [low, high, ..] = random().to_le_bytes();
    let mut sent = request.to_vec();
    sent[..2].copy_from_slice(&[low, high]);
    let mut response = match transport {
        Transport::Udp => over_udp(server, &sent).await?,
        Transport::Tcp => over_tcp(server, &sent).await?,
    };
    let is_truncated = response[2] & 0b10 != 0;
    if transport == Transport::Udp && is_truncated {
        response = over_tcp(server, &sent).await?;
    }
    response[..2].copy_from_slice(&request[..2]);
    response[3] |= 0x80; // RA
    Ok(response)
}

async fn over_udp(server: SocketAddr, request: &[u8]) -> io::Result<Vec<u8>> {
    let any: IpAddr = match server {
        SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let socket = UdpSocket::bind((any, 0)).await?;
    socket.connect(server).await?;
    socket.send(request).await?;
    let mut buffer = vec![0; RESPONSE_BYTES_MAX];
    loop {
        let length = socket.recv(&mut buffer).await?;
        // Any other datagram is forged or late. Ignore it, because the response may still arrive.
        if is_response(&buffer[..length], request) {
            buffer.truncate(length);
            return Ok(buffer);
        }
    }
}

async fn over_tcp(server: SocketAddr, request: &[u8]) -> io::Result<Vec<u8>> {
    let mut stream = TcpStream::connect(server).await?;
    frame::write(&mut stream, request).await?;
    match frame::read(&mut stream, RESPONSE_BYTES_MAX).await? {
        Some(response) if is_response(&response, request) => Ok(response),
        Some(_) => {
            let text = "the recursor sent a response to another request";
            Err(io::Error::new(io::ErrorKind::InvalidData, text))
        }
        None => Err(io::ErrorKind::UnexpectedEof.into()),
    }
}

/// Whether `response` answers `request`. The response must have the same id. Unless the response is
/// an error, it must also have the same question.
pub(super) fn is_response(response: &[u8], request: &[u8]) -> bool {
    let is_message = response.len() >= HEADER_BYTES && response[2] & 0x80 != 0;
    if !is_message || response[..2] != request[..2] {
        return false;
    }
    if !is_final(response) {
        return true;
    }
    let Some(end) = question_end(request) else { return false };
    response
        .get(HEADER_BYTES..end)
        .is_some_and(|question| question.eq_ignore_ascii_case(&request[HEADER_BYTES..end]))
}

/// Whether the code is NOERROR or NXDOMAIN, so that no other server needs to be asked.
fn is_final(response: &[u8]) -> bool {
    matches!(response[3] & 0x0f, 0 | 3)
}

/// The position after the first question in a message. `None` if the question is incomplete or its
/// name is compressed.
pub(super) fn question_end(message: &[u8]) -> Option<usize> {
    let mut at = HEADER_BYTES;
    loop {
        match *message.get(at)? {
            0 => break,
            length @ 1..=63 => at += usize::from(length) + 1,
            _ => return None,
        }
    }
    let end = at + 5; // the root label, the type and the class
    (end <= message.len()).then_some(end)
}

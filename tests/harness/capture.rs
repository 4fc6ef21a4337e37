//! Captures the packets between the hosts of a test network and searches them for given words.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{ErrorKind, Read as _};
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use socket2::{Domain, Protocol, Socket, Type};

use super::Network;

/// `ETH_P_ALL` (all protocols), in network byte order.
const EVERY_PROTOCOL: u16 = 3_u16.to_be();
/// Larger than any packet, including one that is segmented only when it is sent.
const PACKET_BYTES_MAX: usize = 128 * 1024;
/// The requested size of the receive buffer. The kernel may grant less.
const BUFFER_BYTES: usize = 64 * 1024 * 1024;
/// How often the reader checks for the stop signal.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Bytes of an Ethernet header.
const ETHERNET: usize = 14;
/// The IP protocol numbers of TCP and UDP.
const TCP: u8 = 6;
const UDP: u8 = 17;

/// A capture that is running.
pub(crate) struct Capture {
    stop: Arc<AtomicBool>,
    reader: JoinHandle<Captured>,
}

/// The result of a capture.
#[derive(Debug, Default)]
pub(crate) struct Captured {
    /// Bytes by protocol and port. The lower of a packet's two ports is treated as the server's.
    pub(crate) bytes: BTreeMap<(&'static str, u16), usize>,
    /// The words that were found, each with the protocols and ports that carried it.
    pub(crate) found: BTreeMap<String, BTreeSet<(&'static str, u16)>>,
}

impl Capture {
    /// Starts to capture all traffic on the switch and to search it for `words`. The calling thread
    /// must be inside the network, as it is in [`super::on_network`]. Packets of the test itself
    /// are ignored.
    pub(crate) fn start(network: &Network, words: &[String]) -> Self {
        let protocol = Some(Protocol::from(i32::from(EVERY_PROTOCOL)));
        let socket = Socket::new(Domain::PACKET, Type::RAW, protocol).expect("a packet socket");
        socket.set_recv_buffer_size(BUFFER_BYTES).expect("the buffer size can be set");
        socket.set_read_timeout(Some(POLL_INTERVAL)).expect("the timeout can be set");
        let hosts = network.hosts().iter().map(super::Host::address).collect();
        let (stop, words) = (Arc::new(AtomicBool::new(false)), words.to_vec());
        let stop_requested = Arc::clone(&stop);
        let reader = std::thread::spawn(move || read(socket, &stop_requested, &hosts, &words));
        Self { stop, reader }
    }

    /// Stops the capture and returns its result.
    pub(crate) fn stop(self) -> Captured {
        self.stop.store(true, Ordering::Relaxed);
        self.reader.join().expect("the reader did not panic")
    }
}

fn read(
    mut socket: Socket,
    stop: &AtomicBool,
    hosts: &BTreeSet<Ipv4Addr>,
    words: &[String],
) -> Captured {
    let mut captured = Captured::default();
    let mut buffer = vec![0; PACKET_BYTES_MAX];
    while !stop.load(Ordering::Relaxed) {
        let length = match socket.read(&mut buffer) {
            Ok(length) => length,
            Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => 0,
            Err(error) => panic!("the capture fails: {error}"),
        };
        let Some((channel, payload)) = inter_host_payload(hosts, &buffer[..length]) else {
            continue;
        };
        *captured.bytes.entry(channel).or_default() += payload.len();
        for word in words {
            if payload.windows(word.len()).any(|part| part == word.as_bytes()) {
                captured.found.entry(word.clone()).or_default().insert(channel);
            }
        }
    }
    captured
}

/// Returns the protocol, port and payload of a packet, if it goes from one host to another.
///
/// Source: RFC 791, section 3.1.
fn inter_host_payload<'a>(
    hosts: &BTreeSet<Ipv4Addr>,
    packet: &'a [u8],
) -> Option<((&'static str, u16), &'a [u8])> {
    let ip = packet.get(ETHERNET..)?;
    let address = |at: usize| Some(Ipv4Addr::from(<[u8; 4]>::try_from(ip.get(at..at + 4)?).ok()?));
    let is_v4 = packet.get(12..ETHERNET)? == [8, 0];
    if !is_v4 || !hosts.contains(&address(12)?) || !hosts.contains(&address(16)?) {
        return None;
    }
    let payload = ip.get(usize::from(ip[0] & 0x0f) * 4..)?;
    let port =
        |at: usize| Some(u16::from_be_bytes(<[u8; 2]>::try_from(payload.get(at..at + 2)?).ok()?));
    let protocol = match ip[9] {
        TCP => "tcp",
        UDP => "udp",
        _ => return None,
    };
    Some(((protocol, port(0)?.min(port(2)?)), payload))
}

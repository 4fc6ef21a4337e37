//! A long line between hosts of a test network.
//!
//! The routes of these hosts lead to one more host, where this process receives each packet of TCP or UDP, and
//! drops it or sends it on later. That needs no `netem`, which some kernels lack.

use std::io::Read as _;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::Duration;

use socket2::{Domain, Protocol, Socket, Type};
use tokio::time::Instant;

use super::{Host, Rng};

const PACKETS_IN_FLIGHT_MAX: usize = 10_000;

/// `ETH_P_IP` in network byte order, `IPPROTO_RAW`, `IPPROTO_TCP` and `IPPROTO_UDP`.
const IPV4: u16 = 0x0800_u16.to_be();
const RAW: i32 = 255;
const TCP: u8 = 6;
const UDP: u8 = 17;

/// What a carrier does with packets.
pub(crate) struct Line {
    /// Packets for other addresses are dropped.
    pub(crate) reachable: Vec<Ipv4Addr>,
    pub(crate) round_trip: Duration,
    /// One of this many packets is lost, in each direction.
    pub(crate) loss: Option<usize>,
}

/// Carries packets. Its threads end soon after it is dropped.
pub(crate) struct Carrier(Arc<State>);

#[derive(Default)]
struct State {
    is_cut: AtomicBool,
    packets: AtomicUsize,
    lost: AtomicUsize,
}

struct Packet {
    due: Instant,
    to: Ipv4Addr,
    bytes: Vec<u8>,
}

impl Carrier {
    /// Carries the packets that are routed to `host`.
    pub(crate) fn start(host: &Host, line: Line) -> Self {
        let (input, output) = host.inside(|| {
            std::fs::write("/proc/sys/net/ipv4/ip_forward", "0").unwrap();
            let input = Socket::new(Domain::PACKET, Type::DGRAM, Some(i32::from(IPV4).into()));
            let output = Socket::new(Domain::IPV4, Type::RAW, Some(Protocol::from(RAW)));
            (input.unwrap(), output.unwrap())
        });
        input.set_recv_buffer_size(16 << 20).unwrap();
        input.set_read_timeout(Some(Duration::from_millis(100))).unwrap();
        let state = Arc::new(State::default());
        let shared = Arc::clone(&state);
        let (sender, receiver) = sync_channel(PACKETS_IN_FLIGHT_MAX);
        std::thread::spawn(move || receive(input, &line, &shared, &sender));
        std::thread::spawn(move || deliver(&output, receiver));
        Self(state)
    }

    /// Silently drops all packets, or ends that.
    pub(crate) fn set_cut(&self, is_cut: bool) {
        self.0.is_cut.store(is_cut, Ordering::Relaxed);
    }

    /// How many packets were lost by chance, and of how many.
    pub(crate) fn losses(&self) -> (usize, usize) {
        (self.0.lost.load(Ordering::Relaxed), self.0.packets.load(Ordering::Relaxed))
    }
}

fn receive(mut input: Socket, line: &Line, state: &Arc<State>, queue: &SyncSender<Packet>) {
    let (mut buffer, mut random) = (vec![0; 1 << 16], Rng::new(54));
    while Arc::strong_count(state) > 1 {
        let Ok(length) = input.read(&mut buffer) else { continue };
        let due = Instant::now() + line.round_trip / 2;
        let to = Ipv4Addr::new(buffer[16], buffer[17], buffer[18], buffer[19]);
        let is_carried = matches!(buffer[9], TCP | UDP) && line.reachable.contains(&to);
        if !is_carried || state.is_cut.load(Ordering::Relaxed) {
            continue;
        }
        state.packets.fetch_add(1, Ordering::Relaxed);
        if line.loss.is_some_and(|loss| random.below(loss) == 0) {
            state.lost.fetch_add(1, Ordering::Relaxed);
            continue;
        }
        let mut bytes = buffer[..length].to_vec();
        set_checksum(&mut bytes);
        queue.send(Packet { due, to, bytes }).expect("packets are delivered");
    }
}

fn deliver(output: &Socket, queue: Receiver<Packet>) {
    for Packet { due, to, bytes } in queue {
        while let Some(left) = due.checked_duration_since(Instant::now()) {
            std::thread::park_timeout(left);
        }
        if let Err(error) = output.send_to(&bytes, &SocketAddr::from((to, 0)).into()) {
            println!("a packet of {} bytes for {to} was not sent: {error}", bytes.len());
        }
    }
}

/// The sender has left the checksum to its network card, and a virtual one computes none.
fn set_checksum(packet: &mut [u8]) {
    let header_length = usize::from(packet[0] & 0xf) * 4;
    let (header, segment) = packet.split_at_mut(header_length);
    if header[9] == UDP {
        return segment[6..8].fill(0); // UDP may go without one
    }
    segment[16..18].fill(0);
    let word = |pair: &[u8]| usize::from(pair[0]) * 256 + usize::from(*pair.get(1).unwrap_or(&0));
    let words = header[12..20].chunks(2).chain(segment.chunks(2)).map(word);
    let mut sum = words.sum::<usize>() + usize::from(TCP) + segment.len();
    while sum > 0xffff {
        sum = (sum & 0xffff) + (sum >> 16);
    }
    segment[16..18].copy_from_slice(&(!u16::try_from(sum).unwrap()).to_be_bytes());
}

//! A slow and lossy network between three sites, of which the last is behind NAT.
//!
//! All hosts share the switch of a [`Network`], so the test reaches each without delay. Their routes to other
//! sites lead to one more host, where this process receives each TCP packet, and drops it or sends it on
//! later. That needs no `netem`, which some kernels lack. The last site's routes pass a router that
//! masquerades, and the addresses behind it are unreachable from outside.

use std::io::Read as _;
use std::net::{Ipv4Addr, SocketAddr};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::Duration;

use socket2::{Domain, Protocol, Socket, Type};
use tokio::time::Instant;

use crate::harness::{Host, Network, Rng};

/// Three hosts for each site, the router with NAT, and the carrier.
pub(super) const HOSTS: u8 = 11;
const ROUTER: usize = 9;
const CARRIER: usize = 10;
/// The site behind NAT.
pub(super) const PRIVATE: usize = 2;

pub(super) const ROUND_TRIP: Duration = Duration::from_millis(80);
/// One of this many packets is lost, in each direction.
const LOSS: usize = 100;
const PACKETS_IN_FLIGHT_MAX: usize = 10_000;

/// `ETH_P_IP` in network byte order, `IPPROTO_RAW` and `IPPROTO_TCP`.
const IPV4: u16 = 0x0800_u16.to_be();
const RAW: i32 = 255;
const TCP: u8 = 6;

/// The network. Its threads end soon after it is dropped.
pub(super) struct Internet {
    network: Network,
    state: Arc<State>,
}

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

impl Internet {
    /// Takes a network of [`HOSTS`] hosts.
    pub(super) fn new(network: Network) -> Self {
        let hosts = network.hosts();
        add_routes(hosts);
        let (input, output) = hosts[CARRIER].inside(|| {
            let input = Socket::new(Domain::PACKET, Type::DGRAM, Some(i32::from(IPV4).into()));
            let output = Socket::new(Domain::IPV4, Type::RAW, Some(Protocol::from(RAW)));
            (input.unwrap(), output.unwrap())
        });
        input.set_recv_buffer_size(16 << 20).unwrap();
        input.set_read_timeout(Some(Duration::from_millis(100))).unwrap();
        let public = hosts[..PRIVATE * 3].iter().chain([&hosts[ROUTER]]);
        let public: Vec<Ipv4Addr> = public.map(Host::address).collect();
        let state = Arc::new(State::default());
        let shared = Arc::clone(&state);
        let (sender, receiver) = sync_channel(PACKETS_IN_FLIGHT_MAX);
        std::thread::spawn(move || receive(input, &public, &shared, &sender));
        std::thread::spawn(move || deliver(&output, receiver));
        Self { network, state }
    }

    /// The hosts of a site.
    pub(super) fn hosts(&self, site: usize) -> &[Host] {
        &self.network.hosts()[site * 3..][..3]
    }

    /// Silently drops all packets between the sites, or ends that.
    pub(super) fn set_cut(&self, is_cut: bool) {
        self.state.is_cut.store(is_cut, Ordering::Relaxed);
    }

    /// How many packets were lost by chance, and of how many.
    pub(super) fn losses(&self) -> (usize, usize) {
        (self.state.lost.load(Ordering::Relaxed), self.state.packets.load(Ordering::Relaxed))
    }
}

/// Silently drops all packets of a host, so that its kernel can't report the end of a process.
pub(super) fn unplug(host: &Host) {
    nft(
        host,
        "add table ip dead; add chain ip dead i { type filter hook input priority 0; policy drop; }; \
         add chain ip dead o { type filter hook output priority 0; policy drop; }",
    );
}

/// Undoes [`unplug`].
pub(super) fn plug_in(host: &Host) {
    nft(host, "delete table ip dead");
}

fn nft(host: &Host, script: &str) {
    let status = host.inside(|| Command::new("nft").arg(script).status());
    assert!(status.expect("nft starts").success(), "nft {script}");
}

fn add_routes(hosts: &[Host]) {
    for (at, host) in hosts[..CARRIER].iter().enumerate() {
        let site = (at / 3).min(PRIVATE);
        let gateway = hosts[if at / 3 == PRIVATE { ROUTER } else { CARRIER }].address();
        let foreign = (0..CARRIER).filter(|other| (other / 3).min(PRIVATE) != site);
        let route = |other: usize| format!("route add {} via {gateway}", hosts[other].address());
        // Without this, the carrier would receive packets that are too large to be sent on.
        let segments = "link set eth0 gso_max_segs 1".to_owned();
        host.ip(&foreign.map(route).chain([segments]).collect::<Vec<_>>());
    }
    for (at, name, value) in [
        (CARRIER, "ip_forward", "0"),
        (ROUTER, "ip_forward", "1"),
        (ROUTER, "conf/all/send_redirects", "0"),
        (ROUTER, "conf/eth0/send_redirects", "0"),
    ] {
        hosts[at].inside(|| std::fs::write(format!("/proc/sys/net/ipv4/{name}"), value)).unwrap();
    }
    nft(
        &hosts[ROUTER],
        "add table ip router; add chain ip router i { type filter hook input priority 0; policy drop; }; \
         add chain ip router o { type nat hook postrouting priority 100; }; add rule ip router o masquerade",
    );
}

fn receive(mut input: Socket, public: &[Ipv4Addr], state: &Arc<State>, queue: &SyncSender<Packet>) {
    let (mut buffer, mut random) = (vec![0; 1 << 16], Rng::new(54));
    while Arc::strong_count(state) > 1 {
        let Ok(length) = input.read(&mut buffer) else { continue };
        let due = Instant::now() + ROUND_TRIP / 2;
        let to = Ipv4Addr::new(buffer[16], buffer[17], buffer[18], buffer[19]);
        if buffer[9] != TCP || !public.contains(&to) || state.is_cut.load(Ordering::Relaxed) {
            continue;
        }
        state.packets.fetch_add(1, Ordering::Relaxed);
        if random.below(LOSS) == 0 {
            state.lost.fetch_add(1, Ordering::Relaxed);
            continue;
        }
        let mut bytes = buffer[..length].to_vec();
        set_tcp_checksum(&mut bytes);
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
fn set_tcp_checksum(packet: &mut [u8]) {
    let header_length = usize::from(packet[0] & 0xf) * 4;
    let (header, segment) = packet.split_at_mut(header_length);
    segment[16..18].fill(0);
    let word = |pair: &[u8]| usize::from(pair[0]) * 256 + usize::from(*pair.get(1).unwrap_or(&0));
    let words = header[12..20].chunks(2).chain(segment.chunks(2)).map(word);
    let mut sum = words.sum::<usize>() + usize::from(TCP) + segment.len();
    while sum > 0xffff {
        sum = (sum & 0xffff) + (sum >> 16);
    }
    segment[16..18].copy_from_slice(&(!u16::try_from(sum).unwrap()).to_be_bytes());
}

//! A software switch that simulates a bad network. Each link has its own delay, jitter, loss,
//! duplication, reordering, corruption and rate limit.
//!
//! Each host has a TAP device that is connected to this switch. A seed determines what happens to
//! the packets, but not their timing, so two runs are similar but not identical.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use parking_lot::Mutex;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::time::{ClockId, clock_gettime};
use serde::{Deserialize, Serialize};
use tappers::Tap;

use super::LabError;
use crate::random::Random;

/// The switch checks at least this often whether it should stop or its rules have changed.
const POLL_INTERVAL_US: u64 = 50_000;
/// The maximum number of packets in flight. Further packets are dropped.
const QUEUE_MAX: usize = 50_000;
/// On a rate-limited link, a packet that would wait longer than this is dropped.
const QUEUE_DELAY_US_MAX: u64 = 500_000;
/// The maximum size of a frame from a device, in bytes.
const FRAME_BYTES_MAX: usize = 65_600;
/// The maximum number of frames read from one device before the next device is served.
const BURST: usize = 64;

/// The quality of a network link. Probabilities are in parts per million.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkQuality {
    /// The delay of a packet, in microseconds.
    pub delay_us: u32,
    /// The maximum additional random delay, in microseconds.
    pub jitter_us: u32,
    /// The probability that a packet is lost.
    pub loss: u32,
    /// The probability that a packet is duplicated.
    pub duplicate: u32,
    /// The probability that a packet is overtaken by later ones.
    pub reorder: u32,
    /// The probability that one bit of a packet is flipped. Only a checksum protects the process
    /// from such a packet, so a run has no corruption unless it asks for it.
    pub corrupt: u32,
    /// The rate limit in bits per second, or 0 for no limit.
    pub rate_bits: u64,
}

impl LinkQuality {
    /// A link without any faults.
    pub const PERFECT: Self = Self {
        delay_us: 0,
        jitter_us: 0,
        loss: 0,
        duplicate: 0,
        reorder: 0,
        corrupt: 0,
        rate_bits: 0,
    };
}

/// The switch's rules and counters. Ports are numbered from 0.
#[derive(Debug, Default)]
pub(crate) struct Rules {
    pub(crate) cut: BTreeSet<(usize, usize)>,
    pub(crate) link_quality: BTreeMap<(usize, usize), LinkQuality>,
    /// The number of packets that cuts have dropped so far.
    pub(crate) cut_packets: u64,
}

/// A switch that runs on its own thread until it is dropped.
#[derive(Debug)]
pub(crate) struct Switch {
    pub(crate) rules: Arc<Mutex<Rules>>,
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl Switch {
    /// Starts a switch that connects the given devices.
    pub(crate) fn start(taps: Vec<Tap>, seed: u64) -> Result<Self, LabError> {
        let (rules, stop) = (Arc::<Mutex<Rules>>::default(), Arc::<AtomicBool>::default());
        let worker = Worker {
            macs: vec![None; taps.len()],
            taps,
            random: Random::new(seed),
            rules: Arc::clone(&rules),
            links: BTreeMap::new(),
            queue: BinaryHeap::new(),
            sent: 0,
        };
        let stopping = Arc::clone(&stop);
        let thread = std::thread::Builder::new().name("switch".to_owned());
        let thread = thread.spawn(move || worker.run(&stopping));
        let thread = thread.map_err(|error| LabError::new("the switch", error))?;
        Ok(Self { rules, stop, thread: Some(thread) })
    }
}

impl Drop for Switch {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            // A panic can be ignored here: it disconnects all hosts, so the run fails anyway.
            drop(thread.join());
        }
    }
}

type Mac = [u8; 6];

/// A packet in flight. Packets are ordered by delivery time, then by sending order.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Packet {
    due_us: u64,
    number: u64,
    to: usize,
    frame: Vec<u8>,
}

/// The state that a link keeps between packets.
#[derive(Debug, Clone, Copy, Default)]
struct LinkState {
    /// The time at which the rate limit allows the next packet.
    free_us: u64,
    /// The delivery time of the last packet. Only reordering lets a packet arrive out of order.
    last_us: u64,
}

struct Worker {
    taps: Vec<Tap>,
    macs: Vec<Option<Mac>>,
    random: Random,
    rules: Arc<Mutex<Rules>>,
    links: BTreeMap<(usize, usize), LinkState>,
    queue: BinaryHeap<Reverse<Packet>>,
    sent: u64,
}

impl Worker {
    fn run(mut self, stop: &AtomicBool) {
        let mut frame = vec![0; FRAME_BYTES_MAX];
        while !stop.load(Ordering::Relaxed) {
            for port in self.ready() {
                self.forward_burst(port, &mut frame);
            }
            self.deliver();
        }
    }

    /// Forwards up to [`BURST`] frames that are waiting at a port.
    fn forward_burst(&mut self, port: usize, frame: &mut [u8]) {
        for _ in 0..BURST {
            // An error means that no frame is waiting or that the host is gone.
            let Ok(length) = self.taps[port].recv(frame) else { return };
            self.forward(port, &frame[..length]);
        }
    }

    /// Waits until a frame arrives or a packet is due, and returns the ports that have frames.
    fn ready(&self) -> Vec<usize> {
        let next = self.queue.peek().map_or(u64::MAX, |packet| packet.0.due_us);
        let wait = Duration::from_micros(next.saturating_sub(now_us()).min(POLL_INTERVAL_US));
        let mut polled: Vec<_> =
            self.taps.iter().map(|tap| PollFd::new(tap, PollFlags::IN)).collect();
        let timeout = Timespec::try_from(wait).ok();
        if poll(&mut polled, timeout.as_ref()).is_err() {
            return Vec::new();
        }
        let ready = |fd: &PollFd<'_>| fd.revents().contains(PollFlags::IN);
        (0..polled.len()).filter(|port| ready(&polled[*port])).collect()
    }

    /// Forwards a frame to its recipients.
    fn forward(&mut self, from: usize, frame: &[u8]) {
        let (Some(to), Some(sender)) = (mac(frame, 0), mac(frame, 6)) else { return };
        self.macs[from] = Some(sender);
        let is_multicast = to[0] & 1 == 1;
        let ports = 0..self.taps.len();
        let is_recipient = |port: &usize| {
            *port != from && (is_multicast || self.macs[*port].is_none_or(|mac| mac == to))
        };
        let receivers: Vec<usize> = ports.filter(is_recipient).collect();
        for receiver in receivers {
            self.send(from, receiver, frame);
        }
    }

    fn send(&mut self, from: usize, to: usize, frame: &[u8]) {
        let link_quality = {
            let mut rules = self.rules.lock();
            if rules.cut.contains(&(from, to)) && !is_arp(frame) {
                rules.cut_packets += 1;
                return;
            }
            rules.link_quality.get(&(from, to)).copied().unwrap_or(LinkQuality::PERFECT)
        };
        if self.random.chance_per_million(link_quality.loss) || self.queue.len() >= QUEUE_MAX {
            return;
        }
        let Some(due_us) = self.due(from, to, frame.len(), &link_quality) else { return };
        let mut frame = frame.to_vec();
        if self.random.chance_per_million(link_quality.corrupt) && frame.len() > 14 {
            let offset = 14 + self.random.index(frame.len() - 14);
            frame[offset] ^= 1 << self.random.below(8);
        }
        if self.random.chance_per_million(link_quality.duplicate) {
            let late = due_us + self.random.below(5_000);
            self.enqueue(late, to, frame.clone());
        }
        self.enqueue(due_us, to, frame);
    }

    /// Returns a packet's delivery time, or `None` if the rate limit would delay it for too long.
    fn due(
        &mut self,
        from: usize,
        to: usize,
        bytes: usize,
        link_quality: &LinkQuality,
    ) -> Option<u64> {
        let now = now_us();
        let jitter = self.random.below(u64::from(link_quality.jitter_us) + 1);
        let reordered = self.random.chance_per_million(link_quality.reorder);
        let extra_delay = if reordered { 1_000 + self.random.below(20_000) } else { 0 };
        let link = self.links.entry((from, to)).or_default();
        let bits = u64::try_from(bytes).unwrap_or(u64::MAX).saturating_mul(8);
        let mut sent = now;
        if let Some(transmit_us) =
            bits.saturating_mul(1_000_000).checked_div(link_quality.rate_bits)
        {
            let start = link.free_us.max(now);
            if start > now + QUEUE_DELAY_US_MAX {
                return None;
            }
            sent = start + transmit_us;
            link.free_us = sent;
        }
        let due = sent + u64::from(link_quality.delay_us) + jitter;
        if reordered {
            return Some(due + extra_delay);
        }
        link.last_us = link.last_us.max(due);
        Some(link.last_us)
    }

    fn enqueue(&mut self, due_us: u64, to: usize, frame: Vec<u8>) {
        self.sent += 1;
        self.queue.push(Reverse(Packet { due_us, number: self.sent, to, frame }));
    }

    /// Delivers all packets that are due.
    fn deliver(&mut self) {
        let now = now_us();
        while self.queue.peek().is_some_and(|packet| packet.0.due_us <= now) {
            if let Some(Reverse(packet)) = self.queue.pop() {
                // A full device drops the packet, as a real network card does.
                drop(self.taps[packet.to].send(&packet.frame));
            }
        }
    }
}

fn mac(frame: &[u8], offset: usize) -> Option<Mac> {
    frame.get(offset..offset + 6)?.try_into().ok()
}

fn is_arp(frame: &[u8]) -> bool {
    frame.get(12..14) == Some(&[0x08, 0x06])
}

fn now_us() -> u64 {
    let now = clock_gettime(ClockId::Monotonic);
    let seconds = u64::try_from(now.tv_sec).unwrap_or_default();
    seconds * 1_000_000 + u64::try_from(now.tv_nsec).unwrap_or_default() / 1_000
}

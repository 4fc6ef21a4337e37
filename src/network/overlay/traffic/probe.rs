//! Sends a short and a long probe to other hosts in each round, and notes which of theirs arrive.
//!
//! The probes have a network of their own, so they take the same way as the packets of containers. Silence
//! is counted in rounds and not in time, so that a host which has stood still doesn't blame the others.

use std::collections::BTreeMap;
use std::future::pending;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};

use base::netns::Namespace;
use tokio::net::UdpSocket;

use super::records::{Loss, PeerRecord, Stage};
use super::schedule::Schedule;
use super::ways::Ways;
use crate::check::{PORT, SHORT, open, payload};
use crate::host::Overlay;
use crate::kernel::{Device, Network, PROBE_NUMBER};

/// After so many rounds of silence, probes count as lost. WireGuard needs up to 20 s to replace a session.
const LOST_ROUNDS: u32 = 12;
/// The same for a host that reports this one. It has been sending probes for [`LOST_ROUNDS`] already.
const CONFIRM_ROUNDS: u32 = 3;
/// For so many rounds, a probe shows that the way is open.
const RECENT_ROUNDS: u32 = 5;
/// WireGuard's own packets of a round have fewer bytes, and the probes have more.
const PROBE_BYTES_MIN: u64 = 1000;
/// Maximum number of hosts that a report names.
const LOST_MAX: usize = 32;
/// The first byte of a probe, and that of a reply to one.
const REQUEST: u8 = 0;
const REPLY: u8 = 1;

#[derive(Default)]
pub(super) struct Prober {
    pub(super) schedule: Schedule,
    joined: Option<(Network, Namespace, UdpSocket)>,
    /// The detours that this network has.
    detours: BTreeMap<Ipv4Addr, Ipv4Addr>,
    /// How often in a row the network could not be joined.
    failures: u32,
    hosts: BTreeMap<Ipv4Addr, Heard>,
    /// The number of rounds so far.
    rounds: u32,
}

/// The last round in which something has come from a host. Only the rounds in which it was probed count, from 1.
#[derive(Default)]
struct Heard {
    round: u32,
    short: Option<u32>,
    long: Option<u32>,
    encrypted: Option<u32>,
    /// The number of encrypted bytes until the last round.
    received: u64,
    /// The value of [`Prober::rounds`] at its last probe.
    probed_at: u32,
}

impl Heard {
    /// Whether no long probe has come since this host last sent one.
    fn is_awaited(&self) -> bool {
        self.long.unwrap_or_default() < self.round
    }

    fn is_recent(&self, round: Option<u32>) -> bool {
        round.is_some_and(|round| self.round - round <= RECENT_ROUNDS)
    }

    fn loss(&self) -> Option<Loss> {
        let loss = if self.is_recent(self.short) {
            Loss::Long
        } else if self.is_recent(self.encrypted) {
            Loss::Decrypted
        } else {
            Loss::Encrypted
        };
        (self.round - self.long.unwrap_or_default() >= LOST_ROUNDS).then_some(loss)
    }
}

impl Prober {
    pub(super) async fn round(
        &mut self,
        overlay: &Overlay,
        ways: &Ways,
        device: &Device,
        mtu: u32,
    ) -> io::Result<()> {
        if ways.probed.is_empty() {
            *self = Self::default();
            return Ok(());
        }
        let hosts = ways.probed.values().map(|peer| peer.address);
        let network = Network::of_hosts(PROBE_NUMBER, mtu, hosts);
        if let Err(error) = self.join(overlay, network, ways).await {
            // The kernel takes a moment to remove the network of the last process.
            self.failures += 1;
            return if self.failures > RECENT_ROUNDS { Err(error) } else { Ok(()) };
        }
        self.failures = 0;
        let mut before = std::mem::take(&mut self.hosts);
        for PeerRecord { key, address, .. } in ways.probed.values() {
            let mut heard = before.remove(address).unwrap_or_default();
            let received = device.peers.get(key).map_or(0, |peer| peer.received);
            if received >= heard.received + PROBE_BYTES_MIN {
                heard.encrypted = Some(heard.round);
            }
            self.hosts.insert(*address, Heard { received, ..heard });
        }
        for address in self.begin_round(overlay.inner.options.address) {
            self.send(REQUEST, SHORT, address);
            self.send(REQUEST, mtu, address);
        }
        Ok(())
    }

    /// Probes a host out of turn, because it misses the replies of this one. Only this end can tell whether the
    /// requests are what gets lost.
    pub(super) fn confirm_loss(&mut self, reporter: Ipv4Addr) {
        if self.schedule.turns.is_some()
            && let Some(heard) = self.hosts.get_mut(&reporter)
            && !heard.is_awaited()
        {
            heard.round += LOST_ROUNDS - CONFIRM_ROUNDS;
        }
    }

    /// Counts a round, and returns the hosts that get probes in it.
    fn begin_round(&mut self, own: Ipv4Addr) -> Vec<Ipv4Addr> {
        self.rounds += 1;
        let mut due: Vec<_> = self.hosts.iter_mut().collect();
        if let Some(turns) = self.schedule.turns {
            let awaited = due.iter().filter(|(_, heard)| heard.is_awaited()).count();
            // Each host has another order, which doesn't begin with its neighbours in the rack.
            due.sort_by_cached_key(|(address, heard)| {
                let place = address.to_bits().wrapping_sub(own.to_bits()).wrapping_mul(0x9e37_79b9);
                (!heard.is_awaited(), heard.probed_at, place)
            });
            due.truncate(if awaited < LOST_MAX { awaited + turns } else { awaited });
        }
        for (_, heard) in &mut due {
            heard.round += 1;
            heard.probed_at = self.rounds;
        }
        due.into_iter().map(|(address, _)| *address).collect()
    }

    fn send(&self, kind: u8, length: u32, to: Ipv4Addr) {
        let Some((.., socket)) = &self.joined else { return };
        let mut packet = vec![0; payload(length)];
        packet[0] = kind;
        // A probe that can't be sent is reported as lost.
        drop(socket.try_send_to(&packet, (to, PORT).into()));
    }

    async fn join(&mut self, overlay: &Overlay, wanted: Network, ways: &Ways) -> io::Result<()> {
        let kernel = &overlay.inner.kernel;
        let (namespace, socket) = if let Some((network, namespace, socket)) = self.joined.take() {
            if network != wanted || self.detours != ways.detours {
                kernel.update_temporary(&namespace, &wanted).await?;
            }
            (namespace, socket)
        } else {
            let namespace = kernel.temporary(&wanted).await?;
            let socket = open(&namespace, overlay.inner.options.address).await?;
            (namespace, socket)
        };
        self.detours.clone_from(&ways.detours);
        self.joined = Some((wanted, namespace, socket));
        Ok(())
    }

    /// Receives probes until it is dropped. Cancel safe.
    pub(super) async fn receive(&mut self) {
        let mut beginning = vec![0; payload(SHORT) + 1];
        while let Some((Network { mtu, .. }, _, socket)) = &self.joined
            && let Ok((read, SocketAddr::V4(sender))) = socket.recv_from(&mut beginning).await
        {
            let is_long = read > payload(SHORT);
            let length = if is_long { *mtu } else { SHORT };
            if self.note(*sender.ip(), beginning[0], is_long) {
                self.send(REPLY, length, *sender.ip());
            }
        }
        pending::<()>().await;
    }

    /// Notes that a probe has arrived. Returns whether it needs a reply.
    fn note(&mut self, sender: Ipv4Addr, kind: u8, is_long: bool) -> bool {
        let Some(heard) = self.hosts.get_mut(&sender) else { return false };
        let last = if is_long { &mut heard.long } else { &mut heard.short };
        *last = Some(heard.round);
        kind == REQUEST && self.schedule.turns.is_some()
    }

    /// The number of hosts whose long probes arrive.
    pub(super) fn heard(&self) -> usize {
        self.hosts.values().filter(|heard| heard.is_recent(heard.long)).count()
    }

    pub(super) fn lost(&self, ways: &Ways, stage: Stage) -> BTreeMap<String, Loss> {
        let loss = |peer: &PeerRecord| match self.hosts.get(&peer.address)?.loss()? {
            Loss::Encrypted if stage == Stage::Off => Some(Loss::Plain),
            loss => Some(loss),
        };
        let lost = ways.probed.iter().filter_map(|(name, peer)| Some((name.clone(), loss(peer)?)));
        let mut lost: BTreeMap<_, _> = lost.collect();
        for (name, cause) in &ways.unreachable {
            if lost.contains_key(name) || !ways.probed.contains_key(name) {
                lost.insert(name.clone(), *cause);
            }
        }
        lost.into_iter().take(LOST_MAX).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SIZE: u32 = 50;

    /// The probers of a cluster. The address of each is its number.
    struct Cluster(Vec<Prober>);

    impl Cluster {
        fn new(size: u32) -> Self {
            let prober = |own| {
                let others = (0..size).filter(|other| *other != own);
                let hosts: BTreeMap<_, _> =
                    others.map(|other| (Ipv4Addr::from(other), Heard::default())).collect();
                Prober {
                    schedule: Schedule::new(hosts.len(), Stage::Off),
                    hosts,
                    ..Prober::default()
                }
            };
            Self((0..size).map(prober).collect())
        }

        /// Returns the highest number of hosts that one has probed in a round.
        fn run(&mut self, rounds: u32, passes: impl Fn(u32, u32) -> bool) -> usize {
            let size = u32::try_from(self.0.len()).unwrap();
            let mut most = 0;
            for from in (0..rounds).flat_map(|_| 0..size) {
                let due = self.0[from as usize].begin_round(from.into());
                most = most.max(due.len());
                let replying: Vec<_> = due
                    .into_iter()
                    .map(Ipv4Addr::to_bits)
                    .filter(|to| {
                        passes(from, *to) && self.0[*to as usize].note(from.into(), REQUEST, true)
                    })
                    .collect();
                for to in replying.into_iter().filter(|to| passes(*to, from)) {
                    assert!(!self.0[from as usize].note(to.into(), REPLY, true));
                }
            }
            most
        }

        /// The sender and the receiver of all probes that count as lost.
        fn losses(&self) -> Vec<(u32, u32)> {
            let all = self.0.iter().zip(0..).flat_map(|(prober, to)| {
                let lost = prober.hosts.iter().filter(|(_, heard)| heard.loss().is_some());
                lost.map(move |(from, _)| (from.to_bits(), to))
            });
            all.collect()
        }
    }

    #[test]
    fn a_host_of_a_large_cluster_probes_few_others() {
        let probed = [4, SIZE, 200].map(|size| Cluster::new(size).run(2, |_, _| true));
        assert_eq!(probed, [3, 2, 4]);
    }

    #[test]
    fn a_blocked_host_is_found_without_delay_and_recovers() {
        let mut cluster = Cluster::new(SIZE);
        cluster.run(LOST_ROUNDS, |_, to| to != 7);
        let losses = cluster.losses();
        assert!(losses.len() > 1 && losses.iter().all(|(from, to)| *from == 7 || *to == 7));
        assert_eq!(cluster.run(SIZE / 2, |_, to| to != 7), LOST_MAX);
        cluster.run(1, |_, _| true);
        assert_eq!(cluster.losses(), []);
    }

    #[test]
    fn a_fault_between_two_hosts_is_found_and_a_host_that_probes_all_is_none() {
        let mut cluster = Cluster::new(SIZE);
        cluster.0[20].schedule.turns = None;
        cluster.run(SIZE / 2 + LOST_ROUNDS, |from, to| (from, to) != (3, 9));
        assert_eq!(cluster.losses(), [(3, 9)]);
    }

    #[test]
    fn a_reported_host_soon_shows_which_direction_is_blocked() {
        for blocked in [(3, 9), (9, 3)] {
            let mut cluster = Cluster::new(SIZE);
            cluster.0[3].hosts.get_mut(&Ipv4Addr::from_bits(9)).unwrap().round = LOST_ROUNDS;
            cluster.0[9].confirm_loss(Ipv4Addr::from_bits(3));
            cluster.run(CONFIRM_ROUNDS, |from, to| (from, to) != blocked);
            assert_eq!(cluster.losses(), [blocked]);
        }
    }

    #[test]
    fn what_still_arrives_shows_where_packets_get_lost() {
        for (round, encrypted, short, long, expected) in [
            (5, None, None, None, None),
            (40, Some(35), Some(35), Some(35), None),
            (40, Some(20), Some(20), Some(20), Some(Loss::Encrypted)),
            (40, Some(39), None, None, Some(Loss::Decrypted)),
            (40, None, Some(39), None, Some(Loss::Long)),
        ] {
            assert_eq!(
                Heard { round, short, long, encrypted, ..Heard::default() }.loss(),
                expected
            );
        }
    }
}

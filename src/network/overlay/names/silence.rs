//! Notices within two seconds that a host has lost its power. Its lease takes ten.
//!
//! The hosts form a ring, and each one observes the next few that have containers: twice a second it
//! opens a TCP connection to their gossip port, and closes it again. The kernel answers, so a host whose
//! agent restarts or is busy is not silent, and a host of any version can be observed. An observer that
//! gets no answer reports this in the store, where all hosts follow the reports. So each host sends the
//! same few packets in a cluster of any size, and the store is written only when something changes.
//! In a small cluster, a host also observes all hosts to which it balances connections. So it needs no
//! report, which would be late if the silent host was the leader.
//!
//! The same probes find a host that runs without its agent, which `away` needs.
//!
//! Gossip itself would be too slow: it probes members in random order, and suspects one after two
//! seconds at best.
//!
//! Each host has three observers, and is silent after it has missed three probes in a row. A small cluster has up to 32
//! hosts. The containers of a silent host are left out of every DNS answer that has addresses on other hosts, and its
//! replicas get connections only if no other host has one.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::time::Duration;

use base::lifecycle::Tasks;
use base::model::MemberStatus;
use base::time;
use client::Raw;
use futures::future::join_all;
use socket2::SockRef;
use tokio::net::TcpSocket;
use tokio::time::{Instant, sleep_until, timeout};

use super::records::{host_in, silent_prefix};
use crate::directory::{Directory, DirectoryError};
use crate::host::Overlay;
use crate::records::{HostRecord, NetworkRecord};

/// The time between two probes of a host, and the limit for each.
const PROBE_INTERVAL: Duration = Duration::from_millis(500);
/// After so many probes in a row without an answer, a host is silent. Probes are counted and not
/// seconds, so that an observer that has stood still reports nobody.
const MISSES_MIN: u32 = 3;
/// After so many, the report is withdrawn. The host's lease would have ended by now, so it is only cut
/// off from this observer.
const MISSES_MAX: u32 = 30;
/// After so many probes in a row that only the kernel has answered, the agent of a host is away. Most restarts take less.
const REFUSALS_MIN: u32 = 3;
/// For how long reports count if the store has no news of them.
const REPORTS_AGE_MAX: Duration = Duration::from_secs(15);
/// How many hosts that answer each host observes. Silent ones come on top, up to the second number.
const OBSERVED_MIN: usize = 3;
const OBSERVED_MAX: usize = 16;
/// The largest cluster in which a host also observes the hosts to which it balances connections.
const SMALL_CLUSTER_MAX: usize = 32;

/// The result of one probe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Probe {
    Answered,
    /// The host has power, and no agent.
    Refused,
    Silent,
}

/// Which hosts are silent.
#[derive(Debug, Default)]
pub(super) struct Silence {
    /// The hosts that this one observes, with the number of probes since their last answer.
    misses: BTreeMap<String, u32>,
    /// The same with the number of probes that were refused since the last answer of their agent.
    refusals: BTreeMap<String, u32>,
    /// The hosts that any observer reports, and when this was read.
    reported: Option<(BTreeSet<String>, Instant)>,
}

impl Silence {
    /// This host trusts its own probes more than reports.
    pub(super) fn is_silent(&self, host: &str, now: Instant) -> bool {
        if let Some(misses) = self.misses.get(host).filter(|it| !(1..MISSES_MIN).contains(*it)) {
            return *misses > 0;
        }
        let reported = self.reported.as_ref().filter(|(_, read)| now < *read + REPORTS_AGE_MAX);
        reported.is_some_and(|(hosts, _)| hosts.contains(host))
    }

    fn all_silent(&self, now: Instant) -> BTreeSet<String> {
        let known = self.misses.keys().chain(self.reported.iter().flat_map(|(hosts, _)| hosts));
        known.filter(|host| self.is_silent(host, now)).cloned().collect()
    }

    /// The hosts that this one reports as silent.
    pub(super) fn to_report(&self) -> Vec<String> {
        let silent = self.misses.iter().filter(|(_, it)| (MISSES_MIN..MISSES_MAX).contains(*it));
        silent.map(|(host, _)| host.clone()).collect()
    }

    /// The hosts that run without their agents, as far as this one knows.
    pub(super) fn away(&self) -> Vec<String> {
        let away = self.refusals.iter().filter(|(_, count)| **count >= REFUSALS_MIN);
        away.map(|(host, _)| host.clone()).collect()
    }

    /// Counts a round of probes.
    fn count(&mut self, results: Vec<(String, Probe)>) {
        let earlier_misses = std::mem::take(&mut self.misses);
        let earlier_refusals = std::mem::take(&mut self.refusals);
        for (host, result) in results {
            let misses = earlier_misses.get(&host).copied().unwrap_or_default().saturating_add(1);
            let refusals = earlier_refusals.get(&host).copied().unwrap_or_default();
            let refusals = match result {
                Probe::Refused => refusals.saturating_add(1),
                // One lost packet changes nothing.
                Probe::Silent if misses < MISSES_MIN => refusals,
                Probe::Silent | Probe::Answered => 0,
            };
            self.misses.insert(host.clone(), if result == Probe::Silent { misses } else { 0 });
            self.refusals.insert(host, refusals);
        }
    }

    /// The hosts that `own` observes. The ring is in no order of names or addresses, because neighbours
    /// in a rack lose their power together.
    fn observed<'a>(&self, own: &str, hosts: &'a BTreeMap<String, HostRecord>) -> Vec<&'a str> {
        let place = |host: &HostRecord| host.address.to_bits().wrapping_mul(0x9e37_79b9);
        let Some(own_record) = hosts.get(own) else {
            return Vec::new();
        };
        let distance = |host| place(host).wrapping_sub(place(own_record));
        let used = hosts.iter().filter(|(_, host)| !host.blocks.is_empty());
        // A heap orders only the few hosts that are taken from it.
        let mut ring: BinaryHeap<_> =
            used.map(|(name, host)| Reverse((distance(host), name))).collect();
        let nearest = std::iter::from_fn(|| ring.pop()).map(|Reverse((_, name))| name.as_str());
        let mut answering = 0;
        let observed = nearest.filter(|name| *name != own).take_while(|name| {
            let is_needed = answering < OBSERVED_MIN;
            answering += usize::from(self.misses.get(*name).is_none_or(|misses| *misses == 0));
            is_needed
        });
        observed.take(OBSERVED_MAX).collect()
    }
}

impl Directory {
    /// Whether a host that has containers in the network is reported as silent. If it has died, it stops
    /// being a user when its lease ends.
    ///
    /// # Errors
    ///
    /// If the store can't be reached.
    pub async fn has_silent_user(&self, network: &NetworkRecord) -> Result<bool, DirectoryError> {
        let reports = self.collection::<Raw>(&silent_prefix()).list().await?;
        let users = self.users(network).await?;
        Ok(reports.keys().any(|report| users.iter().any(|user| user == host_in(report))))
    }
}

impl Overlay {
    /// Leaves silent hosts out of answers from now on, until the shutdown of `tasks`. `gossip_at` returns
    /// the address of a host's port for gossip.
    pub fn observe_hosts(
        &self,
        gossip_at: impl Fn(&str) -> Option<SocketAddr> + Send + Sync + 'static,
        tasks: &Tasks,
    ) {
        tasks.spawn_until_shutdown(self.clone().follow_reports());
        let (overlay, mut shutdown) = (self.clone(), tasks.shutdown());
        tasks.spawn(async move {
            loop {
                let round = async {
                    let next = time::next_tick(PROBE_INTERVAL);
                    overlay.probe(&gossip_at).await;
                    sleep_until(next).await;
                };
                // Dropping a round closes its connections.
                tokio::select! {
                    () = round => {}
                    () = shutdown.wait() => return,
                }
            }
        });
    }

    async fn follow_reports(self) {
        let mut watcher = self.directory().collection::<Raw>(&silent_prefix()).watch();
        loop {
            watcher.next().await;
            let hosts = watcher.records().keys().map(|name| host_in(name));
            let hosts = hosts.filter(|host| *host != self.host()).map(str::to_owned);
            self.inner.names.silence.lock().reported = Some((hosts.collect(), time::now()));
            self.inner.names.reader.store_answers();
            self.pass_on_silence(&self.inner.names.silence.lock());
        }
    }

    fn pass_on_silence(&self, silence: &Silence) {
        let (silent, known) = (silence.all_silent(time::now()), &self.inner.balancing.silent);
        if *known.borrow() != silent {
            known.send_replace(silent);
        }
    }

    /// The hosts whose agents gossip has given up.
    fn failed_hosts(&self) -> BTreeSet<String> {
        let members = self.inner.position.members.borrow();
        let failed = members.iter().filter(|member| member.status == MemberStatus::Failed);
        let mut names: BTreeSet<_> = failed.map(|member| member.name.clone()).collect();

        // Another machine may have taken the name.
        for member in members.iter().filter(|member| member.status == MemberStatus::Alive) {
            names.remove(&member.name);
        }
        names
    }

    async fn probe(&self, gossip_at: &impl Fn(&str) -> Option<SocketAddr>) {
        let silence = &self.inner.names.silence;
        let mut targets = self.inner.balancing.hosts();
        let observed: BTreeSet<String> = {
            let hosts = self.inner.hosts.borrow();
            let observed =
                hosts.iter().flat_map(|hosts| silence.lock().observed(self.host(), hosts));
            let is_small = hosts.as_ref().is_some_and(|hosts| hosts.len() <= SMALL_CLUSTER_MAX);
            targets.retain(|host| is_small && host != self.host());
            observed.map(str::to_owned).chain(targets).collect()
        };
        let probes = observed.into_iter().filter_map(|host| {
            let at = gossip_at(&host)?;
            Some(async move { (host, probe(at).await) })
        });
        let mut results = join_all(probes).await;

        // The kernel accepts connections for an agent that hangs, but gossip notices it.
        let failed = self.failed_hosts();
        for (host, result) in &mut results {
            if *result == Probe::Answered && failed.contains(host) {
                *result = Probe::Refused;
            }
        }
        let unattended = &self.inner.balancing.unattended;
        if *unattended.borrow() != failed {
            unattended.send_replace(failed);
        }

        let mut silence = silence.lock();
        let before = silence.to_report();
        let were_away = silence.away();
        silence.count(results);
        if silence.away() != were_away {
            self.inner.changed.notify_waiters();
        }
        self.pass_on_silence(&silence);
        let silent = silence.to_report();
        if silent != before {
            for host in silent.iter().filter(|host| !before.contains(host)) {
                tracing::info!(host, "a host is silent; names lead to other hosts where they can");
            }
            self.inner.changed.notify_waiters();
        }
    }
}

/// Finds out whether the host at this address has power. An error of this host, such as a lack of sockets, says
/// nothing against it.
pub(crate) async fn probe(at: SocketAddr) -> Probe {
    let Ok(connected) = timeout(PROBE_INTERVAL, connect_and_reset(at)).await else {
        return Probe::Silent;
    };
    match connected.map_err(|error| error.kind()) {
        Err(ErrorKind::ConnectionRefused) => Probe::Refused,
        Err(ErrorKind::HostUnreachable | ErrorKind::NetworkUnreachable) => Probe::Silent,
        _ => Probe::Answered,
    }
}

/// The reset takes the place of the handshake's last packet, which is delayed for that purpose. So the other agent
/// isn't woken, and neither kernel has to remember the connection.
async fn connect_and_reset(at: SocketAddr) -> io::Result<()> {
    let socket = if at.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    drop(SockRef::from(&socket).set_tcp_quickack(false)); // the probe works without it too
    socket.connect(at).await?.set_zero_linger()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hosts(count: u8) -> BTreeMap<String, HostRecord> {
        let host = |number| {
            let record = serde_json::json!({"address": format!("10.0.0.{number}"), "mtu": 1450,
                "blocks": [{"network": 1, "subnet": format!("10.128.{number}.0/26")}]});
            (format!("h{number}"), serde_json::from_value(record).unwrap())
        };
        (1..=count).map(host).collect()
    }

    #[tokio::test]
    async fn probes_leave_no_connections_to_accept() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        listener.set_nonblocking(true).unwrap();
        for _ in 0..10 {
            connect_and_reset(listener.local_addr().unwrap()).await.unwrap();
        }
        // The kernel completes a handshake if this thread stands still for 200 ms.
        assert!(listener.incoming().map_while(Result::ok).count() < 5);
    }

    #[test]
    fn each_host_has_three_observers_in_a_cluster_of_any_size() {
        for count in [2, 4, 200] {
            let hosts = hosts(count);
            let mut observers = BTreeMap::<_, usize>::new();
            for observed in hosts.iter().flat_map(|it| Silence::default().observed(it.0, &hosts)) {
                *observers.entry(observed).or_default() += 1;
            }
            assert_eq!(observers.len(), hosts.len());
            assert!(observers.values().all(|it| *it == OBSERVED_MIN.min(hosts.len() - 1)));
        }
    }

    #[test]
    fn an_observer_takes_over_from_silent_neighbours() {
        let (hosts, mut silence) = (hosts(50), Silence::default());
        let mut sizes = Vec::new();
        for _ in 0..7 {
            let observed = silence.observed("h1", &hosts);
            sizes.push(observed.len());
            silence
                .count(observed.into_iter().map(|host| (host.to_owned(), Probe::Silent)).collect());
        }
        assert_eq!(sizes, [3, 6, 9, 12, 15, 16, 16]);
    }

    #[test]
    fn a_report_begins_after_three_misses_and_does_not_last() {
        let (mut silence, now) = (Silence::default(), time::now());
        for misses in 1..40 {
            silence.count(vec![("h2".to_owned(), Probe::Silent)]);
            assert_eq!(silence.is_silent("h2", now), misses >= 3);
            assert_eq!(silence.to_report().len(), usize::from((3..30).contains(&misses)));
        }
        silence.count(vec![("h2".to_owned(), Probe::Answered)]);
        silence.reported = Some((["h2".to_owned(), "h3".to_owned()].into(), now));
        assert!(!silence.is_silent("h2", now), "it has answered this host");
        assert!(silence.is_silent("h3", now) && !silence.is_silent("h4", now));
        assert!(!silence.is_silent("h3", now + REPORTS_AGE_MAX));
    }

    #[test]
    fn an_agent_is_away_while_only_its_kernel_answers() {
        // A probe is answered, refused or silent.
        for (probes, is_away) in [
            ("rr", false),
            ("rrr", true),
            ("rrra", false),
            ("rrrss", true),
            ("rrrsss", false),
            ("rrrsssr", false),
        ] {
            let mut silence = Silence::default();
            for letter in probes.chars() {
                let result = match letter {
                    'a' => Probe::Answered,
                    'r' => Probe::Refused,
                    _ => Probe::Silent,
                };
                silence.count(vec![("h2".to_owned(), result)]);
            }
            assert_eq!(silence.away().len(), usize::from(is_away), "{probes}");
        }
    }
}

//! Keeps the encryption of this host at the stage of the cluster, and publishes its key and its report.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::Duration;

use base::lifecycle::Tasks;
use base::model::{Feature, SessionId};
use base::time;
use client::Watcher;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::probe::Prober;
use super::records::{Failure, PeerRecord, Report, Stage};
use crate::host::Overlay;
use crate::kernel::{Encryption, Key, Peers};
use crate::records::ONLY;

/// How often probes are sent. It is multiplied for many hosts, so that the cost of
/// a host doesn't grow with the cluster.
const ROUND: Duration = Duration::from_secs(2);
const HOSTS_A_ROUND: usize = 100;
/// How often the records of this host are compared with the store, which a restore may have changed.
const COMPARE_INTERVAL: Duration = Duration::from_secs(30);
/// How often this host puts back what other programs have removed from the kernel.
const REPAIR_INTERVAL: Duration = Duration::from_secs(7);
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// What this host publishes.
#[derive(Clone, Default, PartialEq)]
struct Own {
    lease: Option<SessionId>,
    peer: Option<PeerRecord>,
    report: Report,
}

/// The work of a host while the encryption is not off.
struct Keeper<'a> {
    overlay: &'a Overlay,
    private_key: Key,
    watcher: Watcher<PeerRecord>,
    /// The other hosts by name; `None` until they were read.
    peers: Option<BTreeMap<String, PeerRecord>>,
    prober: Prober,
    /// What the kernel has got, and when.
    applied: Option<(Encryption, Instant)>,
    own: Own,
}

impl Overlay {
    /// Encrypts with this key whenever the cluster asks for it, until the shutdown of `tasks`. The kernel goes
    /// on afterwards.
    pub fn encrypt_traffic(&self, private_key: [u8; 32], tasks: &Tasks) {
        tasks.spawn_until_shutdown(self.clone().keep_encryption(private_key));
    }

    pub(crate) fn stage(&self) -> Stage {
        self.inner.state.lock().traffic
    }

    pub(crate) async fn follow_stage(self) {
        let mut watcher = self.directory().traffic_setting().watch();
        loop {
            if self.stage() == Stage::Off && !self.directory().client().supports(Feature::Hardening)
            {
                self.inner.knows_stage.send_replace(true);
                sleep(ROUND).await;
                continue;
            }
            if *self.inner.knows_stage.borrow()
                && self.directory().client().supports(Feature::Hardening)
            {
                watcher.next().await;
            } else if timeout(ROUND * 2, watcher.next()).await.is_err() {
                continue; // the servers may have turned out to be older
            }
            if !watcher.is_unreadable(ONLY) {
                let stage = watcher.records().get(ONLY).map(|stored| stored.value.stage);
                self.note(|state| state.traffic = stage.unwrap_or_default());
                self.admit();
            }
            self.inner.knows_stage.send_replace(true);
        }
    }

    /// Returns when the store has told the stage, so that a new host sends no plain packet by mistake.
    pub(crate) async fn await_stage(&self) {
        drop(self.inner.knows_stage.subscribe().wait_for(|is_known| *is_known).await);
    }

    async fn keep_encryption(self, private_key: Key) {
        if self.stage() == Stage::Off {
            self.await_stage().await; // the journal may be lost
        }
        loop {
            if self.stage() == Stage::Off {
                if let Err(error) = self.inner.kernel.remove_encryption().await {
                    tracing::warn!(%error, "cannot remove the WireGuard interface");
                }
                self.stage_or_lease_is(|stage, _| stage != Stage::Off).await;
            }
            let keeper = Keeper {
                overlay: &self,
                private_key,
                watcher: self.directory().traffic_peers().watch(),
                peers: None,
                prober: Prober::default(),
                applied: None,
                own: Own::default(),
            };
            // The kernel must not wait for the store. Dropping a write is safe: it is compared again.
            let (sender, receiver) = watch::channel(Own::default());
            tokio::select! {
                () = keeper.run(&sender) => {}
                () = self.publish_traffic(receiver) => {}
            }
        }
    }

    async fn stage_or_lease_is(&self, is_it: impl Fn(Stage, Option<SessionId>) -> bool) {
        loop {
            let changed = self.inner.changed.notified();
            let lease = self.inner.state.lock().lease;
            if is_it(self.stage(), lease) {
                return;
            }
            changed.await;
        }
    }

    async fn publish_traffic(&self, mut own: watch::Receiver<Own>) {
        let (peers, reports) =
            (self.directory().traffic_peers(), self.directory().traffic_reports());
        loop {
            let Own { lease, peer, report } = own.borrow_and_update().clone();
            let mut is_stored = true;
            if let Some(lease) = lease {
                if let Some(peer) = &peer {
                    is_stored &= self.publish_own(&peers, peer, lease).await;
                }
                is_stored &= self.publish_own(&reports, &report, lease).await;
            }
            drop(
                timeout(if is_stored { COMPARE_INTERVAL } else { RETRY_PAUSE }, own.changed())
                    .await,
            );
        }
    }
}

impl Keeper<'_> {
    /// Returns when the encryption is off.
    async fn run(mut self, published: &watch::Sender<Own>) {
        let (overlay, mut next_round) = (self.overlay, time::now());
        loop {
            let stage = overlay.stage();
            if stage == Stage::Off {
                return;
            }
            let failure = self.compare(stage, &mut next_round).await.err().map(|error| {
                next_round = time::now() + ROUND;
                Failure::from(error)
            });
            if failure.is_some() && failure != self.own.report.failure {
                tracing::error!(?failure, "cannot encrypt the traffic between hosts");
            }
            let lease = overlay.inner.state.lock().lease;
            let heard = if stage == Stage::Accepting { self.prober.heard() } else { 0 };
            let lost = self.peers.as_ref().map(|peers| self.prober.lost(peers)).unwrap_or_default();
            (self.own.lease, self.own.report) = (lease, Report { stage, failure, heard, lost });
            let stored = self.watcher.records().get(overlay.host()).map(|stored| &stored.value);
            if *published.borrow() != self.own
                || self.own.peer.is_some() && stored != self.own.peer.as_ref()
            {
                published.send_replace(self.own.clone());
            }
            self.wait(next_round).await;
        }
    }

    async fn wait(&mut self, next_round: Instant) {
        let known = (self.own.report.stage, self.own.lease);
        // All branches are cancel safe.
        tokio::select! {
            _ = self.watcher.next() => {
                let mut all: Vec<_> = self.watcher.records().iter().collect();
                all.sort_by_key(|(_, stored)| stored.version());
                let mut peers = first_claims(all.into_iter().map(|(name, stored)| (name, &stored.value)));
                let own = &self.overlay.inner.options;
                peers.retain(|name, peer| *name != own.name && peer.address != own.address);
                self.peers = Some(peers);
            }
            () = self.overlay.stage_or_lease_is(|stage, lease| (stage, lease) != known) => {}
            () = self.prober.receive() => {}
            () = sleep_until(next_round) => {}
        }
    }

    async fn compare(&mut self, stage: Stage, next_round: &mut Instant) -> io::Result<()> {
        let inner = &self.overlay.inner;
        let lowest = inner.hosts.borrow().iter().flatten().map(|(_, host)| host.mtu).min();
        let mtu = stage.mtu(match lowest {
            Some(lowest) => lowest,
            None => inner.kernel.mtu().await?,
        });
        let peers: Option<Peers> = (self.peers.as_ref())
            .map(|peers| peers.values().map(|peer| (peer.key, peer.address)).collect());
        let wanted = Encryption { stage, private_key: self.private_key, peers: peers.clone(), mtu };
        let applied = self
            .applied
            .take()
            .filter(|(last, at)| *last == wanted && at.elapsed() < REPAIR_INTERVAL);
        let device = if applied.is_some() {
            inner.kernel.read_encryption().await?
        } else {
            let device = inner.kernel.keep_encryption(wanted.clone()).await?;
            inner.kernel.keep_filter().await.map(|()| device)?
        };
        self.applied = applied.or_else(|| Some((wanted, time::now())));
        self.own.peer = Some(PeerRecord { key: device.public_key, address: inner.options.address });
        if time::now() >= *next_round {
            let peers = peers.unwrap_or_default();
            *next_round =
                time::now() + ROUND * u32::try_from(1 + peers.len() / HOSTS_A_ROUND).unwrap_or(1);
            self.prober.round(self.overlay, &peers, &device, mtu).await?;
        }
        Ok(())
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::Unsupported if error.raw_os_error().is_none() => Self::NoWireguard,
            io::ErrorKind::AddrInUse => Self::PortInUse,
            _ => Self::Other(error.to_string()),
        }
    }
}

/// Leaves out each host that claims the key or the address of an earlier one, whose packets it would get.
fn first_claims<'a>(
    oldest_first: impl Iterator<Item = (&'a String, &'a PeerRecord)>,
) -> BTreeMap<String, PeerRecord> {
    let (mut keys, mut addresses) = (BTreeSet::new(), BTreeSet::new());
    let first = oldest_first.filter(|(_, peer)| {
        !keys.contains(&peer.key) && addresses.insert(peer.address) && keys.insert(peer.key)
    });
    first.map(|(name, peer)| (name.clone(), peer.clone())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_takes_neither_the_key_nor_the_address_of_another() {
        let all =
            [("z", 1, 1), ("key", 1, 2), ("address", 2, 1), ("a", 2, 2)].map(|(name, key, at)| {
                (name.to_owned(), PeerRecord { key: [key; 32], address: [10, 0, 0, at].into() })
            });
        let peers = first_claims(all.iter().map(|(name, peer)| (name, peer)));
        assert_eq!(peers.keys().collect::<Vec<_>>(), ["a", "z"]);
    }
}

//! The active host's streams to its standby host and to its candidate.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::future::pending;
use std::io;
use std::time::Duration;

use base::time;
use engines::standby::{Probe, StorageError};
use engines::tunnel::Socket;
use fleet_types::standby::{Machine, SnapshotId};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::descent::Descent;
use super::problems::{Backoff, Seat, Source};
use super::state::{State, Taken};
use super::wire::{
    self, Ack, Goodbye, Heartbeat, Hello, Offer, Purpose, Receipt, Refusal, Welcome,
};
use super::worker::Worker;

const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);
/// How long an ack may take. After that, a new connection is quicker than the retransmissions of the old one.
const ACK_MAX: Duration = Duration::from_secs(2);
/// How long the receiver of a snapshot may be silent.
const SILENCE_MAX: Duration = Duration::from_secs(15);
/// The longest pauses after a broken link, and after a failure of a disk. The latter may have cost a whole transfer.
const LINK_RETRY_MAX: Duration = Duration::from_secs(2);
const DISK_RETRY_MAX: Duration = Duration::from_secs(30);
/// How long the last snapshot may take when the agent stops, and how long the goodbye.
const LAST_SNAPSHOT_MAX: Duration = Duration::from_secs(10);
const GOODBYE_MAX: Duration = Duration::from_secs(1);

/// Why a stream has ended. The text follows the receiver's name.
#[derive(Debug, thiserror::Error)]
enum SendError {
    #[error("the connection has failed: {0}")]
    Link(#[from] io::Error),
    #[error(transparent)]
    Refused(#[from] Refusal),
    #[error("on this host: {0}")]
    Local(#[from] StorageError),
    #[error("on that host: {0}")]
    Remote(String),
    #[error("the changes don't apply to its last snapshot, so it gets all the data again: {0}")]
    Mismatch(String),
    #[error("it has a snapshot that this host's data lacks, and has yet to keep that as old data")]
    Diverged,
}

impl SendError {
    fn is_of_link(&self) -> bool {
        matches!(
            self,
            Self::Link(_)
                | Self::Refused(_)
                | Self::Diverged
                | Self::Local(StorageError::Stream(_))
        )
    }
}

/// A host that receives the snapshots of an epoch.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Target {
    machine: Machine,
    seat: Seat,
    epoch: u64,
}

impl Target {
    fn of(state: &State, seat: Seat) -> Option<Self> {
        let epoch = state.terms.as_ref()?.epoch;
        Some(Self { machine: state.receiver(seat)?.clone(), seat, epoch })
    }
}

/// What outlasts a stream for snapshots.
#[derive(Default)]
struct Attempts {
    backoff: Backoff,
    needs_whole: bool,
}

impl Worker {
    /// Sends heartbeats and snapshots to the host that has this seat.
    pub(super) async fn serve_receiver(&self, seat: Seat) -> Infallible {
        loop {
            let target = self.until_some(|state| Target::of(state, seat)).await;
            tokio::select! {
                biased;
                () = self.until(|state| Target::of(state, seat).as_ref() != Some(&target)) => {}
                never = self.keep_beating(&target) => match never {},
                never = self.keep_sending(&target) => match never {},
            }
            self.succeed(Source::Link(seat));
            self.succeed(Source::Transfer(seat));
        }
    }

    /// Sends a last snapshot and the goodbye, when the agent stops.
    pub(super) async fn leave(&self, has_engine: bool) {
        self.change(|state| state.is_leaving = true);
        if !self.read(State::reaches_standby) {
            // The note must lose its deadline, which would stop the project at the next start.
            drop(timeout(GOODBYE_MAX, self.until(|state| !state.is_note_outdated())).await);
            return;
        }

        // The check comes first, so that the snapshot has all writes if the data is idle.
        let mut goodbye = Goodbye::InUse;
        let last_snapshot = async {
            if !has_engine && self.close_if_idle().await {
                goodbye = Goodbye::Idle;
            }
            let demand = self.change(State::demand_snapshot);
            self.until(|state| {
                !state.has_valid_data()
                    || !state.reaches_standby()
                    || state.delivered(demand).is_some()
            })
            .await;
        };
        drop(timeout(LAST_SNAPSHOT_MAX, last_snapshot).await);

        self.change(|state| state.goodbye = Some(goodbye));
        drop(timeout(GOODBYE_MAX, self.until(|state| state.has_said_goodbye)).await);
    }

    /// Stops the project if the standby host would mistake the end of this agent for a power cut, and take over.
    pub(super) async fn fence_if_cut_off(&self) {
        let Some(witness) = self.read(State::uninformed_witness) else { return };
        // A machine that answers this probe can probe this one too, and will see that it still runs.
        if self.peers.probe(&witness).await == Probe::Answers {
            return;
        }

        tracing::warn!(
            project = self.dataset.project,
            "stopping the project with the agent, because this host reaches neither a quorum nor its standby host"
        );
        self.change(|state| state.is_shutting_down = true);
        self.until(State::is_closed).await;
    }

    /// Returns whether nothing uses the data, and nothing can begin to while no agent would fence it.
    async fn close_if_idle(&self) -> bool {
        if self.storage.is_in_use(&self.dataset).await {
            return false;
        }
        self.change(|state| state.is_shutting_down = true);
        self.until(State::is_closed).await;
        true
    }

    async fn connect(
        &self,
        target: &Target,
        purpose: Purpose,
    ) -> Result<(Box<dyn Socket>, BTreeSet<SnapshotId>), SendError> {
        let hello = Hello {
            version: wire::VERSION,
            project: self.dataset.project.clone(),
            id: self.dataset.id,
            epoch: target.epoch,
            purpose,
        };
        let mut stream =
            wire::within(wire::MESSAGE_MAX, self.peers.connect(&target.machine)).await?;
        wire::send(&mut stream, &hello).await?;
        let welcome: Welcome = wire::receive(&mut stream, wire::MESSAGE_MAX).await?;
        let theirs = welcome?;
        if target.seat == Seat::Standby {
            self.change(|state| state.compare(&theirs, time::wall_millis()));
        }
        Ok((stream, theirs))
    }

    async fn keep_beating(&self, target: &Target) -> Infallible {
        let mut backoff = Backoff::default();
        loop {
            let Err(error) = self.beat(target, &mut backoff).await;
            let why = format!("cannot reach {}: {error}", target.machine.name);
            self.fail(Source::Link(target.seat), &why, true);
            sleep(backoff.next(HEARTBEAT_INTERVAL)).await;
        }
    }

    async fn beat(&self, target: &Target, backoff: &mut Backoff) -> Result<Infallible, SendError> {
        let (mut stream, theirs) = self.connect(target, Purpose::Heartbeats).await?;
        loop {
            // The record or the data may have come only after the welcome.
            if target.seat == Seat::Standby && self.read(|state| state.descent == Descent::Unknown)
            {
                self.change(|state| state.compare(&theirs, time::wall_millis()));
            }
            let heartbeat = self.read(|state| state.heartbeat(target.seat));
            let sent = time::now();
            wire::send(&mut stream, &heartbeat).await?;
            let ack: Ack = wire::receive(&mut stream, ACK_MAX).await?;
            self.change(|state| note_ack(state, target, (&heartbeat, sent), ack));
            backoff.reset();

            // A disarming can't wait for the next interval.
            let changed = self.until(|state| state.heartbeat(target.seat) != heartbeat);
            drop(timeout_at(sent + HEARTBEAT_INTERVAL, changed).await);
        }
    }

    async fn keep_sending(&self, target: &Target) -> Infallible {
        let source = Source::Transfer(target.seat);
        let mut attempts = Attempts::default();
        loop {
            self.until(State::has_valid_data).await;
            let demand = self.read(|state| state.demand);
            let error = tokio::select! {
                biased;
                () = self.until(|state| !state.has_valid_data()) => {
                    self.succeed(source);
                    continue;
                }
                Err(error) = self.send_snapshots(target, &mut attempts) => error,
            };

            attempts.needs_whole |= matches!(error, SendError::Mismatch(_));
            let why = format!("cannot send a snapshot to {}: {error}", target.machine.name);
            self.fail(source, &why, error.is_of_link());
            let most = if error.is_of_link() { LINK_RETRY_MAX } else { DISK_RETRY_MAX };
            let pause = attempts.backoff.next(most);
            drop(timeout(pause, self.until(|state| state.demand != demand)).await);
        }
    }

    async fn send_snapshots(
        &self,
        target: &Target,
        attempts: &mut Attempts,
    ) -> Result<Infallible, SendError> {
        let (mut stream, mut theirs) = self.connect(target, Purpose::Snapshots).await?;
        if self.read(|state| has_diverged(state, &theirs)) {
            return Err(SendError::Diverged);
        }
        loop {
            let (taken, common) = self.take_snapshot(target, &theirs).await?;
            let is_usable = !attempts.needs_whole || common == Some(taken.snapshot);
            let parent = if is_usable { common } else { None };
            let offer = Offer { snapshot: taken.snapshot, parent, as_of_ms: taken.as_of_ms };
            let version = self.read(|state| stream_version(state, target.seat));
            self.transfer(&mut stream, offer, version).await?;

            theirs = [taken.snapshot].into();
            *attempts = Attempts::default();
            self.change(|state| {
                state.confirmed.insert(target.machine.id.clone(), taken);
                state.pins.insert(target.machine.id.clone(), theirs.clone());
                state.problems.clear(Source::Transfer(target.seat));
            });

            let every = self.read(interval);
            let is_due =
                self.until(|state| state.demand != taken.demand || interval(state) != every);
            drop(timeout_at(taken.as_of + every, is_due).await);
        }
    }

    /// Returns a recent snapshot, and the newest one that both hosts have. Both stay until the next call for this target.
    async fn take_snapshot(
        &self,
        target: &Target,
        theirs: &BTreeSet<SnapshotId>,
    ) -> Result<(Taken, Option<SnapshotId>), StorageError> {
        let _changing = self.changing.lock().await;
        let own = self.read(State::snapshots);

        // The other receiver may just have asked for one.
        let demand = self.read(|state| state.demand);
        let recent = self.read(|state| {
            let taken = state.taken.filter(|taken| taken.demand == demand);
            taken.filter(|taken| taken.as_of.elapsed() < interval(state) / 4)
        });
        let taken = if let Some(taken) = recent {
            taken
        } else {
            let as_of = time::now();
            let as_of_ms = time::wall_millis();
            // The ids grow even if the clock is set back.
            let gaps = self.read(|state| {
                state.record.as_ref().and_then(|record| record.gaps.last().map(|gap| gap.before))
            });
            let last = own
                .iter()
                .chain(theirs)
                .chain(&gaps)
                .filter(|known| known.epoch == target.epoch)
                .max();
            let at_ms = as_of_ms.max(last.map_or(0, |last| last.at_ms.saturating_add(1)));
            let id = SnapshotId { epoch: target.epoch, at_ms };
            let snapshot = self.storage.snapshot(&self.dataset, id).await?;
            Taken { snapshot, as_of, as_of_ms, demand }
        };

        let common = own.intersection(theirs).max().copied();
        let mut unneeded = own;
        self.change(|state| {
            state.taken = Some(taken);
            if let Some(contents) = &mut state.contents {
                contents.snapshots.insert(taken.snapshot);
            }
            let needed = common.into_iter().chain([taken.snapshot]).collect();
            state.pins.insert(target.machine.id.clone(), needed);
            unneeded.retain(|snapshot| !state.pins.values().any(|pins| pins.contains(snapshot)));
        });
        self.delete(unneeded).await?;
        Ok((taken, common))
    }

    async fn transfer(
        &self,
        stream: &mut Box<dyn Socket>,
        offer: Offer,
        version: u32,
    ) -> Result<(), SendError> {
        wire::send(stream, &offer).await?;
        let (mut from, mut to) = tokio::io::split(stream);
        let sending = async {
            if offer.has_data() {
                self.send_data(offer, version, &mut to).await?;
            }
            wire::within(wire::STALL_MAX, pending()).await.map_err(SendError::from)
        };

        // The receiver may fail long before the end of the data.
        tokio::select! {
            biased;
            result = await_receipt(&mut from) => result,
            failed = sending => failed,
        }
    }

    async fn send_data(
        &self,
        offer: Offer,
        version: u32,
        to: &mut (impl AsyncWrite + Unpin),
    ) -> Result<(), SendError> {
        let (mut writer, mut reader) = tokio::io::duplex(wire::FRAME_BYTES_MAX);
        let read = async {
            self.storage
                .send(&self.dataset, (offer.snapshot, offer.parent), version, &mut writer)
                .await?;
            Ok::<_, SendError>(writer.shutdown().await?)
        };
        let write = async { Ok(wire::send_frames(&mut reader, to, &self.sent_bytes).await?) };
        match futures::future::try_join(read, write).await {
            Err(SendError::Local(StorageError::Mismatch(why))) => Err(SendError::Mismatch(why)),
            result => result.map(drop),
        }
    }
}

fn interval(state: &State) -> Duration {
    state.terms.as_ref().map_or(Duration::ZERO, |terms| terms.rule.every())
}

/// Whether a transfer would replace a snapshot from which the data doesn't descend.
fn has_diverged(state: &State, theirs: &BTreeSet<SnapshotId>) -> bool {
    let is_later = theirs.last() > state.snapshots().last()
        && theirs.last().map(|id| id.epoch) == state.live_epoch();
    is_later
        || state
            .record
            .as_ref()
            .is_some_and(|record| theirs.iter().any(|id| record.has_left_out(*id)))
}

fn stream_version(state: &State, seat: Seat) -> u32 {
    let own = state.contents.as_ref().map_or(0, |contents| contents.stream_version);
    own.min(state.stream_versions.get(&seat).copied().unwrap_or(0))
}

fn note_ack(state: &mut State, target: &Target, sent: (&Heartbeat, Instant), ack: Ack) {
    let (heartbeat, sent_at) = sent;
    state.problems.clear(Source::Link(target.seat));
    state.has_said_goodbye |= target.seat == Seat::Standby && heartbeat.goodbye.is_some();
    state.stream_versions.insert(target.seat, ack.stream_version);

    let counts = state.terms.as_ref().is_some_and(|terms| {
        terms.generation == heartbeat.generation && terms.witness() == Some(&target.machine)
    });
    if ack.is_confirmed && counts {
        state.fence.note_confirmation(sent_at);
        if heartbeat.is_to_standby {
            state.fence.note_disarmed(heartbeat.disarmed);
            state.may_lift_lease |= heartbeat.goodbye == Some(Goodbye::InUse);
        }
    }
}

async fn await_receipt(from: &mut (impl AsyncRead + Unpin)) -> Result<(), SendError> {
    loop {
        match wire::receive(from, SILENCE_MAX).await? {
            Receipt::Working => {}
            Receipt::Stored => return Ok(()),
            Receipt::Mismatch(why) => return Err(SendError::Mismatch(why)),
            Receipt::Failed(why) => return Err(SendError::Remote(why)),
        }
    }
}

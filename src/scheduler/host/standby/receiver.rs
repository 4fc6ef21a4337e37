//! The streams that a standby host or a candidate gets from the active host, and its probes.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::future::pending;
use std::io;
use std::pin::pin;
use std::time::Duration;

use base::time;
use engines::standby::{Caller, Probe, StorageError};
use engines::tunnel::Socket;
use futures::FutureExt as _;
use tokio::io::AsyncRead;
use tokio::sync::mpsc;
use tokio::time::{sleep_until, timeout};

use super::contact::Monitor;
use super::problems::Source;
use super::state::State;
use super::wire::{self, Ack, Heartbeat, Hello, Offer, Purpose, Receipt, Refusal, Welcome};
use super::worker::{Inbox, Worker};

/// How long a stream waits for the record that allows it. The active host may have read that a moment earlier.
const ADMISSION_MAX: Duration = Duration::from_secs(2);
/// How long an ack waits for the note to be saved.
const SAVE_MAX: Duration = Duration::from_secs(1);
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// How long the data is still read after a failure. A stream that is closed with unread data may lose its receipt.
const DRAIN_MAX: Duration = Duration::from_secs(2);
/// The newest snapshot is the parent of the next one. The one before it serves if the active host has missed a receipt.
const SNAPSHOTS_KEPT: usize = 2;

/// A stream from the active host of this epoch.
pub(super) struct Incoming {
    epoch: u64,
    stream: Box<dyn Socket>,
}

fn epoch_of(state: &State) -> Option<u64> {
    state.monitor.as_ref().map(|monitor| monitor.facts.epoch)
}

fn welcome(state: &State, caller: &str, hello: &Hello) -> Welcome {
    let active = state.record.as_ref().map(|record| &record.active);
    let is_active = active.is_some_and(|active| active.id == caller);
    if !is_active || epoch_of(state) != Some(hello.epoch) {
        return Err(Refusal::NotActive);
    }
    if hello.purpose == Purpose::Snapshots && state.receives_in != Some(hello.epoch) {
        return Err(Refusal::NotReady);
    }
    // A damaged snapshot is no parent, so the active host sends all the data.
    let hides = state.is_damaged && hello.purpose == Purpose::Snapshots;
    Ok(if hides { BTreeSet::new() } else { state.snapshots() })
}

impl Worker {
    /// Answers a hello, and passes the stream on if it is allowed.
    pub(super) async fn admit(&self, caller: Caller, hello: &Hello) -> io::Result<()> {
        let Caller { id, mut stream } = caller;
        drop(timeout(ADMISSION_MAX, self.until(|state| welcome(state, &id, hello).is_ok())).await);
        let welcome = self.read(|state| welcome(state, &id, hello));
        wire::send(&mut stream, &welcome).await?;
        if welcome.is_ok() {
            let streams = match hello.purpose {
                Purpose::Heartbeats => &self.heartbeat_streams,
                Purpose::Snapshots => &self.snapshot_streams,
            };
            // If the queue is full, the stream ends, and the active host tries again.
            drop(streams.try_send(Incoming { epoch: hello.epoch, stream }));
        }
        Ok(())
    }

    /// Works whenever this host is the standby host or the candidate.
    pub(super) async fn receive(&self, mut inbox: Inbox) -> Infallible {
        loop {
            let epoch = self.until_some(epoch_of).await;
            tokio::select! {
                biased;
                () = self.until(|state| epoch_of(state) != Some(epoch)) => {}
                never = self.serve(&mut inbox.heartbeats, Purpose::Heartbeats, epoch) => match never {},
                never = self.serve(&mut inbox.snapshots, Purpose::Snapshots, epoch) => match never {},
                never = self.probe() => match never {},
            }
            self.succeed(Source::Receive);
        }
    }

    /// Serves one stream at a time. A new one replaces the last one, which the active host has given up.
    async fn serve(
        &self,
        streams: &mut mpsc::Receiver<Incoming>,
        purpose: Purpose,
        epoch: u64,
    ) -> Infallible {
        let mut present: Option<Incoming> = None;
        loop {
            let serving = async {
                if let Some(incoming) = present.filter(|incoming| incoming.epoch == epoch) {
                    let Err(error) = match purpose {
                        Purpose::Heartbeats => self.answer_heartbeats(incoming.stream).await,
                        Purpose::Snapshots => self.take_offers(incoming.stream, epoch).await,
                    };
                    tracing::debug!(project = self.dataset.project, %error, "a stream of x-standby has ended");
                }
                pending().await
            };
            present = tokio::select! {
                biased;
                next = streams.recv() => next,
                never = serving => never,
            };
        }
    }

    async fn answer_heartbeats(&self, mut stream: Box<dyn Socket>) -> io::Result<Infallible> {
        loop {
            let heartbeat: Heartbeat = wire::receive(&mut stream, wire::STALL_MAX).await?;
            self.change(|state| {
                if let (Some(monitor), Some(record)) = (&mut state.monitor, &state.record) {
                    monitor.note_heartbeat(&heartbeat, record.generation, time::now());
                }
            });

            drop(timeout(SAVE_MAX, self.until(|state| !state.is_note_outdated())).await);
            let is_confirmed = self.read(|state| {
                let generation = state.record.as_ref().map(|record| record.generation);
                generation == Some(heartbeat.generation)
                    && !state.is_note_outdated()
                    && state.monitor.as_ref().is_some_and(Monitor::may_confirm)
            });
            let stream_version =
                self.read(|state| state.contents.as_ref().map_or(0, |own| own.stream_version));
            wire::send(&mut stream, &Ack { is_confirmed, stream_version }).await?;
        }
    }

    async fn probe(&self) -> Infallible {
        loop {
            let (due, active) = self
                .until_some(|state| {
                    Some((
                        state.monitor.as_ref()?.probe_at(),
                        state.record.as_ref()?.active.clone(),
                    ))
                })
                .await;
            let began = time::now();
            if began < due {
                sleep_until(due).await;
                continue;
            }

            let is_answered = self.peers.probe(&active).await == Probe::Answers;
            self.change(|state| {
                if let Some(monitor) = &mut state.monitor {
                    monitor.note_probe(began, is_answered, time::now());
                }
            });
            sleep_until(began + PROBE_INTERVAL).await;
        }
    }

    async fn take_offers(&self, stream: Box<dyn Socket>, epoch: u64) -> io::Result<Infallible> {
        let (mut from, mut to) = tokio::io::split(stream);
        loop {
            // The pause between two offers is `every`, which may be a day. The next stream ends this wait.
            let offer: Offer = engines::volumes::receive(&mut from).await?;
            if offer.snapshot.epoch != epoch {
                return Err(io::Error::other("the snapshot is of another epoch"));
            }

            let result = {
                let mut storing = pin!(self.store(offer, &mut from));
                loop {
                    match timeout(wire::WORKING_INTERVAL, &mut storing).await {
                        Ok(result) => break result,
                        Err(_) => wire::send(&mut to, &Receipt::Working).await?,
                    }
                }
            };
            let error = match result {
                Ok(()) => {
                    self.succeed(Source::Receive);
                    wire::send(&mut to, &Receipt::Stored).await?;
                    self.prune(epoch).await;
                    continue;
                }
                Err(error) => error,
            };

            // The active host reports a broken link and a mismatch.
            let receipt = match &error {
                StorageError::Stream(_) => return Err(io::Error::other(error)),
                StorageError::Mismatch(why) => Receipt::Mismatch(why.clone()),
                StorageError::Damaged(_)
                | StorageError::Full(_)
                | StorageError::Lacks(_)
                | StorageError::Failed(_) => {
                    self.fail(
                        Source::Receive,
                        &format_args!("cannot store a snapshot: {error}"),
                        false,
                    );
                    Receipt::Failed(error.to_string())
                }
            };
            wire::send(&mut to, &receipt).await?;
            drop(timeout(DRAIN_MAX, tokio::io::copy(&mut from, &mut tokio::io::sink())).await);
            return Err(io::Error::other(error));
        }
    }

    async fn store(
        &self,
        offer: Offer,
        from: &mut (impl AsyncRead + Unpin),
    ) -> Result<(), StorageError> {
        let _changing = self.changing.lock().await;
        let (mut known, is_damaged) = self.read(|state| (state.snapshots(), state.is_damaged));
        if is_damaged && offer.parent.is_some() {
            return Err(StorageError::Mismatch("that snapshot is damaged".to_owned()));
        }

        let is_known = known.remove(&offer.snapshot) && !is_damaged;
        if offer.has_data() {
            self.store_data(offer, from, is_known).await?;
        } else if !is_known {
            return Err(StorageError::Mismatch("the snapshot is missing".to_owned()));
        }

        self.change(|state| {
            if let (Some(contents), Some(monitor)) = (&mut state.contents, &mut state.monitor) {
                contents.snapshots.insert(offer.snapshot);
                monitor.note_snapshot(offer.snapshot, offer.as_of_ms);
            }
        });
        if is_damaged {
            self.delete(known).await?;
            self.change(|state| state.is_damaged = false);
        }
        Ok(())
    }

    async fn store_data(
        &self,
        offer: Offer,
        from: &mut (impl AsyncRead + Unpin),
        is_known: bool,
    ) -> Result<(), StorageError> {
        // The stream before this one has completed it after the welcome.
        if is_known {
            return wire::receive_frames(from, &mut tokio::io::sink()).await.map_err(broken);
        }

        // If the stream breaks, the storage never sees an end: its future is dropped.
        let (mut writer, mut reader) = tokio::io::duplex(wire::FRAME_BYTES_MAX);
        let read = wire::receive_frames(from, &mut writer).map(|result| result.map_err(broken));
        let write = self.storage.receive(&self.dataset, offer.snapshot, offer.parent, &mut reader);
        futures::future::try_join(read, write).await.map(drop)
    }

    async fn prune(&self, epoch: u64) {
        let _changing = self.changing.lock().await;
        let all = self.read(State::snapshots).into_iter();
        let old = all.rev().filter(|snapshot| snapshot.epoch <= epoch).skip(SNAPSHOTS_KEPT);
        if let Err(error) = self.delete(old.collect()).await {
            // The next refresh of the contents brings them back.
            tracing::warn!(project = self.dataset.project, %error, "cannot delete old snapshots");
        }
    }
}

#[expect(clippy::needless_pass_by_value, reason = "it is given to map_err")]
fn broken(error: io::Error) -> StorageError {
    StorageError::Stream(error.to_string())
}

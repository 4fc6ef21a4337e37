//! The work for one dataset: its loops, the fence timer, and the note.

use std::convert::Infallible;
use std::fmt::Display;
use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use base::time;
use client::Client;
use engines::standby::{Dataset, Peers, Storage};
use fleet_types::reasons::DataHold;
use tokio::sync::{Mutex, mpsc, watch};
use tokio::time::{Instant, sleep, sleep_until};

use super::problems::{Backoff, Seat, Source};
use super::receiver::Incoming;
use super::state::State;
use super::supervisor::Gates;

/// The longest pause before the storage is asked again.
const RETRY_MAX: Duration = Duration::from_secs(5);
/// The pause between two attempts to close the data.
const CLOSE_PAUSE: Duration = Duration::from_millis(200);

/// What the loops of one dataset share.
pub(super) struct Worker {
    pub dataset: Dataset,
    pub storage: Arc<dyn Storage>,
    pub peers: Arc<dyn Peers>,
    pub client: Client,
    pub state: watch::Sender<State>,
    /// Held during each call that changes the dataset, except for `close` and `save_note`.
    pub changing: Mutex<()>,
    /// Held while the note is saved or deleted.
    pub noting: Mutex<()>,
    pub sent_bytes: AtomicU64,
    pub heartbeat_streams: mpsc::Sender<Incoming>,
    pub snapshot_streams: mpsc::Sender<Incoming>,
}

/// The streams that the supervisor has accepted for a worker.
pub(super) struct Inbox {
    pub heartbeats: mpsc::Receiver<Incoming>,
    pub snapshots: mpsc::Receiver<Incoming>,
}

impl Worker {
    /// Runs until the record is gone, and nothing is left to fence or to report.
    pub(super) async fn run(&self, inbox: Inbox, gates: &watch::Sender<Gates>) {
        let work = async {
            self.resume().await;
            tokio::select! {
                biased;
                never = self.run_timer() => never,
                never = self.keep_closed() => never,
                never = self.keep_note() => never,
                never = Box::pin(self.keep_data()) => never,
                never = Box::pin(self.keep_scrubbing()) => never,
                never = Box::pin(self.serve_receiver(Seat::Standby)) => never,
                never = Box::pin(self.serve_receiver(Seat::Candidate)) => never,
                never = Box::pin(self.receive(inbox)) => never,
            }
        };
        tokio::select! {
            biased;
            never = Box::pin(work) => match never {},
            never = self.publish_gate(gates) => match never {},
            () = Box::pin(self.keep_reporting()) => {}
        }
    }

    pub(super) fn read<T>(&self, read: impl FnOnce(&State) -> T) -> T {
        read(&self.state.borrow())
    }

    /// Changes the state, draws the conclusions, and wakes the loops.
    pub(super) fn change<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let mut result = None;
        self.state.send_modify(|state| {
            result = Some(change(state));
            state.advance(time::now(), time::wall_millis());
        });
        result.unwrap_or_else(|| unreachable!("send_modify calls its closure"))
    }

    pub(super) async fn until(&self, condition: impl FnMut(&State) -> bool) {
        // The sender lives as long as the worker, so this can't fail.
        drop(self.state.subscribe().wait_for(condition).await);
    }

    /// Waits until `find` returns something.
    pub(super) async fn until_some<T>(&self, find: impl Fn(&State) -> Option<T>) -> T {
        loop {
            if let Some(found) = self.read(&find) {
                return found;
            }
            self.until(|state| find(state).is_some()).await;
        }
    }

    pub(super) fn fail(&self, source: Source, why: &dyn Display, is_of_link: bool) {
        if self.read(|state| state.problems.text_of(source).is_none()) {
            tracing::warn!(project = self.dataset.project, %why, "x-standby has a problem; trying again");
        }
        self.change(|state| state.problems.add(source, why, is_of_link, time::now()));
    }

    pub(super) fn succeed(&self, source: Source) {
        if self.read(|state| state.problems.text_of(source).is_some()) {
            self.change(|state| state.problems.clear(source));
        }
    }

    /// Reads what an earlier agent has left.
    async fn resume(&self) {
        let started = (time::now(), time::wall_millis());
        let mut backoff = Backoff::default();
        let contents = loop {
            match self.storage.contents(&self.dataset).await {
                Ok(contents) => break contents,
                Err(error) => self.fail(Source::Data, &error, false),
            }
            let is_idle = !self.storage.is_in_use(&self.dataset).await;
            self.change(|state| (state.is_reportable, state.is_idle) = (true, is_idle));
            sleep(backoff.next(RETRY_MAX)).await;
        };

        // That agent may have ended in the middle of a `close`.
        let may_be_open = contents.is_open
            || contents.live_epoch.is_some() && self.storage.is_in_use(&self.dataset).await;
        self.change(|state| state.resume(contents, may_be_open, started));
        self.succeed(Source::Data);
    }

    /// Disarms and fences on time. It waits for nothing but the clock.
    async fn run_timer(&self) -> Infallible {
        loop {
            let deadline = self.read(State::next_deadline);
            tokio::select! {
                biased;
                () = sleep_until_some(deadline) => self.change(|_| ()),
                () = self.until(|state| state.next_deadline() != deadline) => {}
            }
        }
    }

    async fn keep_closed(&self) -> Infallible {
        loop {
            self.until(|state| state.must_close() && !state.is_closed()).await;
            if self.read(|state| state.fenced_at.is_some()) {
                tracing::warn!(
                    project = self.dataset.project,
                    "stopping the project, because its standby host may take over"
                );
            }

            // A close that has failed may have stopped some containers, so it is completed whatever the record says by then.
            self.change(|state| state.is_closing = true);
            let mut openings = self.read(|state| state.openings);
            while let Err(error) = self.storage.close(&self.dataset).await {
                self.fail(Source::Close, &format_args!("cannot stop the project: {error}"), false);
                sleep(CLOSE_PAUSE).await;
                openings = self.read(|state| state.openings);
            }
            self.change(|state| {
                state.closed_at = openings;
                state.is_closing = false;
                state.problems.clear(Source::Close);
            });
        }
    }

    async fn keep_note(&self) -> Infallible {
        let mut backoff = Backoff::default();
        loop {
            if !self.read(State::is_note_outdated) {
                self.succeed(Source::Note);
                self.until(State::is_note_outdated).await;
            }

            let noting = self.noting.lock().await;
            let Some(note) = self.read(|state| state.is_note_outdated().then(|| state.note()))
            else {
                continue;
            };
            let bytes = serde_json::to_vec(&note).unwrap_or_default();
            match self.storage.save_note(&self.dataset, bytes).await {
                Ok(()) => {
                    self.change(|state| state.saved = note);
                    backoff.reset();
                }
                Err(error) => {
                    drop(noting);
                    self.fail(Source::Note, &error, false);
                    sleep(backoff.next(RETRY_MAX)).await;
                }
            }
        }
    }

    /// Notifies the reconciler when containers may start, or have to wait.
    async fn publish_gate(&self, gates: &watch::Sender<Gates>) -> Infallible {
        loop {
            let gate = self.read(gate_of);
            gates.send_if_modified(|gates| gates.set(&self.dataset, gate.clone()));
            self.until(|state| gate_of(state) != gate).await;
        }
    }
}

/// `None` on the many hosts that have nothing to do with the project.
fn gate_of(state: &State) -> Option<Result<(), DataHold>> {
    match state.hold() {
        None => Some(Ok(())),
        Some(DataHold::NotActive) => None,
        Some(hold) => Some(Err(hold)),
    }
}

pub(super) async fn sleep_until_some(deadline: Option<Instant>) {
    match deadline {
        Some(deadline) => sleep_until(deadline).await,
        None => pending().await,
    }
}

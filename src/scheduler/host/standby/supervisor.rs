//! Runs one worker for each dataset, and connects the workers with the rest of the agent.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::future::pending;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use base::model::Feature;
use base::time;
use client::{Client, Raw, Record as _};
use engines::standby::{Caller, Dataset, Peers, Storage};
use fleet_types::keys;
use fleet_types::reasons::DataHold;
use fleet_types::standby::{Lag, Lags, Machine, Standby};
use futures::StreamExt as _;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use super::problems::{Backoff, Seat};
use super::state::State;
use super::wire::{self, Hello, Refusal, Welcome};
use super::worker::{Inbox, Worker};
use crate::leases::Lease;
use crate::store;

/// Maximum number of streams that have not been admitted yet. Further ones wait.
const GREETINGS_MAX: usize = 64;
/// How often a host looks whether all servers know `x-standby` by now.
const FEATURE_PAUSE: Duration = Duration::from_secs(1);
/// How long an agent that stops waits for the Engine. At a shutdown, its socket may take a request and never answer.
const ENGINE_ANSWER_MAX: Duration = Duration::from_secs(1);
/// How long it waits for the storage.
const REST_MAX: Duration = Duration::from_secs(2);
/// The longest pause before the storage is asked again for its open datasets.
const RETRY_MAX: Duration = Duration::from_secs(30);

/// What a host needs for `x-standby`.
#[derive(Clone)]
pub struct Standbys {
    /// Its data and snapshots.
    pub storage: Arc<dyn Storage>,
    /// Its streams to other hosts.
    pub peers: Arc<dyn Peers>,
}

/// Whether containers may start, for each dataset of which this host is the active host.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Gates(BTreeMap<Dataset, Result<(), DataHold>>);

impl Gates {
    /// Returns whether that is a change.
    pub(crate) fn set(&mut self, dataset: &Dataset, gate: Option<Result<(), DataHold>>) -> bool {
        let old = match gate {
            Some(gate) => self.0.insert(dataset.clone(), gate),
            None => self.0.remove(dataset),
        };
        old.as_ref() != self.0.get(dataset)
    }

    /// Why a container of this service has to wait.
    pub(crate) fn hold(
        &self,
        project: &str,
        service: &str,
        uses_standby: bool,
    ) -> Option<DataHold> {
        let gate = self.0.iter().find(|(dataset, _)| dataset.project == project);
        match gate.map(|(_, gate)| gate) {
            Some(Err(DataHold::Lost(services))) if !services.contains(service) => None,
            Some(Err(hold)) if uses_standby || *hold == DataHold::Fenced => Some(hold.clone()),
            None if uses_standby => Some(DataHold::NotActive),
            _ => None,
        }
    }
}

/// What was read under the present lease.
#[derive(Clone, Default)]
struct Reading {
    /// `None` until they were read. A record that a later version has written is `None`, too.
    records: Option<BTreeMap<String, Option<Arc<Standby>>>>,
    /// When the last successful renewal was sent.
    renewed: Option<Instant>,
}

/// A host's part of `x-standby`. Without [`Standbys`], it does nothing.
pub(crate) struct Supervisor {
    standbys: Option<Standbys>,
    client: Client,
    machine: Machine,
    reading: watch::Sender<Reading>,
    gates: watch::Sender<Gates>,
    workers: Mutex<BTreeMap<Dataset, Arc<Worker>>>,
}

impl Supervisor {
    pub(crate) fn new(standbys: Option<Standbys>, client: Client, machine: Machine) -> Self {
        Self {
            standbys,
            client,
            machine,
            reading: watch::Sender::default(),
            gates: watch::Sender::default(),
            workers: Mutex::default(),
        }
    }

    pub(crate) fn is_enabled(&self) -> bool {
        self.standbys.is_some()
    }

    pub(crate) fn gates(&self) -> watch::Receiver<Gates> {
        self.gates.subscribe()
    }

    /// Follows the records. The caller holds a lease, and has written the host's record under it.
    pub(crate) async fn follow(&self) -> Infallible {
        if !self.is_enabled() {
            pending::<!>().await;
        }
        while !self.client.supports(Feature::Standby) {
            sleep(FEATURE_PAUSE).await;
        }

        let mut watcher = store::records::<Raw>(&self.client, keys::STANDBY).watch();
        let mut records = BTreeMap::new();
        loop {
            for change in watcher.next().await {
                match change.after {
                    Some(raw) => {
                        let record = Standby::decode(&raw.0);
                        records.insert(change.name, record.ok().map(Arc::new))
                    }
                    None => records.remove(&change.name),
                };
            }
            self.reading.send_modify(|reading| reading.records = Some(records.clone()));
        }
    }

    pub(crate) fn note_renewal(&self, sent: Instant) {
        self.reading.send_modify(|reading| reading.renewed = Some(sent));
    }

    pub(crate) fn note_end_of_lease(&self) {
        self.reading.send_replace(Reading::default());
    }

    /// How far the standby hosts of this host's projects are behind.
    pub(crate) fn lags(&self) -> Lags {
        let mut lags = Lags::new();
        for worker in self.workers.lock().values() {
            let state = worker.state.borrow();
            if state.record.is_some() && state.has_data() {
                let behind = state.confirmed_by(Seat::Standby).map(|taken| taken.as_of.elapsed());
                let lag = Lag {
                    behind_ms: behind.and_then(|behind| behind.as_millis().try_into().ok()),
                    sent_bytes: worker.sent_bytes.load(Ordering::Relaxed),
                };
                lags.insert(worker.dataset.project.clone(), lag);
            }
        }
        lags
    }

    /// Whether this is the active host of any project.
    pub(crate) fn is_active(&self) -> bool {
        self.workers
            .lock()
            .values()
            .any(|worker| worker.read(|state| state.terms.is_some() || !state.is_closed()))
    }

    /// The leases for the traffic of the containers with data, by project.
    pub(crate) fn leases(&self) -> BTreeMap<String, Lease> {
        let workers = self.workers.lock();
        // An earlier standby of a project may still have a worker.
        let open = workers.values().filter(|worker| !worker.read(State::is_closed));
        open.filter_map(|worker| Some((worker.dataset.project.clone(), worker.read(State::lease)?)))
            .collect()
    }

    /// Takes in the projects in which a container with data runs without a lease. `None` stands for all.
    pub(crate) fn note_unleased(&self, projects: Option<&BTreeSet<String>>) {
        for worker in self.workers.lock().values() {
            let has_lease = projects.is_some_and(|all| !all.contains(&worker.dataset.project));
            if worker.read(|state| state.has_lease) != has_lease {
                worker.change(|state| state.has_lease = has_lease);
            }
        }
    }

    /// The store knows that the containers go on without an agent, and so allows no automatic failover.
    pub(crate) fn note_recorded_stop(&self) {
        for worker in self.workers.lock().values() {
            worker.change(|state| state.may_lift_lease = true);
        }
    }

    /// Sends the last snapshots and the goodbyes. [`Self::run`] has to go on meanwhile.
    ///
    /// While the Engine answers, only the agent stops. The data then stays open, because closing it would stop the project.
    pub(crate) async fn leave(&self, engine_answers: impl Future<Output = bool>) {
        let workers: Vec<_> = self.workers.lock().values().cloned().collect();
        if workers.is_empty() {
            return;
        }

        let has_engine = timeout(ENGINE_ANSWER_MAX, engine_answers).await.unwrap_or(false);
        join_all(workers.iter().map(|worker| worker.leave(has_engine))).await;
        if let Some(standbys) = &self.standbys {
            drop(timeout(REST_MAX, standbys.storage.rest()).await);
        }
    }

    /// Follows [`Self::leave`] if the store doesn't know that the containers keep running without an agent.
    pub(crate) async fn fence_if_cut_off(&self) {
        let workers: Vec<_> = self.workers.lock().values().cloned().collect();
        join_all(workers.iter().map(|worker| worker.fence_if_cut_off())).await;
    }

    pub(crate) async fn run(&self) -> Infallible {
        let Some(standbys) = &self.standbys else { pending().await };
        tokio::select! {
            biased;
            never = self.supervise(standbys) => never,
            never = self.accept(&*standbys.peers) => never,
            never = standbys.storage.keep() => never,
        }
    }

    async fn supervise(&self, standbys: &Standbys) -> Infallible {
        let mut tasks = JoinSet::new();
        let mut reading = self.reading.subscribe();
        let mut listing = Box::pin(open_datasets(&*standbys.storage));
        let mut is_listed = false;
        loop {
            let mut datasets = Vec::new();
            tokio::select! {
                biased;
                Some(ended) = tasks.join_next() => match ended {
                    Ok(dataset) => {
                        self.workers.lock().remove(&dataset);
                        self.gates.send_if_modified(|gates| gates.set(&dataset, None));
                    }
                    // Without its worker, nothing would fence the project.
                    Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
                    Err(_) => {}
                },
                open = &mut listing, if !is_listed => (datasets, is_listed) = (open, true),
                _ = reading.changed() => {}
            }

            let reading = reading.borrow_and_update().clone();
            for (project, record) in reading.records.iter().flatten() {
                if let Some(record) = record {
                    datasets.push(Dataset { project: project.clone(), id: record.id });
                }
            }
            let mut workers = self.workers.lock();
            for dataset in datasets {
                workers
                    .entry(dataset)
                    .or_insert_with_key(|dataset| self.start(standbys, dataset, &mut tasks));
            }
            for worker in workers.values() {
                worker.change(|state| pass_on(&reading, &worker.dataset, state));
            }
        }
    }

    fn start(
        &self,
        standbys: &Standbys,
        dataset: &Dataset,
        tasks: &mut JoinSet<Dataset>,
    ) -> Arc<Worker> {
        let (heartbeat_streams, heartbeats) = mpsc::channel(2);
        let (snapshot_streams, snapshots) = mpsc::channel(2);
        let worker = Arc::new(Worker {
            dataset: dataset.clone(),
            storage: Arc::clone(&standbys.storage),
            peers: Arc::clone(&standbys.peers),
            client: self.client.clone(),
            state: watch::Sender::new(State::new(self.machine.clone(), time::now())),
            changing: tokio::sync::Mutex::default(),
            noting: tokio::sync::Mutex::default(),
            sent_bytes: AtomicU64::new(0),
            heartbeat_streams,
            snapshot_streams,
        });

        let running = Arc::clone(&worker);
        let gates = self.gates.clone();
        tasks.spawn(async move {
            running.run(Inbox { heartbeats, snapshots }, &gates).await;
            running.dataset.clone()
        });
        worker
    }

    async fn accept(&self, peers: &dyn Peers) -> Infallible {
        let mut greetings = FuturesUnordered::new();
        loop {
            tokio::select! {
                biased;
                Some(result) = greetings.next() => {
                    if let Err(error) = result {
                        tracing::debug!(%error, "cannot accept a stream of x-standby");
                    }
                }
                caller = peers.accept(), if greetings.len() < GREETINGS_MAX => {
                    greetings.push(self.greet(caller));
                }
            }
        }
    }

    async fn greet(&self, mut caller: Caller) -> io::Result<()> {
        let hello: Hello = wire::receive(&mut caller.stream, wire::MESSAGE_MAX).await?;
        let dataset = Dataset { project: hello.project.clone(), id: hello.id };
        let worker = self.workers.lock().get(&dataset).cloned();
        let refusal = match worker {
            _ if hello.version != wire::VERSION => Refusal::Version(wire::VERSION),
            Some(worker) => return worker.admit(caller, &hello).await,
            None => Refusal::NotActive,
        };
        wire::send(&mut caller.stream, &Welcome::Err(refusal)).await
    }
}

/// Gives a worker its record, and then the renewal. Under a new lease, another host may have taken over.
fn pass_on(reading: &Reading, dataset: &Dataset, state: &mut State) {
    let record = match reading.records.as_ref().map(|records| records.get(&dataset.project)) {
        None | Some(Some(None)) => {
            state.is_current = false;
            return;
        }
        Some(Some(Some(record))) if record.id == dataset.id => Some(Arc::clone(record)),
        Some(_) => None,
    };
    state.record = record;
    state.is_current = true;
    if let Some(sent) = reading.renewed {
        state.fence.note_renewal(sent);
    }
}

async fn open_datasets(storage: &dyn Storage) -> Vec<Dataset> {
    let mut backoff = Backoff::default();
    loop {
        match storage.open_datasets().await {
            Ok(datasets) => return datasets,
            Err(error) => tracing::warn!(%error, "cannot list the data of x-standby; trying again"),
        }
        sleep(backoff.next(RETRY_MAX)).await;
    }
}

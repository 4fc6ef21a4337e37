//! Starts a node: creates its parts in order, connects them, and keeps its status up to date.
//!
//! [`start`] is the place to see how the parts of this crate belong together.
//!
//! # Election timeouts
//!
//! By default, a follower starts an election after 0.9 to 1.4 s without a leader. openraft first
//! waits for the leader's lease to end, and then for a random timeout. The lease is as long as the
//! longest random timeout. So the lease and the longest random timeout are each half of the maximum
//! time without a leader: see [`lease`].

use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use openraft::{Config, SnapshotPolicy};
use parking_lot::Mutex;
use support::tasks::{Tasks, blocking};
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::time::Instant;

use crate::barrier;
use crate::error::{Fault, set_fault};
use crate::handle::{Inbound, Inner};
use crate::limits;
use crate::log::{self, LogStore};
use crate::machine::{Adapter, Machine, StateMachine};
use crate::options::Options;
use crate::peer::{Agents, Identity, Listener, Peers, PreVote, Server};
use crate::propose;
use crate::read_index::ReadIndex;
use crate::schedule::Schedule;
use crate::snapshot::SnapshotStore;
use crate::status::{Configurations, Leadership, Status, majority_age};
use crate::types::{Core, Position};
use crate::wal::{Wal, WalOptions};

/// Reads the log, applies the entries that are known to be committed, then serves peers.
pub(crate) async fn start(
    options: Options,
    listener: Listener,
    machine: impl StateMachine,
    inbound: Arc<dyn Inbound>,
    tasks: &Tasks,
) -> Result<Inner, Fault> {
    let fault = watch::Sender::new(None);
    let node = options.node;
    let position = machine.position();
    tracing::info!(node, dir = %options.dir.display(), "starting raft: reading the log");
    let wal = open_log(&options, tasks, fault.clone()).await?;
    let (purged, last) = wal.ends();
    tracing::info!(node, ?purged, ?last, vote = ?wal.vote(), "read the log");
    let snapshots = Arc::new(SnapshotStore::open(&options.dir.join("snapshots"))?);
    failpoint!("start.core.before", Fault);
    #[cfg(feature = "sim")]
    let machine = crate::sim::Witnessed::new(node, machine);
    let machine = Machine::start(machine, tasks, fault.clone())?;
    let progress = watch::Sender::new(Position::default());
    let applied = progress.subscribe();
    let adapter = Adapter::new(machine.clone(), Arc::clone(&snapshots), position, progress);
    let peers = Peers::new(identity(&options), tasks.clone());
    let core = match adapter {
        Ok(adapter) => start_core(&options, &peers, &wal, adapter).await,
        Err(fault) => Err(fault),
    };
    let core = match core {
        Ok(core) => core,
        Err(fault) => return Err(stop_parts((machine, wal), tasks, fault).await),
    };
    let replayed = applied.borrow().applied;
    tracing::info!(node, applied = ?replayed, "replayed the log up to the last committed entry");
    let (proposals, queue) = mpsc::channel(limits::PROPOSE_QUEUE);
    tasks.spawn_until_shutdown(propose::run(core.clone(), peers.clone(), queue, lease(&options)));
    let contact = Arc::new(Mutex::new(None));
    let (status, leadership) =
        follow_metrics(&core, &peers, tasks, fault.clone(), Arc::clone(&contact));
    let asked = (core.clone(), wal.clone(), peers.clone());
    let reads = ReadIndex::new(node, asked, applied.clone(), options.election.0);
    let barriers = barrier::start(reads.clone(), status.clone(), tasks);
    let schedule = Schedule::new(&options, peers.clone());
    tasks.spawn_until_shutdown(schedule.run(core.clone(), wal.clone(), status.clone()));
    let server = Server {
        node,
        cluster: options.cluster.as_str().into(),
        wire: options.wire.clone(),
        core: core.clone(),
        reads,
        inbound,
        snapshots: Arc::clone(&snapshots),
        agents: Agents::default(),
        pre_vote: peers.pre_vote(),
        contact: Arc::clone(&contact),
    };
    failpoint!("start.peers.before");
    tasks.spawn_until_shutdown(server.run(listener, tasks.clone()));
    tracing::info!(node, "accepting connections of peers");
    Ok(Inner {
        options,
        core,
        wal,
        machine,
        snapshots,
        peers,
        tasks: tasks.clone(),
        proposals,
        proposal_memory: Semaphore::new(limits::PROPOSE_KIB),
        barriers,
        applied,
        status,
        leadership,
        fault,
        contact,
    })
}

/// Stops what was started before a fault; returns the fault.
async fn stop_parts((machine, wal): (Machine, Wal), tasks: &Tasks, fault: Fault) -> Fault {
    wal.stop().await;
    machine.stop().await;
    tasks.join_threads().await;
    fault
}

/// Opens the log in the folder of the options. Another thread reads the log, because a long log
/// takes time.
pub(crate) async fn open_log(
    options: &Options,
    tasks: &Tasks,
    fault: watch::Sender<Option<String>>,
) -> Result<Wal, Fault> {
    let wal = WalOptions {
        dir: options.dir.join("log"),
        segment_bytes: options.segment_bytes,
        cache_bytes: options.cache_bytes,
        sync: options.sync,
    };
    let tasks = tasks.clone();
    let opened = blocking(move || Wal::open(wal, &tasks, fault)).await;
    opened.map_err(|e| Fault(format!("the log could not be read: {e}")))?
}

fn identity(options: &Options) -> Identity {
    Identity {
        node: options.node,
        cluster: options.cluster.clone(),
        wire: options.wire.clone(),
        window: options.window,
        patience: options.election.0,
        pre_vote: Arc::new(PreVote::new(election_timeout(options))),
    }
}

/// Makes the log consistent with the state machine, then starts openraft's core.
async fn start_core(
    options: &Options,
    peers: &Peers,
    wal: &Wal,
    mut adapter: Adapter,
) -> Result<Core, Fault> {
    let config = config(options)?;
    if !log::reconcile(wal, adapter.applied()).await? {
        adapter.keep_snapshot().await.map_err(|error| Fault(error.to_string()))?;
    }
    let log = LogStore::new(wal.clone(), options.node);
    let core = Core::new(options.node, Arc::new(config), peers.clone(), log, adapter).await;
    let core = core.map_err(|e| Fault(e.to_string()))?;
    // Wait for the first change of the metrics. Before this change, the metrics show a node without
    // members, vote and log. The wait also ends when the core stops.
    if core.metrics().changed().await.is_err() {
        tracing::debug!("openraft's core stopped right after its start");
    }
    Ok(core)
}

/// The leader's lease: for this long after its last contact with the leader, a follower votes for
/// no other node.
fn lease(options: &Options) -> Duration {
    options.election.1 / 2
}

/// The minimum random timeout, which is also the minimum pause between two elections that the same
/// node starts. This timeout must be longer than the maximum pause between two heartbeats, which is
/// one and a half heartbeat intervals and a tick.
fn election_timeout(options: &Options) -> Duration {
    options.election.0.saturating_sub(lease(options)).max(options.heartbeat * 2)
}

/// Converts the options to openraft's configuration.
fn config(options: &Options) -> Result<Config, Fault> {
    let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
    let heartbeat = millis(options.heartbeat);
    let config = Config {
        cluster_name: options.cluster.clone(),
        heartbeat_interval: heartbeat,
        heartbeat_min_interval: Some(heartbeat / 2),
        election_timeout_min: millis(election_timeout(options)),
        election_timeout_max: millis(lease(options)),
        enable_pre_vote: Some(true),
        quorum_loss_probe_interval: Some(millis(options.election.1).saturating_mul(2)),
        enable_leader_restore: Some(false),
        max_payload_entries: limits::BATCH_ENTRIES as u64,
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: options.keep_behind,
        purge_batch_size: options.keep_behind.clamp(1, 1024),
        install_snapshot_timeout: millis(limits::SNAPSHOT_INSTALL),
        ..Config::default()
    };
    config.validate().map_err(|e| Fault(format!("options: {e}")))
}

/// Starts the task that follows openraft's metrics. It updates the status, the addresses of the
/// peers and the last contact with a majority, and reports a fault when openraft's core fails.
fn follow_metrics(
    core: &Core,
    peers: &Peers,
    tasks: &Tasks,
    fault: watch::Sender<Option<String>>,
    contact: Arc<Mutex<Option<Instant>>>,
) -> (watch::Receiver<Status>, watch::Receiver<Leadership>) {
    let mut metrics = core.metrics();
    let mut configurations = Configurations::default();
    let first = Status::default().after(&metrics.borrow_watched(), &mut configurations);
    peers.set_addresses(&first.peers);
    let leads = watch::Sender::new(first.leadership());
    let sender = watch::Sender::new(first);
    let watched = (sender.subscribe(), leads.subscribe());
    let (peers, shutdown) = (peers.clone(), tasks.shutdown());
    tasks.spawn_until_shutdown(async move {
        loop {
            let open = metrics.changed().await.is_ok();
            let next = {
                let metrics = metrics.borrow_and_update();
                if let Err(fatal) = &metrics.running_state
                    && !shutdown.is_set()
                    && !matches!(fatal, openraft::errors::Fatal::Stopped)
                {
                    set_fault(&fault, fatal.to_string());
                }
                // This node is the leader: store when a majority last answered it.
                if let Some(age) = majority_age(&metrics) {
                    let mut contact = contact.lock();
                    *contact = contact.max(Instant::now().checked_sub(age));
                }
                sender.borrow().after(&metrics, &mut configurations)
            };
            if !Arc::ptr_eq(&next.peers, &sender.borrow().peers) {
                peers.set_addresses(&next.peers);
            }
            let leadership = next.leadership();
            set_if_changed(&sender, next);
            // Send the leadership after the status, so that a task that waits for a new leader also
            // finds the change in the status.
            set_if_changed(&leads, leadership);
            if !open {
                return;
            }
        }
    });
    watched
}

/// Sets a value, and notifies the receivers only if the new value is different.
fn set_if_changed<T: PartialEq>(sender: &watch::Sender<T>, next: T) {
    sender.send_if_modified(|now| {
        let changed = *now != next;
        *now = next;
        changed
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    /// openraft checks how timeouts and heartbeats relate; if it refuses them, no node starts.
    #[test]
    fn openraft_accepts_the_default_timeouts_at_every_scale() {
        for scale in 1..=10 {
            let mut options = Options::new(1, "test", "unused");
            options.heartbeat *= scale;
            options.election = (options.election.0 * scale, options.election.1 * scale);
            let config = config(&options).unwrap();
            let silence = config.election_timeout_max * 2;
            assert_eq!(u128::from(silence), options.election.1.as_millis());
        }
    }
}

//! The list of workloads, with their clients, their rates and their final reads.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::history::{Action, Answer, Level, Op, Outcome};

use super::driver::{Driver, RunState};
use super::lock::Fencing;
use super::{append, catalog, events, kv, lock, membership, register, session, set, watch};

/// The number of sessions that are read again at the end of a run.
const FINAL_SESSION_READS: usize = 100;

/// The kind of operations that the clients perform.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
#[clap(rename_all = "kebab-case")]
pub enum Workload {
    /// Clients read, write and compare-and-set a few keys at a time.
    Register,
    /// Clients write, delete and scan many keys, and run transactions.
    Kv,
    /// Clients add elements to grow-only sets.
    Set,
    /// Clients append to lists with conditional writes.
    Append,
    /// Clients use locks with fencing tokens.
    Lock,
    /// Clients use locks without fencing tokens. With pauses, the run must be found invalid.
    LockUnfenced,
    /// Clients create, renew and end sessions.
    Session,
    /// Clients watch keys.
    Watch,
    /// Clients register, deregister and look up service instances.
    Catalog,
    /// Like the catalog workload, but clients also resolve services over DNS.
    Dns,
    /// Clients read the Raft membership while servers leave and join.
    Membership,
    /// Like the key-value workload, but clients also follow streams of events. It needs etcd's API.
    Events,
}

/// The number of clients and their total rate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Plan {
    /// The number of clients. They are spread over all nodes.
    pub clients: usize,
    /// The total operations per second, or 0 for no limit.
    pub rate: u32,
}

impl Workload {
    /// All workloads whose runs must be valid on Consul's API.
    pub const ALL: &[Self] = &[
        Self::Register,
        Self::Kv,
        Self::Set,
        Self::Append,
        Self::Lock,
        Self::Session,
        Self::Watch,
        Self::Catalog,
        Self::Dns,
        Self::Membership,
    ];

    /// All workloads whose runs must be valid on etcd's API.
    pub const ETCD: &[Self] =
        &[Self::Register, Self::Set, Self::Append, Self::Lock, Self::Session, Self::Events];

    /// Returns the workload's name on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Self::Register => "register",
            Self::Kv => "kv",
            Self::Set => "set",
            Self::Append => "append",
            Self::Lock => "lock",
            Self::LockUnfenced => "lock-unfenced",
            Self::Session => "session",
            Self::Watch => "watch",
            Self::Catalog => "catalog",
            Self::Dns => "dns",
            Self::Membership => "membership",
            Self::Events => "events",
        }
    }

    /// Returns the default number of clients and the default rate.
    pub fn plan(self) -> Plan {
        let (clients, rate) = match self {
            Self::Register => (8 * register::CLIENTS_PER_KEY, 0),
            Self::Kv | Self::Set => (48, 0),
            Self::Append => (24, 0),
            Self::Lock | Self::LockUnfenced => (12, 0),
            Self::Session => (60, 0),
            Self::Watch => (36, 600),
            Self::Events => (24, 400),
            // The rate is limited because each registration needs one of the 65,535 ports.
            Self::Catalog | Self::Dns => (30, 1_500),
            Self::Membership => (20, 500),
        };
        Plan { clients, rate }
    }

    /// Creates one worker for each client.
    pub fn workers(self, clients: usize) -> Vec<Worker> {
        let groups = clients.div_ceil(register::CLIENTS_PER_KEY);
        let groups: Vec<_> =
            (0..groups).map(|number| Arc::new(register::Group::new(number))).collect();
        let (lists, sets) = (Arc::new(append::Lists::default()), Arc::new(set::Sets::default()));
        let worker = |client_index: usize| match self {
            Self::Register => {
                let group = Arc::clone(&groups[client_index / register::CLIENTS_PER_KEY]);
                Worker(WorkerState::Register(group, register::SeenRevisions::default()))
            }
            Self::Events if client_index.is_multiple_of(4) => {
                Worker(WorkerState::Events(events::Follower::new(client_index)))
            }
            Self::Kv | Self::Events => Worker(WorkerState::Kv(kv::SeenRevisions::default())),
            Self::Set => Worker(WorkerState::Set(Arc::clone(&sets))),
            Self::Append => Worker(WorkerState::Append(Arc::clone(&lists))),
            Self::Lock => Worker(WorkerState::Lock(lock::Holder::new(Fencing::Tokens))),
            Self::LockUnfenced => Worker(WorkerState::Lock(lock::Holder::new(Fencing::None))),
            Self::Session => Worker(WorkerState::Session),
            Self::Watch => Worker(WorkerState::Watch(watch::Watcher::new(client_index))),
            Self::Catalog => Worker(WorkerState::Catalog(catalog::Api::Http)),
            Self::Dns => Worker(WorkerState::Catalog(catalog::Api::Dns)),
            Self::Membership => Worker(WorkerState::Membership),
        };
        (0..clients).map(worker).collect()
    }

    /// Returns the reads to perform on every node after all faults are healed and the clients have
    /// stopped.
    pub fn final_reads(self, state: &RunState, ops: &[Op]) -> Vec<Action> {
        let level = if state.level == Level::Stale { Level::Default } else { state.level };
        match self {
            Self::Register => {
                let read = |key| Action::Read { key, level };
                keys(ops).into_iter().map(read).collect()
            }
            Self::Append | Self::Set => {
                let list = |key| Action::List { key, level };
                keys(ops).into_iter().map(list).collect()
            }
            Self::Kv | Self::Events => kv::final_reads(level),
            Self::Watch => watch::final_reads(level),
            Self::Catalog => catalog::final_reads(catalog::Api::Http),
            Self::Dns => catalog::final_reads(catalog::Api::Dns),
            Self::Membership => membership::final_reads(level),
            Self::Lock | Self::LockUnfenced | Self::Session => sessions(ops),
        }
    }
}

/// One client's share of a workload, with the state that it keeps between steps.
#[derive(Debug)]
pub struct Worker(WorkerState);

#[derive(Debug)]
enum WorkerState {
    Register(Arc<register::Group>, register::SeenRevisions),
    Kv(kv::SeenRevisions),
    Set(Arc<set::Sets>),
    Append(Arc<append::Lists>),
    Lock(lock::Holder),
    Session,
    Watch(watch::Watcher),
    Events(events::Follower),
    Catalog(catalog::Api),
    Membership,
}

impl Worker {
    /// Performs steps until the run stops.
    pub async fn work(mut self, driver: &mut Driver) {
        while driver.state.is_running() {
            match &mut self.0 {
                WorkerState::Register(group, seen) => seen.step(group, driver).await,
                WorkerState::Kv(seen) => seen.step(driver).await,
                WorkerState::Set(sets) => sets.step(driver).await,
                WorkerState::Append(lists) => lists.step(driver).await,
                WorkerState::Lock(holder) => holder.step(driver).await,
                WorkerState::Session => session::step(driver).await,
                WorkerState::Watch(watcher) => watcher.step(driver).await,
                WorkerState::Events(follower) => follower.step(driver).await,
                WorkerState::Catalog(api) => catalog::step(*api, driver).await,
                WorkerState::Membership => membership::step(driver).await,
            }
        }
    }
}

/// Returns every key that was written or read.
fn keys(ops: &[Op]) -> BTreeSet<String> {
    let key = |op: &Op| match &op.action {
        Action::Write(write) => Some(write.key.clone()),
        Action::Read { key, .. } | Action::Append { key, .. } | Action::List { key, .. } => {
            Some(key.clone())
        }
        _ => None,
    };
    // Transactions can be skipped, because other operations use the same keys.
    ops.iter().filter_map(key).collect()
}

/// Returns the final reads of the most recently created sessions.
fn sessions(ops: &[Op]) -> Vec<Action> {
    let created = ops.iter().rev().filter_map(|op| match &op.outcome {
        Outcome::Ok(Answer::SessionCreated { session }) => Some(session.clone()),
        _ => None,
    });
    created.take(FINAL_SESSION_READS).map(|session| Action::SessionInfo { session }).collect()
}

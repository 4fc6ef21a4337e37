//! A correct model of a key-value store, which generates valid histories.

use std::collections::BTreeMap;

use portolan_jepsen::history::{Action, Answer, Condition, Level, Op, Outcome, Write};

use crate::plan::{PlannedOp, PlannedOutcome, plan};
use crate::rng::Rng;

/// The parameters of a generated history.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Profile {
    pub(crate) ops: usize,
    pub(crate) clients: u32,
    pub(crate) keys: u64,
    /// The percentage of operations with an unknown outcome. `failed` is a percentage too.
    pub(crate) unknown: u64,
    pub(crate) failed: u64,
    /// Whether the store behaves like etcd: every response has the store's revision, and so do
    /// deletes.
    pub(crate) global: bool,
    /// The percentage of writes that report no revision. If it is above 0, deletes never report
    /// one.
    pub(crate) without_revision: u64,
    /// The percentage of stale reads.
    pub(crate) stale: u64,
    /// The percentage of transactions and scans.
    pub(crate) multi_key: u64,
}

/// A store that keeps every version of every key.
pub(crate) struct Store {
    revision: u64,
    log: BTreeMap<String, Vec<(u64, Option<u64>)>>,
}

impl Store {
    fn at(&self, key: &str, revision: u64) -> (u64, Option<u64>) {
        let Some(log) = self.log.get(key) else { return (0, None) };
        let past = log.partition_point(|(at, _)| *at <= revision);
        if past == 0 { (0, None) } else { log[past - 1] }
    }

    fn condition_holds(&self, write: &Write) -> bool {
        let (last, value) = self.at(&write.key, self.revision);
        match write.condition {
            Condition::Always => true,
            Condition::Absent => value.is_none(),
            Condition::Unchanged(expected) => value.is_some() && last == expected,
        }
    }

    fn apply(&mut self, writes: &[Write], gap: u64) -> Option<u64> {
        if !writes.iter().all(|write| self.condition_holds(write)) {
            return None;
        }
        self.revision += 1 + gap;
        for write in writes {
            self.log.entry(write.key.clone()).or_default().push((self.revision, write.value));
        }
        Some(self.revision)
    }
}

/// Generates a valid history, sorted by completion time.
pub(crate) fn history(seed: u64, profile: Profile) -> Vec<Op> {
    let mut rng = Rng::new(seed);
    let planned_ops =
        plan(&mut rng, profile.ops, profile.clients, (profile.unknown, profile.failed));
    let mut store = Store { revision: 10, log: BTreeMap::new() };
    let mut generator = Generator { rng, profile, value: 0 };
    let mut ops: Vec<Op> =
        planned_ops.iter().map(|planned| generator.op(&mut store, planned)).collect();
    ops.sort_by_key(|op| op.completed);
    ops
}

struct Generator {
    rng: Rng,
    profile: Profile,
    value: u64,
}

impl Generator {
    fn op(&mut self, store: &mut Store, planned: &PlannedOp) -> Op {
        let action = self.action(store);
        let outcome = match planned.outcome {
            PlannedOutcome::Failed => Outcome::Failed { reason: "no leader".to_owned() },
            PlannedOutcome::UnknownLost => Outcome::Unknown { reason: "timeout".to_owned() },
            PlannedOutcome::UnknownApplied => {
                self.answer(store, &action);
                Outcome::Unknown { reason: "timeout".to_owned() }
            }
            PlannedOutcome::Ok => Outcome::Ok(self.answer(store, &action)),
        };
        let PlannedOp { invoked, completed, client, .. } = *planned;
        let node = u32::try_from(self.rng.below(3)).expect("it is small");
        Op { client, node, invoked, completed, action, outcome }
    }

    fn key(&mut self) -> String {
        format!("k/{}", self.rng.below(self.profile.keys))
    }

    fn write(&mut self, store: &Store, key: String) -> Write {
        self.value += 1;
        let condition = match self.rng.below(10) {
            0..=5 => Condition::Always,
            6 => Condition::Absent,
            _ => {
                let now = store.at(&key, store.revision);
                let log = store.log.get(&key).cloned().unwrap_or_default();
                let old = self.rng.pick(&log).copied().unwrap_or(now);
                let (revision, value) = if self.rng.chance(70) { now } else { old };
                if value.is_some() { Condition::Unchanged(revision) } else { Condition::Absent }
            }
        };
        let value = if self.rng.chance(12) { None } else { Some(self.value) };
        Write { key, value, condition }
    }

    fn action(&mut self, store: &Store) -> Action {
        let stale = self.rng.chance(self.profile.stale);
        let fresh = if self.rng.chance(50) { Level::Default } else { Level::Strong };
        let level = if stale { Level::Stale } else { fresh };
        let multi_key = self.rng.chance(self.profile.multi_key);
        let read = self.rng.chance(50);
        let key = self.key();
        match (multi_key, read) {
            (true, true) => Action::Scan { prefix: "k/".to_owned(), level },
            (true, false) => {
                let other = self.key();
                let mut writes = vec![self.write(store, key.clone())];
                if other != key {
                    writes.push(self.write(store, other));
                }
                Action::Transaction { writes }
            }
            (false, true) => Action::Read { key, level },
            (false, false) => Action::Write(self.write(store, key)),
        }
    }

    fn answer(&mut self, store: &mut Store, action: &Action) -> Answer {
        let global = self.profile.global;
        let store_revision = |revision| global.then_some(revision);
        match action {
            Action::Write(write) => self.written(store, std::slice::from_ref(write)),
            Action::Transaction { writes } => self.written(store, writes),
            Action::Read { key, level } => {
                let at = self.read_revision(store, *level);
                let (revision, value) = store.at(key, at);
                let revision = if value.is_some() { revision } else { 0 };
                Answer::Value { value, revision, store: store_revision(at) }
            }
            Action::Scan { prefix, level } => {
                let at = self.read_revision(store, *level);
                let keys = store.log.keys().filter(|key| key.starts_with(prefix));
                let entries = keys.filter_map(|key| {
                    let (revision, value) = store.at(key, at);
                    value.map(|value| (key.clone(), (value, revision)))
                });
                Answer::Values { values: entries.collect(), store: store_revision(at) }
            }
            other => unreachable!("unsupported action: {other:?}"),
        }
    }

    fn read_revision(&mut self, store: &Store, level: Level) -> u64 {
        match level {
            Level::Stale => store.revision - self.rng.below(store.revision.min(40)),
            Level::Default | Level::Strong => store.revision,
        }
    }

    fn written(&mut self, store: &mut Store, writes: &[Write]) -> Answer {
        let gap = self.rng.below(3);
        let global = self.profile.global;
        match store.apply(writes, gap) {
            None => Answer::Refused { store: global.then_some(store.revision) },
            Some(revision) => {
                let deletes = writes.iter().all(|write| write.value.is_none());
                let without_revision = !global && self.profile.without_revision > 0;
                let hidden =
                    without_revision && (deletes || self.rng.chance(self.profile.without_revision));
                Answer::Written { revision: (!hidden).then_some(revision) }
            }
        }
    }
}

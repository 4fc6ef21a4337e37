//! The log: all writes of a history, placed at their revisions where any response reveals them.

use std::collections::HashMap;

use super::super::report::Findings;
use super::unplaced::UnplacedWrites;
use crate::history::{Action, Answer, Condition, Op, Outcome, Write};

/// The outcome of a write.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum WriteStatus {
    /// The write was acknowledged.
    Acknowledged,
    /// The write may have taken effect.
    Unknown,
    /// The write was refused or definitely failed.
    Aborted,
}

/// One write to one key.
pub(super) struct Entry {
    pub(super) op: usize,
    pub(super) key: usize,
    pub(super) value: Option<u64>,
    pub(super) condition: Condition,
    pub(super) status: WriteStatus,
    /// The revision from the acknowledgement, or from a read that returned the value.
    pub(super) revision: Option<u64>,
}

/// The writes of one key.
#[derive(Default)]
pub(super) struct KeyLog {
    /// The revision and entry index of each write with a known revision, sorted by revision.
    pub(super) placed: Vec<(u64, usize)>,
    /// The writes without a known revision.
    pub(super) unplaced: UnplacedWrites,
    unplaced_entries: Vec<usize>,
}

impl KeyLog {
    /// Returns the position in `placed` of the last write at or before `revision`.
    pub(super) fn last_at_or_before(&self, revision: u64) -> Option<usize> {
        self.placed.partition_point(|&(written_at, _)| written_at <= revision).checked_sub(1)
    }

    /// Returns the revision of the first write after `revision`, or `u64::MAX` if there is none.
    pub(super) fn next_revision(&self, revision: u64) -> u64 {
        let position = self.placed.partition_point(|&(written_at, _)| written_at <= revision);
        self.placed.get(position).map_or(u64::MAX, |&(written_at, _)| written_at)
    }

    /// Returns the indexes of the entries without a known revision.
    pub(super) fn unplaced_entries(&self) -> &[usize] {
        &self.unplaced_entries
    }
}

/// All writes of a history.
pub(super) struct Log<'a> {
    ids: HashMap<&'a str, usize>,
    /// The key names in sorted order, with their ids.
    names: Vec<(&'a str, usize)>,
    pub(super) entries: Vec<Entry>,
    by_value: HashMap<u64, usize>,
    pub(super) keys: Vec<KeyLog>,
}

impl<'a> Log<'a> {
    /// Collects all writes, derives missing revisions from the reads, and reports contradictions.
    pub(super) fn new(ops: &'a [Op], findings: &mut Findings<'_>) -> Self {
        let mut log = Self {
            ids: HashMap::new(),
            names: Vec::new(),
            entries: Vec::new(),
            by_value: HashMap::with_capacity(ops.len() / 2),
            keys: Vec::new(),
        };
        for (op_index, op) in ops.iter().enumerate() {
            log.add_writes(op_index, op, findings);
        }
        for (op_index, op) in ops.iter().enumerate() {
            for_each_observation(op, |observation| {
                log.place_by_observation(op_index, observation, findings);
            });
        }
        log.sort_by_revision(findings);
        log.names = log.ids.iter().map(|(name, id)| (*name, *id)).collect();
        log.names.sort_unstable();
        log
    }

    /// Returns the id of a key, if any write refers to it.
    pub(super) fn key(&self, name: &str) -> Option<usize> {
        self.ids.get(name).copied()
    }

    /// Returns all written keys with a prefix.
    pub(super) fn below<'s>(
        &'s self,
        prefix: &'s str,
    ) -> impl Iterator<Item = (&'a str, usize)> + 's {
        let from = self.names.partition_point(|(name, _)| *name < prefix);
        self.names[from..].iter().copied().take_while(move |(name, _)| name.starts_with(prefix))
    }

    fn add_writes(&mut self, op_index: usize, op: &'a Op, findings: &mut Findings<'_>) {
        let (status, revision) = match &op.outcome {
            Outcome::Ok(Answer::Written { revision }) => (WriteStatus::Acknowledged, *revision),
            Outcome::Unknown { .. } => (WriteStatus::Unknown, None),
            Outcome::Ok(_) | Outcome::Failed { .. } => (WriteStatus::Aborted, None),
        };
        for write in writes(&op.action) {
            let next_id = self.keys.len();
            let key = *self.ids.entry(&write.key).or_insert(next_id);
            if key == next_id {
                self.keys.push(KeyLog::default());
            }
            let position = self.entries.len();
            if let Some(value) = write.value
                && let Some(previous) = self.by_value.insert(value, position)
            {
                let message = format!("the history is not usable: value {value} is written twice");
                findings.add(message, &[self.entries[previous].op, op_index]);
            }
            let Write { value, condition, .. } = *write;
            self.entries.push(Entry { op: op_index, key, value, condition, status, revision });
        }
    }

    fn place_by_observation(
        &mut self,
        op_index: usize,
        observation: Observation<'_>,
        findings: &mut Findings<'_>,
    ) {
        let Observation { key, value, revision } = observation;
        let Some(&position) = self.by_value.get(&value) else {
            return findings
                .add(format!("key {key} has value {value}, which was never written"), &[op_index]);
        };
        let entry = &self.entries[position];
        let (op, status, known) = (entry.op, entry.status, entry.revision);
        if self.ids.get(key) != Some(&entry.key) {
            let message = format!("key {key} has value {value}, which was written to another key");
            return findings.add(message, &[op, op_index]);
        }
        if status == WriteStatus::Aborted {
            let message = format!("key {key} has value {value}, whose write failed");
            return findings.add(message, &[op, op_index]);
        }
        match known {
            None => self.place_operation(position, revision),
            Some(known) if known != revision => {
                let message =
                    format!("value {value} of {key} has revisions {known} and {revision}");
                findings.add(message, &[op, op_index]);
            }
            Some(_) => {}
        }
    }

    /// Assigns a revision to all writes of an operation, because they share it.
    fn place_operation(&mut self, position: usize, revision: u64) {
        let op = self.entries[position].op;
        let from = self.entries.partition_point(|entry| entry.op < op);
        for entry in self.entries[from..].iter_mut().take_while(|entry| entry.op == op) {
            entry.revision = Some(revision);
        }
    }

    fn sort_by_revision(&mut self, findings: &mut Findings<'_>) {
        let mut all: Vec<(u64, usize)> = Vec::with_capacity(self.entries.len());
        for (position, entry) in self.entries.iter().enumerate() {
            match (entry.status, entry.revision) {
                (WriteStatus::Aborted, _) => {}
                (_, Some(revision)) => {
                    all.push((revision, position));
                    self.keys[entry.key].placed.push((revision, position));
                }
                (_, None) => self.keys[entry.key].unplaced_entries.push(position),
            }
        }
        for key in &mut self.keys {
            key.placed.sort_unstable();
        }
        all.sort_unstable();
        for pair in all.windows(2) {
            let (first, second) = (&self.entries[pair[0].1], &self.entries[pair[1].1]);
            if pair[0].0 == pair[1].0 && first.op != second.op {
                let message = format!("two writes have the revision {}", pair[0].0);
                findings.add(message, &[first.op, second.op]);
            }
        }
    }
}

/// Returns the writes of an action.
pub(super) fn writes(action: &Action) -> &[Write] {
    match action {
        Action::Write(write) => std::slice::from_ref(write),
        Action::Transaction { writes } => writes,
        _ => &[],
    }
}

/// The state of one key in a response.
#[derive(Clone, Copy)]
pub(super) struct Observation<'a> {
    pub(super) key: &'a str,
    pub(super) value: u64,
    pub(super) revision: u64,
}

/// Calls `visit` with each key, value and revision in an operation's response.
pub(super) fn for_each_observation<'a>(op: &'a Op, mut visit: impl FnMut(Observation<'a>)) {
    let Outcome::Ok(answer) = &op.outcome else { return };
    match (&op.action, answer) {
        (
            Action::Read { key, .. } | Action::Watch { key, .. },
            Answer::Value { value: Some(value), revision, .. },
        ) => visit(Observation { key, value: *value, revision: *revision }),
        (Action::Scan { .. }, Answer::Values { values, .. }) => {
            for (key, (value, revision)) in values {
                visit(Observation { key, value: *value, revision: *revision });
            }
        }
        _ => {}
    }
}

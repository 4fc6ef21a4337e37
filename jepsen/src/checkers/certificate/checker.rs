//! Checks each response against the log, within the window of revisions that real time allows.

use std::collections::BTreeMap;

use super::super::report::Findings;
use super::super::verdict::Verdict;
use super::bounds::{Bound, RealTimeBounds};
use super::log::{Entry, Log, WriteStatus, for_each_observation, writes};
use super::span::{Reader, Span, absent_spans, intersect};
use super::unplaced::{UnplacedWrite, UnplacedWrites};
use crate::history::{Action, Answer, Condition, Level, Op, Outcome, Write};

/// The guarantees to check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    /// The levels at which reads must be linearizable.
    pub linearizable: Vec<Level>,
    /// Whether an answer's `store` field is the exact revision of the whole store (etcd). Otherwise
    /// it is only the index of the key or prefix (Consul).
    pub store_is_global: bool,
    /// Whether reads at the other levels must be monotonic for each client.
    pub monotone: bool,
}

impl Default for Options {
    /// Requires default and strong reads to be linearizable. Stale reads may be arbitrarily old,
    /// and `store` is not global.
    fn default() -> Self {
        Self {
            linearizable: vec![Level::Default, Level::Strong],
            store_is_global: false,
            monotone: false,
        }
    }
}

/// Checks writes, transactions, reads, scans and watches of keys, and ignores other operations.
/// Returns [`Verdict::Unknown`] if there is no read or write.
///
/// The check takes linear memory and `n log n` time.
pub fn check(ops: &[Op], options: &Options) -> Verdict {
    let mut findings = Findings::new(ops);
    let mut log = Log::new(ops, &mut findings);
    let known: Vec<u64> = ops.iter().map(|op| highest_known_revision(op, options)).collect();
    let written: Vec<Bound> = log.entries.iter().filter_map(write_bound).collect();
    let bounds = RealTimeBounds::new(ops, &known, &written);
    index_unplaced_writes(&mut log, ops, &bounds);
    let mut checker = Checker { ops, options, log, bounds, findings, clients: BTreeMap::new() };
    checker.check_writes();
    let checked = checker.check_answers();
    checker.findings.verdict(checked)
}

/// Returns the highest revision that an operation's response reveals.
fn highest_known_revision(op: &Op, options: &Options) -> u64 {
    let mut highest = 0;
    for_each_observation(op, |seen| highest = seen.revision.max(highest));
    let Outcome::Ok(answer) = &op.outcome else { return highest };
    match answer {
        Answer::Written { revision } if !writes(&op.action).is_empty() => {
            revision.unwrap_or(0).max(highest)
        }
        Answer::Refused { store } | Answer::Value { store, .. } | Answer::Values { store, .. }
            if options.store_is_global =>
        {
            store.unwrap_or(0).max(highest)
        }
        _ => highest,
    }
}

fn write_bound(entry: &Entry) -> Option<Bound> {
    let revision = entry.revision.filter(|_| entry.status != WriteStatus::Aborted)?;
    Some(Bound { revision, op: entry.op })
}

/// Computes the real-time bounds of each key's writes that have no known revision.
fn index_unplaced_writes(log: &mut Log<'_>, ops: &[Op], bounds: &RealTimeBounds) {
    for key in 0..log.keys.len() {
        let to_unplaced = |position: &usize| {
            let entry = &log.entries[*position];
            let op = &ops[entry.op];
            let done = entry.status == WriteStatus::Acknowledged;
            let completed = if done { op.completed } else { u64::MAX };
            let write = UnplacedWrite {
                above: bounds.floor(entry.op).revision,
                below: if done { bounds.ceiling(completed).revision } else { u64::MAX },
                invoked: op.invoked,
                completed,
            };
            (entry.value.is_none(), write)
        };
        let all: Vec<_> = log.keys[key].unplaced_entries().iter().map(to_unplaced).collect();
        if !all.is_empty() {
            log.keys[key].unplaced = UnplacedWrites::new(all);
        }
    }
}

struct Checker<'a> {
    ops: &'a [Op],
    options: &'a Options,
    log: Log<'a>,
    bounds: RealTimeBounds,
    findings: Findings<'a>,
    /// The highest revision that each client has read. It is used to check monotonic stale reads.
    clients: BTreeMap<u32, Bound>,
}

impl Checker<'_> {
    /// Checks that each write's revision is above all revisions known before its invocation, and
    /// that its precondition held.
    fn check_writes(&mut self) {
        let mut taken: BTreeMap<(usize, u64), usize> = BTreeMap::new();
        for position in 0..self.log.entries.len() {
            let entry = &self.log.entries[position];
            let (op, status) = (entry.op, entry.status);
            if status == WriteStatus::Aborted
                || (status == WriteStatus::Unknown && entry.revision.is_none())
            {
                continue;
            }
            if let Condition::Unchanged(revision) = entry.condition
                && revision > 0
                && let Some(other) = taken.insert((entry.key, revision), op)
            {
                let message = format!("two writes both found a key unchanged since {revision}");
                self.findings.add(message, &[other, op]);
            }
            let Some(revision) = entry.revision else { continue };
            let floor = self.bounds.floor(op);
            if revision <= floor.revision {
                let message = format!(
                    "a write has revision {revision}, but {} was known before its invocation",
                    floor.revision
                );
                self.findings.add(message, &[floor.op, op]);
            }
            self.check_condition(position, revision);
        }
    }

    fn check_condition(&mut self, position: usize, revision: u64) {
        let entry = &self.log.entries[position];
        let key = &self.log.keys[entry.key];
        let before = revision.checked_sub(1).and_then(|below| key.last_at_or_before(below));
        let (last, is_value, source) = before.map_or((0, false, entry.op), |position| {
            let (written_at, source) = key.placed[position];
            let source = &self.log.entries[source];
            (written_at, source.value.is_some(), source.op)
        });
        let op = &self.ops[entry.op];
        let until = if entry.status == WriteStatus::Acknowledged { op.completed } else { u64::MAX };
        let violation = match entry.condition {
            Condition::Always => None,
            Condition::Absent | Condition::Unchanged(0) => {
                let mut deletes = key.unplaced.deletes(until, last);
                let maybe_deleted = deletes.any(|delete| delete.fits(last, revision));
                let set = key.unplaced.definitely_set(op.invoked, last);
                ((is_value || set) && !maybe_deleted).then(|| "the key existed".to_owned())
            }
            Condition::Unchanged(expected) => {
                // The expected revision may belong to a write that no other response reveals.
                let unseen =
                    last < expected && key.unplaced.may_set(until, expected - 1, expected + 1);
                let changed = key.unplaced.definitely_changed(op.invoked, expected);
                ((last != expected && !unseen) || changed)
                    .then(|| format!("it expected revision {expected}"))
            }
        };
        if let Some(violation) = violation {
            let message = format!(
                "a write at {revision} succeeded although its condition was false: {violation}, \
                 and revision {last} came before it"
            );
            let op = entry.op;
            self.findings.add(message, &[source, op]);
        }
    }

    /// Checks all responses in invocation order and returns their number.
    fn check_answers(&mut self) -> usize {
        let mut checked = 0;
        let mut order: Vec<usize> = (0..self.ops.len()).collect();
        if self.options.monotone {
            order.sort_by_key(|&op_index| self.ops[op_index].invoked);
        }
        for op_index in order {
            let op = &self.ops[op_index];
            let Outcome::Ok(answer) = &op.outcome else { continue };
            match (&op.action, answer) {
                (Action::Write(_) | Action::Transaction { .. }, Answer::Written { .. }) => {}
                (Action::Write(_) | Action::Transaction { .. }, Answer::Refused { store }) => {
                    self.check_refused(op_index, *store);
                }
                (Action::Read { key, level }, Answer::Value { store, .. }) => {
                    self.check_read(op_index, Some(*level), *store, Key(key));
                }
                (Action::Watch { key, .. }, Answer::Value { store, .. }) => {
                    self.check_read(op_index, None, *store, Key(key));
                }
                (Action::Scan { prefix, level }, Answer::Values { store, .. }) => {
                    self.check_read(op_index, Some(*level), *store, Prefix(prefix));
                }
                _ => continue,
            }
            checked += 1;
        }
        checked
    }

    /// Returns the revisions at which an operation may have taken effect, and the operation that
    /// sets the lower bound.
    fn window(
        &mut self,
        op_index: usize,
        is_linearizable: bool,
        store: Option<u64>,
    ) -> Option<(Span, usize)> {
        let op = &self.ops[op_index];
        let mut floor = Bound { revision: 0, op: op_index };
        if is_linearizable {
            floor = self.bounds.floor(op_index);
        } else if self.options.monotone {
            floor = self.clients.get(&op.client).copied().unwrap_or(floor);
        }
        let ceiling = self.bounds.ceiling(op.completed);
        if let Some(store) = store.filter(|_| self.options.store_is_global) {
            if store < floor.revision {
                let message = format!(
                    "a response has revision {store}, but {} was already known",
                    floor.revision
                );
                self.findings.add(message, &[floor.op, op_index]);
                return None;
            }
            if store >= ceiling.revision {
                let message = format!(
                    "a response has revision {store}, but write {} was invoked later",
                    ceiling.revision
                );
                self.findings.add(message, &[op_index, ceiling.op]);
                return None;
            }
            return Some(((store, store + 1), floor.op));
        }
        // If a revision contradicts real time, the check of the writes has already reported it.
        Some(((floor.revision, ceiling.revision.max(floor.revision + 1)), floor.op))
    }

    fn check_read(
        &mut self,
        op_index: usize,
        level: Option<Level>,
        store: Option<u64>,
        scope: Scope<'_>,
    ) {
        let is_linearizable = level.is_some_and(|level| self.options.linearizable.contains(&level));
        let Some((mut window, floor)) = self.window(op_index, is_linearizable, store) else {
            return;
        };
        let op = &self.ops[op_index];
        let reader = Reader { invoked: op.invoked, completed: op.completed, is_linearizable };
        let mut present = Vec::new();
        let mut fits = true;
        for_each_observation(op, |seen| {
            if let Some(key) = self.log.key(seen.key) {
                present.push(key);
                fits &= self.narrow(op_index, key, seen.revision, (&mut window, floor, reader));
            }
        });
        if self.options.monotone && !is_linearizable {
            self.record_client_revision(op_index, store);
        }
        if !fits {
            return;
        }
        if window.0 >= window.1 {
            let message = "the keys of a scan never had these values at once".to_owned();
            return self.findings.add(message, &[op_index]);
        }
        let absent: Vec<(&str, usize)> = match scope {
            Key(key) if present.is_empty() => {
                self.log.key(key).map(|id| (key, id)).into_iter().collect()
            }
            Key(_) => Vec::new(),
            Prefix(prefix) => {
                present.sort_unstable();
                let all = self.log.below(prefix);
                all.filter(|(_, id)| present.binary_search(id).is_err()).collect()
            }
        };
        self.check_absent(op_index, &absent, (window, floor, reader));
    }

    /// Narrows the window to the revisions at which the key had the value written at `revision`.
    fn narrow(
        &mut self,
        op_index: usize,
        key: usize,
        revision: u64,
        (window, floor, reader): (&mut Span, usize, Reader),
    ) -> bool {
        let key = &self.log.keys[key];
        let next = key.next_revision(revision);
        if revision >= window.1 || next <= window.0 {
            let (message, other) = if revision >= window.1 {
                (format!("a read returned the future revision {revision}"), op_index)
            } else {
                let position = key
                    .last_at_or_before(next)
                    .map_or(op_index, |position| self.log.entries[key.placed[position].1].op);
                (
                    format!("a read returned revision {revision}, but {next} preceded the read"),
                    position,
                )
            };
            let floor = if floor == usize::MAX { op_index } else { floor };
            self.findings.add(message, &[floor, other, op_index]);
            return false;
        }
        if reader.is_linearizable && key.unplaced.definitely_changed(reader.invoked, revision) {
            let message =
                format!("a read returned revision {revision}, which was already overwritten");
            self.findings.add(message, &[op_index]);
            return false;
        }
        *window = (window.0.max(revision), window.1.min(next));
        true
    }

    fn check_absent(
        &mut self,
        op_index: usize,
        keys: &[(&str, usize)],
        context: (Span, usize, Reader),
    ) {
        let (window, floor, reader) = context;
        let floor = if floor == usize::MAX { op_index } else { floor };
        let max_spans = if keys.len() == 1 { 1 } else { usize::MAX };
        let mut spans = vec![window];
        for (name, id) in keys {
            let key = &self.log.keys[*id];
            if key.placed.is_empty() && !reader.is_linearizable {
                continue;
            }
            spans = intersect(&spans, &absent_spans(&self.log, key, window, reader, max_spans));
            if spans.is_empty() {
                let source = key
                    .last_at_or_before(window.1 - 1)
                    .map_or(op_index, |position| self.log.entries[key.placed[position].1].op);
                let message = format!("key {name} is missing, but existed throughout the read");
                return self.findings.add(message, &[floor, source, op_index]);
            }
        }
    }

    /// Records the highest revision that a client has seen in a stale read.
    fn record_client_revision(&mut self, op_index: usize, store: Option<u64>) {
        let mut highest = 0;
        for_each_observation(&self.ops[op_index], |seen| highest = seen.revision.max(highest));
        if self.options.store_is_global {
            highest = store.unwrap_or(0).max(highest);
        }
        let bound = self
            .clients
            .entry(self.ops[op_index].client)
            .or_insert(Bound { revision: 0, op: op_index });
        if highest > bound.revision {
            *bound = Bound { revision: highest, op: op_index };
        }
    }

    /// Checks that some precondition of a refused write was false at some point in its window.
    fn check_refused(&mut self, op_index: usize, store: Option<u64>) {
        let Some((window, floor)) = self.window(op_index, true, store) else { return };
        let op = &self.ops[op_index];
        if writes(&op.action).iter().any(|write| self.condition_may_fail(op, write, window)) {
            return;
        }
        let message = "a write was refused, although its condition held throughout".to_owned();
        let floor = if floor == usize::MAX { op_index } else { floor };
        self.findings.add(message, &[floor, op_index]);
    }

    fn condition_may_fail(&self, op: &Op, write: &Write, (from, to): Span) -> bool {
        let Some(key) = self.log.key(&write.key).map(|key| &self.log.keys[key]) else {
            return false;
        };
        match write.condition {
            Condition::Always => false,
            Condition::Absent | Condition::Unchanged(0) => {
                if key.unplaced.may_set(op.completed, 0, to) {
                    return true;
                }
                let first = key.last_at_or_before(from).unwrap_or(0);
                let inside = key.placed[first..].iter().take_while(|(revision, _)| *revision < to);
                let mut values =
                    inside.filter(|(_, source)| self.log.entries[*source].value.is_some());
                values.any(|(revision, _)| key.next_revision(*revision) > from)
            }
            Condition::Unchanged(expected) => {
                expected > from
                    || key.next_revision(expected) < to
                    || key
                        .last_at_or_before(expected)
                        .is_none_or(|position| key.placed[position].0 != expected)
                    || key.unplaced.may_change(op.completed, expected, to)
            }
        }
    }
}

/// The keys that a read requested.
#[derive(Clone, Copy)]
enum Scope<'a> {
    Key(&'a str),
    Prefix(&'a str),
}

use Scope::{Key, Prefix};

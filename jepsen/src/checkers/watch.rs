//! Checks that blocking queries and watches don't miss changes.
//!
//! The rules are:
//!
//! - Once a write with a revision above a watch's `after` is acknowledged, the watch returns within
//!   the bound. This includes watches that are invoked later.
//! - The returned value was written to that key at that revision, before the watch completed.
//! - A watch doesn't return `after` or less if a higher revision of the key was acknowledged before
//!   its invocation.
//! - The revision that one client sees for one key never decreases, except across an announced
//!   reset.
//! - At the end, each watcher's last result equals the final read.
//!
//! Sources: the watch properties of etcd's robustness tests (ordered, reliable, resumable);
//! Consul's page on blocking queries.

use std::collections::{BTreeMap, HashMap};

use super::report::Findings;
use super::verdict::Verdict;
use crate::history::{Action, Answer, Level, Op, Outcome, Write};

/// The guarantees to check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    /// How soon after a change is acknowledged a watch must return, in nanoseconds.
    pub bound: u64,
    /// The start and end of each fault, in nanoseconds. The bound applies only if no fault overlaps
    /// it.
    pub faults: Vec<(u64, u64)>,
    /// The times, in nanoseconds, at which the store was restored from a snapshot. Revisions may
    /// decrease then.
    pub resets: Vec<u64>,
}

impl Default for Options {
    /// Uses a bound of one second, without faults or resets.
    fn default() -> Self {
        Self { bound: 1_000_000_000, faults: Vec::new(), resets: Vec::new() }
    }
}

impl Options {
    /// Whether a fault overlaps the period from `due` to `due` plus the bound.
    fn overlaps_fault(&self, due: u64) -> bool {
        let until = due.saturating_add(self.bound);
        self.faults.iter().any(|(from, to)| *from <= until && *to >= due)
    }
}

#[derive(Default)]
struct Key {
    /// The revision and operation of each write, and whether it was acknowledged. The list is
    /// sorted by revision.
    writes: Vec<(u64, usize, bool)>,
    /// For each position in `writes`, the time and operation of the earliest acknowledgement at or
    /// after that position.
    first_ack: Vec<(u64, usize)>,
    watches: Vec<usize>,
    reads: Vec<usize>,
    /// The latest time at which a write can take effect, or `u64::MAX` if one has an unknown
    /// outcome.
    last_write: u64,
}

/// Checks each [`Action::Watch`] against the writes and reads of its key. Returns
/// [`Verdict::Unknown`] if no watch got a response.
pub fn check(ops: &[Op], options: &Options) -> Verdict {
    let mut findings = Findings::new(ops);
    let (mut keys, values) = collect(ops);
    let mut checked = 0;
    for (name, key) in &mut keys {
        key.index_writes(ops);
        key.watches.sort_by_key(|&op_index| ops[op_index].invoked);
        checked += key.watches.len();
        for &op_index in &key.watches {
            let Some(view) = view(&ops[op_index]) else { continue };
            check_value_was_written(ops, (name, op_index), view, &values, &mut findings);
            key.check_woke_in_time(ops, op_index, options, &mut findings);
            key.check_not_outdated(ops, op_index, view, &mut findings);
        }
        key.check_monotonic(ops, options, &mut findings);
        key.check_converged(ops, options, &mut findings);
    }
    findings.verdict(checked)
}

type Values = HashMap<u64, (String, usize, Option<u64>)>;

fn collect(ops: &[Op]) -> (BTreeMap<&str, Key>, Values) {
    let mut keys: BTreeMap<&str, Key> = BTreeMap::new();
    let mut values = Values::new();
    for (op_index, op) in ops.iter().enumerate() {
        for write in writes(&op.action) {
            let (revision, acknowledged) = match &op.outcome {
                Outcome::Ok(Answer::Written { revision }) => (*revision, true),
                Outcome::Unknown { .. } => (None, false),
                _ => continue,
            };
            let key = keys.entry(&write.key).or_default();
            key.last_write = key.last_write.max(if acknowledged { op.completed } else { u64::MAX });
            if let Some(revision) = revision {
                key.writes.push((revision, op_index, acknowledged));
            }
            if let Some(value) = write.value {
                values.insert(value, (write.key.clone(), op_index, revision));
            }
        }
        let answered = matches!(op.outcome, Outcome::Ok(Answer::Value { .. }));
        match &op.action {
            Action::Watch { key, .. } if answered => {
                keys.entry(key).or_default().watches.push(op_index);
            }
            Action::Read { key, level } if answered && *level != Level::Stale => {
                keys.entry(key).or_default().reads.push(op_index);
            }
            _ => {}
        }
    }
    (keys, values)
}

fn writes(action: &Action) -> &[Write] {
    match action {
        Action::Write(write) => std::slice::from_ref(write),
        Action::Transaction { writes } => writes,
        _ => &[],
    }
}

/// The result of a watch or read: the value, its revision, and the index to continue from.
#[derive(Clone, Copy, PartialEq, Eq)]
struct View {
    value: Option<u64>,
    revision: u64,
    index: u64,
}

fn view(op: &Op) -> Option<View> {
    let Outcome::Ok(Answer::Value { value, revision, store }) = &op.outcome else { return None };
    let index = store.unwrap_or(*revision).max(*revision);
    Some(View { value: *value, revision: *revision, index })
}

fn after(op: &Op) -> u64 {
    match &op.action {
        Action::Watch { after, .. } => *after,
        _ => 0,
    }
}

/// Checks that the returned value was written to this key at this revision, and not in the future.
fn check_value_was_written(
    ops: &[Op],
    (name, op_index): (&str, usize),
    view: View,
    values: &Values,
    findings: &mut Findings<'_>,
) {
    let Some(value) = view.value else { return };
    let Some((key, write_op, revision)) = values.get(&value) else {
        return findings
            .add(format!("a watch returned {value}, which was never written"), &[op_index]);
    };
    if key != name || revision.is_some_and(|revision| revision != view.revision) {
        let message =
            format!("a watch returned {value} with the wrong key or revision {}", view.revision);
        findings.add(message, &[*write_op, op_index]);
    } else if ops[*write_op].invoked > ops[op_index].completed {
        findings
            .add(format!("a watch returned {value} before it was written"), &[*write_op, op_index]);
    }
}

impl Key {
    fn index_writes(&mut self, ops: &[Op]) {
        self.writes.sort_unstable();
        let mut first_ack = (u64::MAX, usize::MAX);
        self.first_ack = vec![first_ack; self.writes.len()];
        for (position, (_, op_index, acknowledged)) in self.writes.iter().enumerate().rev() {
            if *acknowledged && ops[*op_index].completed < first_ack.0 {
                first_ack = (ops[*op_index].completed, *op_index);
            }
            self.first_ack[position] = first_ack;
        }
    }

    /// Returns the time and operation of the earliest acknowledgement of a write after `revision`.
    fn first_ack_after(&self, revision: u64) -> Option<(u64, usize)> {
        let position = self.writes.partition_point(|(written_at, ..)| *written_at <= revision);
        self.first_ack.get(position).copied().filter(|(time, _)| *time != u64::MAX)
    }

    fn check_woke_in_time(
        &self,
        ops: &[Op],
        op_index: usize,
        options: &Options,
        findings: &mut Findings<'_>,
    ) {
        let op = &ops[op_index];
        let Some((time, write_op)) = self.first_ack_after(after(op)) else { return };
        let due = time.max(op.invoked);
        if op.completed > due.saturating_add(options.bound) && !options.overlaps_fault(due) {
            let message = format!("a watch returned {} ns after a change", op.completed - due);
            findings.add(message, &[write_op, op_index]);
        }
    }

    fn check_not_outdated(
        &self,
        ops: &[Op],
        op_index: usize,
        view: View,
        findings: &mut Findings<'_>,
    ) {
        let op = &ops[op_index];
        let Some((time, write_op)) = self.first_ack_after(after(op)) else { return };
        if time < op.invoked && view.index <= after(op) {
            let message =
                format!("a watch returned index {} although a newer change existed", view.index);
            findings.add(message, &[write_op, op_index]);
        }
    }

    fn check_monotonic(&self, ops: &[Op], options: &Options, findings: &mut Findings<'_>) {
        let mut last: BTreeMap<u32, (u64, usize)> = BTreeMap::new();
        for &op_index in &self.watches {
            let op = &ops[op_index];
            let Some(view) = view(op) else { continue };
            let reset = |from: u64| {
                options.resets.iter().any(|time| *time >= from && *time <= op.completed)
            };
            if let Some((index, before)) = last.insert(op.client, (view.index, op_index))
                && view.index < index
                && !reset(ops[before].invoked)
            {
                let message = format!("a watcher saw {} after it had seen {index}", view.index);
                findings.add(message, &[before, op_index]);
            }
        }
    }

    /// Checks that watchers that were still active after the last write agree with the final read.
    ///
    /// During a fault, a watch that was invoked before the last write may miss it and return the
    /// state at its invocation. That is allowed, because nothing proves that it took effect later.
    fn check_converged(&self, ops: &[Op], options: &Options, findings: &mut Findings<'_>) {
        let converged_at = self.last_write.saturating_add(options.bound);
        let during_fault = options.overlaps_fault(self.last_write);
        let Some(&read) = self.reads.iter().max_by_key(|&&op_index| ops[op_index].invoked) else {
            return;
        };
        let Some(last) = view(&ops[read]).filter(|_| ops[read].invoked > self.last_write) else {
            return;
        };
        let mut last_watch: BTreeMap<u32, usize> = BTreeMap::new();
        for &op_index in &self.watches {
            last_watch.insert(ops[op_index].client, op_index);
        }
        for op_index in last_watch.into_values() {
            let Some(view) = view(&ops[op_index]) else { continue };
            let must_be_notified = ops[op_index].invoked > self.last_write || !during_fault;
            let must_be_current = (ops[op_index].completed > converged_at && must_be_notified)
                || view.index > last.index;
            if must_be_current && (view.value, view.revision) != (last.value, last.revision) {
                let message = "a watcher's last result differs from the final read".to_owned();
                findings.add(message, &[op_index, read]);
            }
        }
    }
}

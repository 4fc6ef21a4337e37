//! Converts a history into calls on registers, and the search's result into a verdict.

use std::collections::{BTreeMap, BTreeSet};

use super::super::report::Findings;
use super::super::verdict::Verdict;
use super::search::{Call, SearchResult, Transition, search};
use crate::history::{Access, Action, Completion, Level, Op, RegisterOp, accesses};

/// The maximum number of concurrent operations listed with the one that can't be linearized.
const NEIGHBOURS_MAX: usize = 12;

/// The guarantees to check, and the budget of the search.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    /// The levels at which reads must be linearizable. Other reads are ignored.
    pub linearizable: Vec<Level>,
    /// The maximum number of search steps per key. Exceeding it gives [`Verdict::Unknown`].
    pub budget: u64,
}

impl Default for Options {
    /// Checks default and strong reads, with five million steps (a few seconds) per key.
    fn default() -> Self {
        Self { linearizable: vec![Level::Default, Level::Strong], budget: 5_000_000 }
    }
}

/// Checks reads and writes of single keys, ignoring revisions. A violation on one key takes
/// precedence over an exceeded budget on another. Returns [`Verdict::Unknown`] if there is no read
/// or write.
pub fn check(ops: &[Op], options: &Options) -> Verdict {
    let all = accesses(ops);
    let mut keys: BTreeMap<&str, Vec<&Access<'_>>> = BTreeMap::new();
    for access in &all {
        if is_relevant(&ops[access.op], access, options) {
            keys.entry(access.key).or_default().push(access);
        }
    }
    let mut findings = Findings::new(ops);
    let mut over_budget = None;
    let mut count = 0;
    for (key, accesses) in keys {
        let accesses = drop_unobserved_writes(accesses);
        let calls: Vec<Call> = accesses.iter().map(|access| call(ops, access)).collect();
        count += calls.iter().filter(|call| call.completed.is_some()).count();
        match search(&calls, options.budget) {
            SearchResult::Linearizable => {}
            SearchResult::NotLinearizable(stuck) => {
                let op_indexes = neighbours(ops, &accesses, stuck);
                findings
                    .add(format!("the operations on key {key} are not linearizable"), &op_indexes);
            }
            SearchResult::BudgetExceeded => over_budget = Some(key),
        }
    }
    match (findings.verdict(count), over_budget) {
        (Verdict::Valid, Some(key)) => {
            let reason =
                format!("no order was found for key {key} within {} steps", options.budget);
            Verdict::Unknown { reason }
        }
        (verdict, _) => verdict,
    }
}

fn is_relevant(op: &Op, access: &Access<'_>, options: &Options) -> bool {
    match (&op.action, access.end) {
        (_, Completion::Failed) => false,
        // A refused write without a comparison reveals nothing about the register.
        _ if matches!((access.step, access.end), (RegisterOp::Write(_), Completion::Refused)) => {
            false
        }
        (Action::Read { level, .. }, end) => {
            end == Completion::Ok && options.linearizable.contains(level)
        }
        _ => true,
    }
}

/// Removes writes with an unknown outcome whose values were never read or compared. They can only
/// matter as the cause of a refusal.
fn drop_unobserved_writes<'a>(mut accesses: Vec<&'a Access<'a>>) -> Vec<&'a Access<'a>> {
    if accesses.iter().any(|access| access.end == Completion::Refused) {
        return accesses;
    }
    let used: BTreeSet<u64> = accesses.iter().filter_map(|access| used(access.step)).collect();
    accesses.retain(|access| match (access.end, access.step) {
        (Completion::Unknown, RegisterOp::Write(Some(value)) | RegisterOp::Cas(_, Some(value))) => {
            used.contains(&value)
        }
        _ => true,
    });
    accesses
}

fn used(step: RegisterOp) -> Option<u64> {
    match step {
        RegisterOp::Read(value) | RegisterOp::Cas(value, _) => value,
        RegisterOp::Write(_) => None,
    }
}

fn call(ops: &[Op], access: &Access<'_>) -> Call {
    let op = &ops[access.op];
    let transition = match (access.step, access.end) {
        (RegisterOp::Read(value), _) => Transition::Read(value),
        (RegisterOp::Write(value), _) => Transition::Write(value),
        (RegisterOp::Cas(from, _), Completion::Refused) => Transition::NotEqual(from),
        (RegisterOp::Cas(from, to), Completion::Unknown) => Transition::MaybeCas(from, to),
        (RegisterOp::Cas(from, to), _) => Transition::Cas(from, to),
    };
    let completed = (access.end != Completion::Unknown).then_some(op.completed);
    Call { invoked: op.invoked, completed, transition }
}

/// Returns the operation that can't be linearized, and the operations concurrent with it.
fn neighbours(ops: &[Op], accesses: &[&Access<'_>], stuck: usize) -> Vec<usize> {
    let centre = &ops[accesses[stuck].op];
    let mut op_indexes = vec![accesses[stuck].op];
    let near = accesses.iter().filter(|access| {
        let op = &ops[access.op];
        op.invoked <= centre.completed && op.completed >= centre.invoked
    });
    op_indexes.extend(near.take(NEIGHBOURS_MAX).map(|access| access.op));
    op_indexes
}

//! Converts a key-value history into operations on single registers, which is the input of Knossos
//! and of the Wing-Gong-Lowe checker.
//!
//! Revisions only serve to identify values. A write that is conditional on a revision becomes a
//! compare-and-set on the value that was observed at that revision.

use std::collections::BTreeMap;

use super::op::{Action, Answer, Condition, Op, Outcome, Write};

/// An operation on one register.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RegisterOp {
    /// A read and the value that it returned (`None` if the outcome is unknown).
    Read(Option<u64>),
    /// A write, or a delete if the value is `None`.
    Write(Option<u64>),
    /// A compare-and-set from the first value to the second.
    Cas(Option<u64>, Option<u64>),
}

/// How a register operation completed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Completion {
    /// The operation succeeded.
    Ok,
    /// The comparison failed.
    Refused,
    /// The operation definitely did not take effect.
    Failed,
    /// The operation may have taken effect.
    Unknown,
}

/// One access to a register, taken from a history.
#[derive(Clone, Debug)]
pub struct Access<'a> {
    /// The index of the operation in the history.
    pub op: usize,
    /// The register.
    pub key: &'a str,
    /// The request.
    pub step: RegisterOp,
    /// The completion.
    pub end: Completion,
}

/// Returns all single-key operations and the individual writes of transactions, in history order.
///
/// Scans are omitted. So is a refused transaction with several writes, because it says nothing
/// about any single key. If a conditional write refers to a revision that no client observed, it
/// counts as unconditional if it succeeded and is omitted if it was refused.
pub fn accesses(ops: &[Op]) -> Vec<Access<'_>> {
    let values_by_revision = values_by_revision(ops);
    let mut all = Vec::new();
    for (op, operation) in ops.iter().enumerate() {
        let end = match &operation.outcome {
            Outcome::Ok(Answer::Refused { .. }) => Completion::Refused,
            Outcome::Ok(_) => Completion::Ok,
            Outcome::Failed { .. } => Completion::Failed,
            Outcome::Unknown { .. } => Completion::Unknown,
        };
        match (&operation.action, &operation.outcome) {
            (Action::Read { key, .. }, Outcome::Ok(Answer::Value { value, .. })) => {
                all.push(Access { op, key, step: RegisterOp::Read(*value), end });
            }
            (Action::Read { key, .. }, _) => {
                all.push(Access { op, key, step: RegisterOp::Read(None), end });
            }
            (Action::Write(write), _) => all.extend(access(op, write, end, &values_by_revision)),
            (Action::Transaction { writes }, _)
                if writes.len() == 1 || end != Completion::Refused =>
            {
                all.extend(
                    writes.iter().filter_map(|write| access(op, write, end, &values_by_revision)),
                );
            }
            _ => {}
        }
    }
    all
}

type ValuesByRevision<'a> = BTreeMap<(&'a str, u64), u64>;

fn access<'a>(
    op: usize,
    write: &'a Write,
    end: Completion,
    values_by_revision: &ValuesByRevision<'_>,
) -> Option<Access<'a>> {
    let step = match write.condition {
        Condition::Always => RegisterOp::Write(write.value),
        Condition::Absent | Condition::Unchanged(0) => RegisterOp::Cas(None, write.value),
        Condition::Unchanged(revision) => {
            match values_by_revision.get(&(write.key.as_str(), revision)) {
                Some(value) => RegisterOp::Cas(Some(*value), write.value),
                None if end == Completion::Refused => return None,
                None => RegisterOp::Write(write.value),
            }
        }
    };
    Some(Access { op, key: &write.key, step, end })
}

/// Maps each observed key and revision to its value.
fn values_by_revision(ops: &[Op]) -> ValuesByRevision<'_> {
    let mut values_by_revision = ValuesByRevision::new();
    for op in ops {
        let Outcome::Ok(answer) = &op.outcome else { continue };
        let mut record = |key, value: Option<u64>, revision| {
            if let Some(value) = value {
                values_by_revision.insert((key, revision), value);
            }
        };
        match (&op.action, answer) {
            (
                Action::Read { key, .. } | Action::Watch { key, .. },
                Answer::Value { value, revision, .. },
            ) => {
                record(key.as_str(), *value, *revision);
            }
            (Action::Write(write), Answer::Written { revision: Some(revision) }) => {
                record(&write.key, write.value, *revision);
            }
            (Action::Transaction { writes }, Answer::Written { revision: Some(revision) }) => {
                for write in writes {
                    record(&write.key, write.value, *revision);
                }
            }
            (Action::Scan { .. }, Answer::Values { values, .. }) => {
                for (key, (value, revision)) in values {
                    record(key, Some(*value), *revision);
                }
            }
            _ => {}
        }
    }
    values_by_revision
}

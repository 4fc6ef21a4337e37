//! Collects a checker's findings, keeps the earliest ones, and turns them into a verdict.

use super::verdict::{Finding, Verdict};
use crate::history::Op;

/// The maximum number of findings in a verdict.
const REPORTED_MAX: usize = 100;
/// Above this number, later findings are dropped. This bounds the memory for a badly broken
/// history.
const BUFFERED_MAX: usize = 2_000;

/// The findings collected so far.
pub(super) struct Findings<'a> {
    ops: &'a [Op],
    found: Vec<RawFinding>,
}

/// A finding that refers to its operations by their indexes in the history.
struct RawFinding {
    time: u64,
    message: String,
    ops: Vec<usize>,
}

impl<'a> Findings<'a> {
    /// Creates an empty collection for the history `ops`.
    pub(super) fn new(ops: &'a [Op]) -> Self {
        Self { ops, found: Vec::new() }
    }

    /// Adds a finding, with the indexes of the operations that demonstrate it.
    pub(super) fn add(&mut self, message: String, op_indexes: &[usize]) {
        let mut ops = op_indexes.to_vec();
        ops.sort_unstable_by_key(|&op_index| (self.ops[op_index].invoked, op_index));
        ops.dedup();
        let time = ops.iter().map(|&op_index| self.ops[op_index].invoked).max().unwrap_or(0);
        self.found.push(RawFinding { time, message, ops });
        if self.found.len() > BUFFERED_MAX {
            self.found.sort_by_key(|raw| raw.time);
            self.found.truncate(REPORTED_MAX);
        }
    }

    /// Returns the verdict. `checked` is the number of responses checked; without any, and without
    /// findings, the verdict is unknown.
    pub(super) fn verdict(mut self, checked: usize) -> Verdict {
        if checked == 0 && self.found.is_empty() {
            return Verdict::Unknown { reason: "there was nothing to check".to_owned() };
        }
        if self.found.is_empty() {
            return Verdict::Valid;
        }
        self.found.sort_by_key(|raw| raw.time);
        self.found.truncate(REPORTED_MAX);
        let ops = self.ops;
        let resolve = |raw: RawFinding| Finding {
            message: raw.message,
            ops: raw.ops.into_iter().map(|op_index| ops[op_index].clone()).collect(),
        };
        Verdict::Invalid { findings: self.found.into_iter().map(resolve).collect() }
    }
}

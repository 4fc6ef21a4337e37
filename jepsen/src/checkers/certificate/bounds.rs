//! Real-time bounds on revisions: the highest revision known before each invocation, and the lowest
//! revision of the writes invoked after each completion.

use crate::history::Op;

/// A revision and the operation that revealed it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Bound {
    pub(super) revision: u64,
    pub(super) op: usize,
}

/// The real-time bounds of one history.
pub(super) struct RealTimeBounds {
    /// For each operation, the highest revision seen by any operation that completed before its
    /// invocation.
    floors: Vec<Bound>,
    /// For each invocation time, the lowest revision of the writes invoked at or after it. The list
    /// is sorted by time.
    ceilings: Vec<(u64, Bound)>,
}

impl RealTimeBounds {
    /// Computes the bounds. `known` holds the highest revision that each operation saw, or 0.
    /// `written` holds every write with a known revision.
    pub(super) fn new(ops: &[Op], known: &[u64], written: &[Bound]) -> Self {
        let mut by_invocation: Vec<usize> = (0..ops.len()).collect();
        by_invocation.sort_unstable_by_key(|&op_index| ops[op_index].invoked);
        let mut by_completion: Vec<usize> =
            (0..ops.len()).filter(|&op_index| known[op_index] > 0).collect();
        by_completion.sort_unstable_by_key(|&op_index| ops[op_index].completed);
        let mut floors = vec![Bound { revision: 0, op: usize::MAX }; ops.len()];
        let mut highest = Bound { revision: 0, op: usize::MAX };
        let mut past = by_completion.into_iter().peekable();
        for op_index in by_invocation {
            while let Some(done) = past.next_if(|&done| ops[done].completed < ops[op_index].invoked)
            {
                if known[done] > highest.revision {
                    highest = Bound { revision: known[done], op: done };
                }
            }
            floors[op_index] = highest;
        }
        Self { floors, ceilings: ceilings(ops, written) }
    }

    /// Returns the highest revision that was known before an operation was invoked.
    pub(super) fn floor(&self, op_index: usize) -> Bound {
        self.floors[op_index]
    }

    /// Returns the lowest revision of a write invoked after `time`, or `u64::MAX` if there is none.
    pub(super) fn ceiling(&self, time: u64) -> Bound {
        let position = self.ceilings.partition_point(|(invoked, _)| *invoked <= time);
        let none = Bound { revision: u64::MAX, op: usize::MAX };
        self.ceilings.get(position).map_or(none, |(_, bound)| *bound)
    }
}

fn ceilings(ops: &[Op], written: &[Bound]) -> Vec<(u64, Bound)> {
    let mut all: Vec<(u64, Bound)> =
        written.iter().map(|bound| (ops[bound.op].invoked, *bound)).collect();
    all.sort_unstable_by_key(|(invoked, _)| *invoked);
    let mut lowest = Bound { revision: u64::MAX, op: usize::MAX };
    for (_, bound) in all.iter_mut().rev() {
        if bound.revision < lowest.revision {
            lowest = *bound;
        }
        *bound = lowest;
    }
    all
}

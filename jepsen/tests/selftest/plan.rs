//! Schedules concurrent operations of several clients, each with its linearization point.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use crate::rng::Rng;

/// How a planned operation will complete.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum PlannedOutcome {
    Ok,
    /// The operation fails, and the client knows that.
    Failed,
    /// The operation takes effect at its linearization point, possibly long after the client gave
    /// up.
    UnknownApplied,
    /// The operation has no effect, but the client doesn't know that.
    UnknownLost,
}

/// One planned operation.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PlannedOp {
    pub(crate) point: u64,
    pub(crate) invoked: u64,
    pub(crate) completed: u64,
    pub(crate) client: u32,
    pub(crate) outcome: PlannedOutcome,
}

/// Plans `count` operations, sorted by linearization point. `unknown` and `failed` are the
/// percentages of operations with those outcomes.
pub(crate) fn plan(
    rng: &mut Rng,
    count: usize,
    clients: u32,
    (unknown, failed): (u64, u64),
) -> Vec<PlannedOp> {
    let mut free: BinaryHeap<Reverse<(u64, u32)>> =
        (0..clients).map(|client| Reverse((0, client))).collect();
    let mut next_client_id = clients;
    let mut planned_ops = Vec::with_capacity(count);
    for _ in 0..count {
        let Reverse((time, client)) = free.pop().expect("each client comes back");
        let invoked = time + 1 + rng.below(60);
        let completed = invoked + 2 + rng.below(400);
        let point = invoked + 1 + rng.below(completed - invoked - 1);
        let mut planned =
            PlannedOp { point, invoked, completed, client, outcome: PlannedOutcome::Ok };
        let mut next = client;
        if rng.chance(unknown) {
            next = next_client_id;
            next_client_id += 1;
            planned.outcome = if rng.chance(50) {
                PlannedOutcome::UnknownLost
            } else {
                PlannedOutcome::UnknownApplied
            };
            planned.point += if rng.chance(50) { rng.below(2_000) } else { 0 };
        } else if rng.chance(failed) {
            planned.outcome = PlannedOutcome::Failed;
        }
        free.push(Reverse((completed, next)));
        planned_ops.push(planned);
    }
    planned_ops.sort_by_key(|planned| planned.point);
    planned_ops
}

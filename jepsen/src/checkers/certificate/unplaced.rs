//! The writes of one key whose revisions no response reveals, and their real-time bounds.

/// A write without a known revision. Its revision lies strictly between `above` and `below`.
#[derive(Clone, Copy)]
pub(super) struct UnplacedWrite {
    /// The highest revision that any client knew before the write was invoked.
    pub(super) above: u64,
    /// The lowest revision of a write invoked after this one completed, or `u64::MAX` if there is
    /// none.
    pub(super) below: u64,
    pub(super) invoked: u64,
    /// The completion time, or `u64::MAX` if the outcome is unknown.
    pub(super) completed: u64,
}

impl UnplacedWrite {
    /// Whether the write can have a revision strictly between `from` and `to`.
    pub(super) fn fits(&self, from: u64, to: u64) -> bool {
        self.above.max(from).saturating_add(1) < self.below.min(to)
    }
}

/// The unplaced writes of one key, indexed for the checker's queries.
#[derive(Default)]
pub(super) struct UnplacedWrites {
    /// The deletes in invocation order, each with the running maximum of `below`.
    deletes: Vec<(UnplacedWrite, u64)>,
    /// The writes of values, in the same form as `deletes`.
    values: Vec<(UnplacedWrite, u64)>,
    /// The acknowledged writes in completion order: the time and the running maximum of `above`.
    acknowledged: Vec<(u64, u64)>,
    /// The acknowledged writes of values in completion order: the time, and the running maxima of
    /// `above` and of the invocation time.
    acknowledged_values: Vec<(u64, u64, u64)>,
}

impl UnplacedWrites {
    /// Builds the indexes from pairs of `(is_delete, write)`.
    pub(super) fn new(mut all: Vec<(bool, UnplacedWrite)>) -> Self {
        all.sort_by_key(|(_, write)| write.invoked);
        let mut unplaced = Self::default();
        for (is_delete, write) in &all {
            let list = if *is_delete { &mut unplaced.deletes } else { &mut unplaced.values };
            let max_below = list.last().map_or(0, |(_, max_below)| *max_below).max(write.below);
            list.push((*write, max_below));
        }
        all.retain(|(_, write)| write.completed != u64::MAX);
        all.sort_by_key(|(_, write)| write.completed);
        let (mut above, mut above_value, mut invoked) = (0, 0, 0);
        for (is_delete, write) in all {
            above = write.above.max(above);
            unplaced.acknowledged.push((write.completed, above));
            if !is_delete {
                above_value = write.above.max(above_value);
                invoked = write.invoked.max(invoked);
                unplaced.acknowledged_values.push((write.completed, above_value, invoked));
            }
        }
        unplaced
    }

    /// Whether an acknowledged write that completed before `time` is definitely after `revision`.
    pub(super) fn definitely_changed(&self, time: u64, revision: u64) -> bool {
        let past = self.acknowledged.partition_point(|(completed, _)| *completed < time);
        past > 0 && self.acknowledged[past - 1].1 >= revision
    }

    /// Like [`Self::definitely_changed`], but ignores deletes.
    pub(super) fn definitely_set(&self, time: u64, revision: u64) -> bool {
        let past = self.acknowledged_values.partition_point(|(completed, ..)| *completed < time);
        past > 0 && self.acknowledged_values[past - 1].1 >= revision
    }

    /// Returns the latest invocation time of the acknowledged writes of values that completed
    /// before `time`.
    pub(super) fn last_set(&self, time: u64) -> u64 {
        let past = self.acknowledged_values.partition_point(|(completed, ..)| *completed < time);
        if past > 0 { self.acknowledged_values[past - 1].2 } else { 0 }
    }

    /// Returns the deletes invoked before `time` that may be after `revision`, latest first.
    pub(super) fn deletes(&self, time: u64, revision: u64) -> impl Iterator<Item = &UnplacedWrite> {
        recent(&self.deletes, time, revision)
    }

    /// Whether a write of a value invoked before `time` may lie between two revisions.
    pub(super) fn may_set(&self, time: u64, from: u64, to: u64) -> bool {
        recent(&self.values, time, from).any(|write| write.fits(from, to))
    }

    /// Whether any write invoked before `time` may lie between two revisions.
    pub(super) fn may_change(&self, time: u64, from: u64, to: u64) -> bool {
        self.may_set(time, from, to) || self.deletes(time, from).any(|write| write.fits(from, to))
    }
}

fn recent(
    list: &[(UnplacedWrite, u64)],
    time: u64,
    revision: u64,
) -> impl Iterator<Item = &UnplacedWrite> {
    let past = list.partition_point(|(write, _)| write.invoked < time);
    let list = list[..past].iter().rev();
    list.take_while(move |(_, max_below)| *max_below > revision).map(|(write, _)| write)
}

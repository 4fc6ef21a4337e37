//! Injects anomalies into key-value histories. Each of them definitely violates a guarantee.

use portolan_jepsen::history::{Action, Answer, Condition, Level, Op, Outcome, Write};

use crate::rng::Rng;

/// An acknowledged write of one key with a known revision.
#[derive(Clone, Debug)]
struct Acked {
    op_index: usize,
    key: String,
    value: Option<u64>,
    revision: u64,
    invoked: u64,
    completed: u64,
}

fn acked(ops: &[Op]) -> Vec<Acked> {
    let mut all = Vec::new();
    for (op_index, op) in ops.iter().enumerate() {
        let Outcome::Ok(Answer::Written { revision: Some(revision) }) = &op.outcome else {
            continue;
        };
        let (revision, invoked, completed) = (*revision, op.invoked, op.completed);
        let chosen = |write: &Write| {
            let (key, value) = (write.key.clone(), write.value);
            Acked { op_index, key, value, revision, invoked, completed }
        };
        match &op.action {
            Action::Write(write) => all.push(chosen(write)),
            Action::Transaction { writes } => all.extend(writes.iter().map(chosen)),
            _ => {}
        }
    }
    all
}

/// Adds a read by a separate client to the history.
fn read(ops: &mut Vec<Op>, invoked: u64, key: &str, observed: Option<(u64, u64)>) {
    let action = Action::Read { key: key.to_owned(), level: Level::Default };
    let (value, revision) =
        (observed.map(|(value, _)| value), observed.map_or(0, |(_, op_index)| op_index));
    let outcome = Outcome::Ok(Answer::Value { value, revision, store: None });
    ops.push(Op { client: 9_999, node: 0, invoked, completed: invoked + 1, action, outcome });
}

/// Picks two acknowledged writes of the same key. The first is the older one.
fn pair(ops: &[Op], rng: &mut Rng) -> Option<(Acked, Acked)> {
    let all = acked(ops);
    let new = rng.pick(&all)?.clone();
    let older = all
        .iter()
        .filter(|old| old.key == new.key && old.value.is_some() && old.revision < new.revision);
    let old = rng.pick(&older.cloned().collect::<Vec<_>>())?.clone();
    Some((old, new))
}

fn stale_read(ops: &mut Vec<Op>, rng: &mut Rng) -> Option<()> {
    let (old, new) = pair(ops, rng)?;
    let time = new.completed + 1 + rng.below(500);
    read(ops, time, &old.key, Some((old.value?, old.revision)));
    Some(())
}

fn future_read(ops: &mut Vec<Op>, rng: &mut Rng) -> Option<()> {
    let all: Vec<Acked> = acked(ops).into_iter().filter(|chosen| chosen.invoked > 3).collect();
    let chosen = rng.pick(&all)?.clone();
    let time = rng.below(chosen.invoked - 2);
    read(ops, time, &chosen.key, Some((chosen.value?, chosen.revision)));
    Some(())
}

fn phantom(ops: &mut Vec<Op>, rng: &mut Rng) -> Option<()> {
    let chosen = rng.pick(&acked(ops))?.clone();
    read(ops, chosen.completed + 1, &chosen.key, Some((1 << 40, chosen.revision + 1)));
    Some(())
}

/// Adds a read that misses a key, although the key was written and not deleted afterwards.
fn lost_write(ops: &mut Vec<Op>, rng: &mut Rng) -> Option<()> {
    let chosen = rng.pick(&acked(ops))?.clone();
    chosen.value?;
    let deletes = |op: &Op| {
        let is_delete = |write: &Write| write.key == chosen.key && write.value.is_none();
        match &op.action {
            Action::Write(write) => is_delete(write),
            Action::Transaction { writes } => writes.iter().any(is_delete),
            _ => false,
        }
    };
    let later = |op: &Op| match op.outcome {
        Outcome::Ok(_) => op.completed > chosen.invoked,
        Outcome::Unknown { .. } => true,
        Outcome::Failed { .. } => false,
    };
    if ops.iter().any(|op| deletes(op) && later(op)) {
        return None;
    }
    read(ops, chosen.completed + 1 + rng.below(300), &chosen.key, None);
    Some(())
}

fn swapped_revisions(ops: &mut Vec<Op>, rng: &mut Rng) -> Option<()> {
    let all = acked(ops);
    let chosen = rng.pick(&all)?.clone();
    let later: Vec<_> =
        all.iter().filter(|other| other.invoked > chosen.completed).cloned().collect();
    let other = rng.pick(&later)?.clone();
    for op in ops {
        map_revisions(op, &|revision| match revision {
            revision_seen if revision_seen == chosen.revision => other.revision,
            revision_seen if revision_seen == other.revision => chosen.revision,
            revision_seen => revision_seen,
        });
    }
    Some(())
}

/// Gives two different operations the same revision, consistently in all responses.
fn duplicated_revision(ops: &mut Vec<Op>, rng: &mut Rng) -> Option<()> {
    let all = acked(ops);
    let (chosen, other) = (rng.pick(&all)?.clone(), rng.pick(&all)?.clone());
    if chosen.op_index == other.op_index {
        return None;
    }
    for op in ops {
        map_revisions(op, &|revision_seen| {
            if revision_seen == chosen.revision { other.revision } else { revision_seen }
        });
    }
    Some(())
}

fn map_revisions(op: &mut Op, to: &dyn Fn(u64) -> u64) {
    match &mut op.outcome {
        Outcome::Ok(
            Answer::Written { revision: Some(revision) }
            | Answer::Value { value: Some(_), revision, .. },
        ) => *revision = to(*revision),
        Outcome::Ok(Answer::Values { values, .. }) => {
            for (_, revision) in values.values_mut() {
                *revision = to(*revision);
            }
        }
        _ => {}
    }
}

fn second_revision(ops: &mut Vec<Op>, rng: &mut Rng) -> Option<()> {
    let chosen = rng.pick(&acked(ops))?.clone();
    read(ops, chosen.completed + 1, &chosen.key, Some((chosen.value?, chosen.revision + 1)));
    Some(())
}

/// Adds a read that returns the value of a failed write.
fn aborted_read(ops: &mut Vec<Op>, rng: &mut Rng) -> Option<()> {
    let chosen = rng.pick(&acked(ops))?.clone();
    let outcome = if rng.chance(50) {
        Outcome::Failed { reason: "no leader".to_owned() }
    } else {
        Outcome::Ok(Answer::Refused { store: None })
    };
    ops[chosen.op_index].outcome = outcome;
    read(ops, chosen.completed + 1, &chosen.key, Some((chosen.value?, chosen.revision)));
    Some(())
}

/// Makes two conditional writes succeed on the same revision.
fn lost_update(ops: &mut Vec<Op>, rng: &mut Rng) -> Option<()> {
    let done: Vec<Op> = ops
        .iter()
        .filter(|op| {
            let Action::Write(write) = &op.action else { return false };
            let condition = matches!(write.condition, Condition::Unchanged(1..));
            condition && matches!(op.outcome, Outcome::Ok(Answer::Written { .. }))
        })
        .cloned()
        .collect();
    let mut copy = rng.pick(&done)?.clone();
    let Action::Write(write) = &mut copy.action else { return None };
    write.value = Some(1 << 41);
    copy.client = 9_998;
    copy.outcome = Outcome::Ok(Answer::Written { revision: None });
    ops.push(copy);
    Some(())
}

/// Adds a refused write to a key that was never written, so its condition must have held.
fn unjustified_refusal(ops: &mut Vec<Op>, rng: &mut Rng) -> Option<()> {
    let mut copy = rng.pick(ops)?.clone();
    let condition = if rng.chance(50) { Condition::Absent } else { Condition::Always };
    let key = "k/untouched".to_owned();
    copy.action = Action::Write(Write { key, value: Some(1 << 42), condition });
    copy.client = 9_997;
    copy.outcome = Outcome::Ok(Answer::Refused { store: None });
    ops.push(copy);
    Some(())
}

/// Adds a scan that sees only half of a transaction.
fn torn_transaction(ops: &mut Vec<Op>, rng: &mut Rng) -> Option<()> {
    let all = acked(ops);
    let chosen = rng.pick(&all)?.clone();
    let half = all
        .iter()
        .find(|other| other.op_index == chosen.op_index && other.key != chosen.key)?
        .clone();
    let older = all
        .iter()
        .filter(|old| old.key == half.key && old.value.is_some() && old.revision < chosen.revision);
    let old = older.max_by_key(|old| old.revision)?.clone();
    let observed = [
        (chosen.key.clone(), (chosen.value?, chosen.revision)),
        (old.key, (old.value?, old.revision)),
    ];
    let action = Action::Scan { prefix: "k/".to_owned(), level: Level::Strong };
    let outcome = Outcome::Ok(Answer::Values { values: observed.into(), store: None });
    let (invoked, completed) = (chosen.invoked + 1, chosen.completed + 5);
    ops.push(Op { client: 9_996, node: 1, invoked, completed, action, outcome });
    Some(())
}

/// Injects an anomaly into a history. Returns `None` if the history has no suitable operations.
pub(crate) type InjectAnomaly = fn(&mut Vec<Op>, &mut Rng) -> Option<()>;

/// All anomalies. The first ones can be detected without revisions.
pub(crate) const ANOMALIES: [(&str, InjectAnomaly); 11] = [
    ("stale read", stale_read),
    ("future read", future_read),
    ("phantom", phantom),
    ("lost write", lost_write),
    ("aborted read", aborted_read),
    ("lost update", lost_update),
    ("unjustified refusal", unjustified_refusal),
    ("swapped revisions", swapped_revisions),
    ("duplicated revision", duplicated_revision),
    ("second revision", second_revision),
    ("torn transaction", torn_transaction),
];

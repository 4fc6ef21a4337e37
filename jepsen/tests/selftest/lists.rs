//! Tests the list-append and set checkers with valid and deliberately broken histories.

use std::collections::BTreeMap;

use portolan_jepsen::checkers::{append, set};
use portolan_jepsen::history::{Action, Answer, Level, ListStep, Op, Outcome};

use crate::plan::{PlannedOutcome, plan};
use crate::rng::Rng;
use crate::{assert_invalid, assert_valid};

/// Generates a valid history. With `multi_key` it has transactions of up to four steps, and
/// otherwise single appends and reads.
fn history(seed: u64, multi_key: bool) -> Vec<Op> {
    let mut rng = Rng::new(seed);
    let mut lists: BTreeMap<String, (u64, Vec<u64>)> = BTreeMap::new();
    let (mut revision, mut element) = (10, 0);
    let mut ops = Vec::new();
    for planned in plan(&mut rng, 150, 5, (4, 4)) {
        let count = if multi_key { 1 + rng.below(4) } else { 1 };
        let steps: Vec<ListStep> = (0..count)
            .map(|_| {
                let key = format!("l/{}", rng.below(3));
                element += 1;
                if rng.chance(50) {
                    ListStep::Append { key, element }
                } else {
                    ListStep::Read { key }
                }
            })
            .collect();
        let happens =
            matches!(planned.outcome, PlannedOutcome::Ok | PlannedOutcome::UnknownApplied);
        let before = lists.clone();
        let mut reads = Vec::new();
        revision += 1;
        for step in &steps {
            match step {
                ListStep::Append { key, element } => {
                    let list = lists.entry(key.clone()).or_default();
                    list.0 = revision;
                    list.1.push(*element);
                }
                ListStep::Read { key } => reads.push(lists.get(key).cloned().unwrap_or_default()),
            }
        }
        if !happens {
            lists = before;
        }
        let (action, answer) = match (&steps[0], multi_key) {
            (ListStep::Append { key, element }, false) => (
                Action::Append { key: key.clone(), element: *element },
                Answer::Written { revision: Some(revision) },
            ),
            (ListStep::Read { key }, false) => {
                let (revision, elements) = reads.remove(0);
                let level = Level::Default;
                (Action::List { key: key.clone(), level }, Answer::Elements { elements, revision })
            }
            (_, true) => {
                let reads = reads.into_iter().map(|(_, list)| list).collect();
                (Action::Lists { steps }, Answer::Lists { reads, revision: Some(revision) })
            }
        };
        let outcome = match planned.outcome {
            PlannedOutcome::Ok => Outcome::Ok(answer),
            PlannedOutcome::Failed => Outcome::Failed { reason: "no leader".to_owned() },
            PlannedOutcome::UnknownApplied | PlannedOutcome::UnknownLost => {
                Outcome::Unknown { reason: "timeout".to_owned() }
            }
        };
        let (client, invoked, completed) = (planned.client, planned.invoked, planned.completed);
        ops.push(Op { client, node: 0, invoked, completed, action, outcome });
    }
    ops
}

/// Returns the indexes of the reads that returned at least two elements.
fn long_reads(ops: &[Op]) -> Vec<usize> {
    let is_long = |op: &Op| match &op.outcome {
        Outcome::Ok(Answer::Elements { elements, .. }) => elements.len() >= 2,
        _ => false,
    };
    (0..ops.len()).filter(|&index| is_long(&ops[index])).collect()
}

fn elements(op: &mut Op) -> &mut Vec<u64> {
    match &mut op.outcome {
        Outcome::Ok(Answer::Elements { elements, .. }) => elements,
        other => unreachable!("not a list: {other:?}"),
    }
}

#[test]
fn valid_lists_pass() {
    for seed in 0..300 {
        for multi_key in [false, true] {
            let ops = history(seed, multi_key);
            assert_valid(
                &append::check(&ops, &append::Options::default()),
                &format!("{multi_key} {seed}"),
            );
        }
        let ops = history(seed, false);
        assert_valid(&set::check(&ops, &set::Options::default()), &format!("set {seed}"));
    }
}

/// A read gets a duplicate element, a phantom element or a wrong order, or loses all elements.
#[test]
fn broken_lists_fail() {
    let mut count = 0;
    for seed in 0..200 {
        for kind in 1..5 {
            let mut ops = history(seed, false);
            let mut rng = Rng::new(seed);
            let Some(&index) = rng.pick(&long_reads(&ops)) else { continue };
            let list = elements(&mut ops[index]);
            let last = list.len() - 1;
            match kind {
                1 => list.push(list[0]),
                2 => list.push(1 << 40),
                3 => list.swap(0, last),
                _ => list.clear(),
            }
            let context = format!("kind {kind}, seed {seed}");
            let invoked = ops[index].invoked;
            let Action::List { key, .. } = ops[index].action.clone() else { continue };
            let acked = |op: &Op| {
                let same = matches!(&op.action, Action::Append { key: other, .. } if *other == key);
                same && matches!(op.outcome, Outcome::Ok(_)) && op.completed < invoked
            };
            // An empty read is only an anomaly if an append was acknowledged before it.
            if kind == 4 && !ops.iter().any(acked) {
                continue;
            }
            if kind != 3 {
                assert_invalid(
                    &set::check(&ops, &set::Options::default()),
                    &format!("set {context}"),
                );
            }
            assert_invalid(&append::check(&ops, &append::Options::default()), &context);
            count += 1;
        }
    }
    println!("lists: {count} broken histories rejected");
    assert!(count > 400);
}

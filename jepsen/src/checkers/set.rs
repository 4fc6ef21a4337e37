//! Checks that a set contains all acknowledged elements and no others. The order doesn't matter.
//!
//! A linearizable read must contain every element that was acknowledged, or returned by another
//! read, before its invocation. No read, even a stale one, may contain a duplicate, an element that
//! was never appended, an element whose append failed, or an element whose append was invoked after
//! the read completed.
//!
//! Source: the `set` workload of the Jepsen analyses (etcd, Consul, CockroachDB).

use std::collections::{BTreeMap, HashMap, HashSet};

use super::report::Findings;
use super::verdict::Verdict;
use crate::history::{Action, Answer, Level, Op, Outcome};

/// The guarantees to check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    /// The levels at which reads must contain every acknowledged element.
    pub linearizable: Vec<Level>,
}

impl Default for Options {
    /// Requires default and strong reads to be complete.
    fn default() -> Self {
        Self { linearizable: vec![Level::Default, Level::Strong] }
    }
}

/// Checks [`Action::Append`] and [`Action::List`]. Returns [`Verdict::Unknown`] if there is no
/// linearizable read.
pub fn check(ops: &[Op], options: &Options) -> Verdict {
    let mut findings = Findings::new(ops);
    let mut appends: HashMap<u64, usize> = HashMap::new();
    let mut keys: BTreeMap<&str, Key> = BTreeMap::new();
    for (op_index, op) in ops.iter().enumerate() {
        match (&op.action, &op.outcome) {
            (Action::Append { key, element }, outcome) => {
                if let Some(other) = appends.insert(*element, op_index) {
                    let message = format!("the history is not usable: {element} is appended twice");
                    findings.add(message, &[other, op_index]);
                }
                if let Outcome::Ok(Answer::Written { .. }) = outcome {
                    keys.entry(key).or_default().known.push((op.completed, *element, op_index));
                }
            }
            (Action::List { key, .. }, Outcome::Ok(Answer::Elements { .. })) => {
                keys.entry(key).or_default().lists.push(op_index);
            }
            _ => {}
        }
    }
    let mut checked = 0;
    for (name, mut key) in keys {
        for &op_index in &key.lists {
            check_no_phantoms(ops, name, op_index, &appends, &mut findings);
        }
        key.add_observed_elements(ops);
        for &op_index in &key.lists {
            let Action::List { level, .. } = &ops[op_index].action else { continue };
            if options.linearizable.contains(level) {
                checked += 1;
                key.check_complete(ops, op_index, &mut findings);
            }
        }
    }
    findings.verdict(checked)
}

#[derive(Default)]
struct Key {
    /// The time at which each element became known, the element, and the operation that revealed
    /// it. The list is sorted by time.
    known: Vec<(u64, u64, usize)>,
    lists: Vec<usize>,
}

impl Key {
    /// Marks each element as known from the completion of the first read that contains it.
    fn add_observed_elements(&mut self, ops: &[Op]) {
        let mut by_completion = self.lists.clone();
        by_completion.sort_by_key(|&op_index| ops[op_index].completed);
        let mut observed = HashSet::new();
        for op_index in by_completion {
            for element in elements(&ops[op_index]) {
                if observed.insert(*element) {
                    self.known.push((ops[op_index].completed, *element, op_index));
                }
            }
        }
        self.known.sort_unstable();
    }

    fn check_complete(&self, ops: &[Op], op_index: usize, findings: &mut Findings<'_>) {
        let observed: HashSet<u64> = elements(&ops[op_index]).iter().copied().collect();
        let before = self.known.partition_point(|(time, ..)| *time < ops[op_index].invoked);
        let mut missing =
            self.known[..before].iter().filter(|(_, element, _)| !observed.contains(element));
        if let Some((_, element, evidence_op)) = missing.next() {
            let more = missing.count();
            let message = format!("a read lacks the known element {element} and {more} more");
            findings.add(message, &[*evidence_op, op_index]);
        }
    }
}

fn elements(op: &Op) -> &[u64] {
    match &op.outcome {
        Outcome::Ok(Answer::Elements { elements, .. }) => elements,
        _ => &[],
    }
}

fn check_no_phantoms(
    ops: &[Op],
    name: &str,
    op_index: usize,
    appends: &HashMap<u64, usize>,
    findings: &mut Findings<'_>,
) {
    let mut observed = HashSet::new();
    for element in elements(&ops[op_index]) {
        let Some(&append_op) = appends.get(element) else {
            findings
                .add(format!("a read contains {element}, which was never appended"), &[op_index]);
            continue;
        };
        let problem = match (&ops[append_op].action, &ops[append_op].outcome) {
            (Action::Append { key, .. }, _) if key != name => "was appended to another key",
            (_, Outcome::Failed { .. } | Outcome::Ok(Answer::Refused { .. })) => {
                "failed to be appended"
            }
            _ if ops[append_op].invoked > ops[op_index].completed => "was appended only later",
            _ if !observed.insert(*element) => "occurs twice",
            _ => continue,
        };
        findings.add(format!("a read contains {element}, which {problem}"), &[append_op, op_index]);
    }
}

//! Derives the version order of each list and reports reads that contradict it.

use std::collections::{BTreeMap, HashMap, HashSet};

use super::super::report::Findings;
use crate::history::{Action, Answer, ListStep, Op, Outcome};

/// A transaction, split into its appends and reads.
pub(super) struct Transaction<'a> {
    pub(super) op: usize,
    /// The key and element of each append, in order.
    pub(super) appends: Vec<(&'a str, u64)>,
    /// The key and result of each read, without the transaction's own appends.
    pub(super) reads: Vec<(&'a str, &'a [u64])>,
    pub(super) committed: bool,
    pub(super) aborted: bool,
    pub(super) revision: Option<u64>,
}

/// Converts all list operations into transactions. A read without a result contributes no steps.
pub(super) fn transactions<'a>(ops: &'a [Op], findings: &mut Findings<'_>) -> Vec<Transaction<'a>> {
    let mut txns = Vec::new();
    for (op_index, op) in ops.iter().enumerate() {
        let mut txn = Transaction {
            op: op_index,
            appends: Vec::new(),
            reads: Vec::new(),
            committed: matches!(&op.outcome, Outcome::Ok(answer) if !is_refused(answer)),
            aborted: match &op.outcome {
                Outcome::Ok(answer) => is_refused(answer),
                Outcome::Failed { .. } => true,
                Outcome::Unknown { .. } => false,
            },
            revision: None,
        };
        match (&op.action, &op.outcome) {
            (Action::Append { key, element }, outcome) => {
                txn.appends.push((key, *element));
                if let Outcome::Ok(Answer::Written { revision }) = outcome {
                    txn.revision = *revision;
                }
            }
            (Action::List { key, .. }, Outcome::Ok(Answer::Elements { elements, .. })) => {
                txn.reads.push((key, elements));
            }
            (Action::Lists { steps }, outcome) => {
                let seen = match outcome {
                    Outcome::Ok(Answer::Lists { reads, revision }) => {
                        txn.revision = *revision;
                        reads.as_slice()
                    }
                    _ => &[],
                };
                if let Err(message) = txn.add_steps(steps, seen) {
                    findings.add(message, &[op_index]);
                }
            }
            _ => continue,
        }
        txns.push(txn);
    }
    txns
}

fn is_refused(answer: &Answer) -> bool {
    matches!(answer, Answer::Refused { .. })
}

impl<'a> Transaction<'a> {
    /// Splits the steps into appends and reads. Each read must end with the transaction's own
    /// appends.
    fn add_steps(&mut self, steps: &'a [ListStep], seen: &'a [Vec<u64>]) -> Result<(), String> {
        let mut seen = seen.iter();
        for step in steps {
            match step {
                ListStep::Append { key, element } => self.appends.push((key, *element)),
                ListStep::Read { key } => {
                    let Some(list) = seen.next() else { continue };
                    let own = self.appends.iter().filter(|(to, _)| to == key);
                    let own: Vec<u64> = own.map(|(_, element)| *element).collect();
                    let Some(list) = list.strip_suffix(own.as_slice()) else {
                        return Err(format!(
                            "a transaction does not read its own appends to {key}"
                        ));
                    };
                    self.reads.push((key, list));
                }
            }
        }
        Ok(())
    }
}

/// The append that produced an element.
#[derive(Clone, Copy)]
pub(super) struct Origin<'a> {
    pub(super) key: &'a str,
    /// The index of the appending transaction.
    pub(super) writer: usize,
    /// The next element that the same transaction appended to the same key.
    pub(super) next_element: Option<u64>,
}

/// The longest read of each key, and the origin of each element.
pub(super) struct Versions<'a> {
    pub(super) longest: BTreeMap<&'a str, &'a [u64]>,
    pub(super) origins: HashMap<u64, Origin<'a>>,
}

impl<'a> Versions<'a> {
    /// Derives the version orders. Reports reads that contradict each other or the appends.
    pub(super) fn new(txns: &[Transaction<'a>], findings: &mut Findings<'_>) -> Self {
        let origins = origins(txns, findings);
        let mut longest: BTreeMap<&str, (&[u64], usize)> = BTreeMap::new();
        for txn in txns {
            for (key, list) in &txn.reads {
                let longest_read = longest.entry(key).or_insert((list, txn.op));
                if list.len() > longest_read.0.len() {
                    *longest_read = (list, txn.op);
                }
            }
        }
        for txn in txns {
            for (key, list) in &txn.reads {
                let (longest_read, writer) = longest[key];
                if !longest_read.starts_with(list) {
                    let message = format!("two reads of {key} have incompatible orders");
                    findings.add(message, &[writer, txn.op]);
                }
            }
        }
        let versions = Self {
            longest: longest.iter().map(|(key, longest_read)| (*key, longest_read.0)).collect(),
            origins,
        };
        for (key, (list, writer)) in &longest {
            versions.check_elements(txns, (key, list), *writer, findings);
        }
        for txn in txns {
            versions.check_no_intermediate_read(txns, txn, findings);
        }
        versions
    }

    /// Checks that each element occurs once, was appended to this key, and is in revision order.
    fn check_elements(
        &self,
        txns: &[Transaction<'_>],
        (key, list): (&str, &[u64]),
        op_index: usize,
        findings: &mut Findings<'_>,
    ) {
        let mut seen = HashSet::new();
        let mut last: Option<(u64, usize)> = None;
        for element in list {
            if !seen.insert(*element) {
                findings.add(format!("{element} is in the list of {key} twice"), &[op_index]);
            }
            let Some(origin) = self.origins.get(element).filter(|origin| origin.key == key) else {
                let message =
                    format!("the list of {key} contains {element}, which was never appended to it");
                findings.add(message, &[op_index]);
                continue;
            };
            let writer = &txns[origin.writer];
            if writer.aborted {
                let message = format!("G1a: {element} was read, but its append failed");
                findings.add(message, &[writer.op, op_index]);
            }
            let Some(revision) = writer.revision else { continue };
            if let Some((before, other)) = last
                && (revision < before || (revision == before && other != writer.op))
            {
                let message =
                    format!("the list of {key} has revision {revision} after revision {before}");
                findings.add(message, &[other, writer.op, op_index]);
            }
            last = Some((revision, writer.op));
        }
    }

    /// Checks for G1b: a read must not end between two appends of the same transaction.
    fn check_no_intermediate_read(
        &self,
        txns: &[Transaction<'_>],
        txn: &Transaction<'_>,
        findings: &mut Findings<'_>,
    ) {
        for (key, list) in &txn.reads {
            let Some(origin) = list.last().and_then(|last| self.origins.get(last)) else {
                continue;
            };
            if let Some(next_element) = origin.next_element
                && txns[origin.writer].op != txn.op
            {
                let message = format!(
                    "G1b: a read of {key} ends inside a transaction, before {next_element}"
                );
                findings.add(message, &[txns[origin.writer].op, txn.op]);
            }
        }
    }
}

fn origins<'a>(txns: &[Transaction<'a>], findings: &mut Findings<'_>) -> HashMap<u64, Origin<'a>> {
    let mut origins: HashMap<u64, Origin<'a>> = HashMap::new();
    for (writer, txn) in txns.iter().enumerate() {
        for (position, (key, element)) in txn.appends.iter().enumerate() {
            let mut later = txn.appends[position + 1..].iter().filter(|(other, _)| other == key);
            let next_element = later.next().map(|(_, element)| *element);
            if let Some(other) = origins.insert(*element, Origin { key, writer, next_element }) {
                let message = format!("the history is not usable: {element} is appended twice");
                findings.add(message, &[txns[other.writer].op, txn.op]);
            }
        }
    }
    origins
}

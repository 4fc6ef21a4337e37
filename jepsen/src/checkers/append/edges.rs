//! Builds the dependency graph of the transactions and checks it for cycles.

use std::collections::HashSet;

use super::super::report::Findings;
use super::super::verdict::Verdict;
use super::cycles::{EdgeKind, Graph, find_cycle};
use super::versions::{Transaction, Versions, transactions};
use crate::history::{Action, Level, Op};

/// The guarantees to check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    /// Whether the order must respect real time. This selects strict serializability instead of
    /// serializability.
    pub realtime: bool,
    /// The levels at which single list reads must respect real time. Transactions always must.
    pub linearizable: Vec<Level>,
}

impl Default for Options {
    /// Checks strict serializability for everything except stale reads.
    fn default() -> Self {
        Self { realtime: true, linearizable: vec![Level::Default, Level::Strong] }
    }
}

/// Checks [`Action::Append`], [`Action::List`] and [`Action::Lists`]. Returns [`Verdict::Unknown`]
/// if no list was read.
pub fn check(ops: &[Op], options: &Options) -> Verdict {
    let mut findings = Findings::new(ops);
    let txns = transactions(ops, &mut findings);
    let versions = Versions::new(&txns, &mut findings);
    let mut graph = Graph::new(txns.len());
    add_dependency_edges(&txns, &versions, &mut graph);
    if options.realtime {
        add_real_time_edges(ops, &txns, options, &mut graph);
    }
    let anomalies: [(&str, &[EdgeKind]); 6] = [
        ("G0", &[EdgeKind::Ww]),
        ("G1c", &[EdgeKind::Ww, EdgeKind::Wr]),
        ("G2", &[EdgeKind::Ww, EdgeKind::Wr, EdgeKind::Rw]),
        ("G0-realtime", &[EdgeKind::Ww, EdgeKind::RealTime]),
        ("G1c-realtime", &[EdgeKind::Ww, EdgeKind::Wr, EdgeKind::RealTime]),
        ("G2-realtime", &[EdgeKind::Ww, EdgeKind::Wr, EdgeKind::Rw, EdgeKind::RealTime]),
    ];
    for (name, kinds) in anomalies {
        if let Some(op_indexes) = find_cycle(&graph, kinds) {
            let op_indexes = op_indexes.into_iter().filter(|&position| position < txns.len());
            let op_indexes: Vec<usize> = op_indexes.map(|position| txns[position].op).collect();
            findings
                .add(format!("{name}: these transactions form a dependency cycle"), &op_indexes);
            break;
        }
    }
    findings.verdict(txns.iter().map(|txn| txn.reads.len()).sum())
}

fn add_dependency_edges(txns: &[Transaction<'_>], versions: &Versions<'_>, graph: &mut Graph) {
    let writer = |element: &u64| versions.origins.get(element).map(|origin| origin.writer);
    let mut seen = HashSet::new();
    let mut ends = std::collections::BTreeMap::new();
    for (key, list) in &versions.longest {
        seen.extend(list.iter().copied());
        // Acknowledged elements that no read observed come after all observed ones.
        let end = graph.add_node();
        ends.insert(*key, end);
        for pair in list.windows(2) {
            if let (Some(from), Some(to)) = (writer(&pair[0]), writer(&pair[1])) {
                graph.add_edge(from, to, EdgeKind::Ww);
            }
        }
        if let Some(last) = list.last().and_then(writer) {
            graph.add_edge(last, end, EdgeKind::Ww);
        }
    }
    for (position, txn) in txns.iter().enumerate() {
        for (key, element) in &txn.appends {
            if txn.committed
                && !seen.contains(element)
                && let Some(&end) = ends.get(key)
            {
                graph.add_edge(end, position, EdgeKind::Ww);
            }
        }
        for (key, list) in &txn.reads {
            if let Some(from) = list.last().and_then(writer) {
                graph.add_edge(from, position, EdgeKind::Wr);
            }
            match versions.longest[key].get(list.len()) {
                Some(next) => {
                    if let Some(to) = writer(next) {
                        graph.add_edge(position, to, EdgeKind::Rw);
                    }
                }
                // The next version may be the transaction's own unobserved append.
                None if txn
                    .appends
                    .iter()
                    .any(|(to, element)| to == key && !seen.contains(element)) => {}
                None => graph.add_edge(position, ends[key], EdgeKind::Rw),
            }
        }
    }
}

/// Adds the real-time order with a linear number of edges. Each completion gets a helper node, and
/// the chain of helper nodes leads to every operation that was invoked later.
fn add_real_time_edges(ops: &[Op], txns: &[Transaction<'_>], options: &Options, graph: &mut Graph) {
    let mut completions: Vec<(u64, usize)> = Vec::new();
    let mut invocations: Vec<(u64, usize)> = Vec::new();
    for (position, txn) in txns.iter().enumerate() {
        if txn.committed {
            completions.push((ops[txn.op].completed, position));
        }
        let may_be_stale = match &ops[txn.op].action {
            Action::List { level, .. } => !options.linearizable.contains(level),
            _ => false,
        };
        if !may_be_stale && !txn.aborted {
            invocations.push((ops[txn.op].invoked, position));
        }
    }
    completions.sort_unstable();
    invocations.sort_unstable();
    let mut past = completions.into_iter().peekable();
    let mut last: Option<usize> = None;
    for (invoked, position) in invocations {
        while let Some((_, done)) = past.next_if(|(completed, _)| *completed < invoked) {
            let node = graph.add_node();
            graph.add_edge(done, node, EdgeKind::RealTime);
            if let Some(last) = last {
                graph.add_edge(last, node, EdgeKind::RealTime);
            }
            last = Some(node);
        }
        if let Some(last) = last {
            graph.add_edge(last, position, EdgeKind::RealTime);
        }
    }
}

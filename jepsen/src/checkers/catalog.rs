//! Checks catalog lookups against registrations.
//!
//! A linearizable lookup must return the state of the service at some moment between its invocation
//! and completion, as far as real time bounds when each registration took effect. A stale lookup
//! may only return instances that were registered. Once there have been no changes or faults for
//! the convergence bound, all nodes must return the same result.
//!
//! Sources: Herlihy & Wing (1990); Gibbons & Korach (1997) for registers with distinguishable
//! writes; the convergence phase of openraft's and TigerBeetle's tests.

use std::collections::{BTreeMap, BTreeSet};

use super::presence::{Service, instances, services};
use super::report::Findings;
use super::verdict::Verdict;
use crate::history::{Action, Instance, Level, Op};

/// The guarantees to check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    /// The levels at which lookups must be linearizable.
    pub linearizable: Vec<Level>,
    /// How soon after the last change and the last fault all nodes must agree, in nanoseconds.
    pub bound: u64,
    /// The time at which the last fault ended, in nanoseconds.
    pub faults_ended: u64,
    /// The number of nodes that must be read after convergence. With fewer, the verdict is unknown.
    pub nodes: usize,
}

impl Default for Options {
    /// Checks default and strong lookups with a bound of five seconds. It assumes no faults and
    /// requires no final reads.
    fn default() -> Self {
        Self {
            linearizable: vec![Level::Default, Level::Strong],
            bound: 5_000_000_000,
            faults_ended: 0,
            nodes: 0,
        }
    }
}

/// Checks [`Action::Lookup`], ignoring the health of instances. Returns [`Verdict::Unknown`] if
/// there is no lookup.
pub fn check(ops: &[Op], options: &Options) -> Verdict {
    let mut findings = Findings::new(ops);
    let services = services(ops);
    let empty = Service::default();
    let mut checked = 0;
    let mut nodes = BTreeSet::new();
    let mut last: BTreeMap<&str, (usize, Vec<&Instance>)> = BTreeMap::new();
    for (op_index, op) in ops.iter().enumerate() {
        let (Action::Lookup { service: name, level }, Some(observed)) = (&op.action, instances(op))
        else {
            continue;
        };
        checked += 1;
        let service = services.get(name.as_str()).unwrap_or(&empty);
        let is_linearizable = options.linearizable.contains(level);
        check_lookup(op, op_index, (service, is_linearizable), observed, &mut findings);
        let converged_at =
            service.last_change.max(options.faults_ended).saturating_add(options.bound);
        if op.invoked > converged_at {
            nodes.insert(op.node);
            let mut sorted: Vec<&Instance> = observed.iter().collect();
            sorted.sort_unstable();
            let first = last.entry(name).or_insert_with(|| (op_index, sorted.clone()));
            if first.1 != sorted {
                let message = format!("nodes disagree about {name} after the convergence bound");
                findings.add(message, &[first.0, op_index]);
            }
        }
    }
    match findings.verdict(checked) {
        Verdict::Valid if nodes.len() < options.nodes => {
            let reason =
                format!("the final reads cover {} nodes, expected {}", nodes.len(), options.nodes);
            Verdict::Unknown { reason }
        }
        verdict => verdict,
    }
}

fn check_lookup(
    op: &Op,
    op_index: usize,
    (service, is_linearizable): (&Service<'_>, bool),
    observed: &[Instance],
    findings: &mut Findings<'_>,
) {
    let mut ports = BTreeSet::new();
    for instance in observed {
        if service.registration(instance.port).is_none() {
            let message = format!("port {} was returned but never registered", instance.port);
            return findings.add(message, &[op_index]);
        }
        if !ports.insert(instance.port) {
            return findings.add(format!("port {} was returned twice", instance.port), &[op_index]);
        }
    }
    let from = if is_linearizable { op.invoked } else { 0 };
    if service.matching_intervals(observed, (from, op.completed), true).is_empty() {
        let mut op_indexes = service.writes_before(op.completed);
        op_indexes.push(op_index);
        let when =
            if is_linearizable { "during the lookup" } else { "before the lookup completed" };
        findings.add(format!("the service never had the returned state {when}"), &op_indexes);
    }
}

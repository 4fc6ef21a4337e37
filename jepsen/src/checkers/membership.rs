//! Checks the Raft configurations that the servers report.
//!
//! The rules are:
//!
//! - Each index has exactly one configuration, and that has at least one voter.
//! - A linearizable read never returns an older configuration than a read that completed earlier.
//! - Voters are added or removed only at an operator's request.
//! - Between adjacent indexes, at most one voter joins and one leaves.
//! - A removed server is not listed as a voter unless it was added again.
//!
//! Sources: Ongaro's thesis, chapter 4 (2014), and the bug in single-server changes (2015).

use std::collections::{BTreeMap, BTreeSet};

use super::report::Findings;
use super::verdict::Verdict;
use crate::history::{Action, Answer, Level, Op, Outcome};

/// A membership change that an operator requested.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// The name of the server.
    pub name: String,
    /// True if the server was added as a voter, and false if it was removed.
    pub added: bool,
    /// The time of the request, in nanoseconds.
    pub invoked: u64,
    /// The time of the acknowledgement, or `None` if the outcome is unknown.
    pub completed: Option<u64>,
}

/// The guarantees to check, and the requested changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    /// The levels at which reads must be linearizable.
    pub linearizable: Vec<Level>,
    /// The initial voters.
    pub initial: Vec<String>,
    /// The requested changes. If there are none, the membership must not change.
    pub changes: Vec<Change>,
}

impl Default for Options {
    /// Requires strong reads to be linearizable. There are no servers and no changes.
    fn default() -> Self {
        Self { linearizable: vec![Level::Strong], initial: Vec::new(), changes: Vec::new() }
    }
}

struct Configuration<'a> {
    op_index: usize,
    index: Option<u64>,
    voters: BTreeSet<&'a str>,
    is_linearizable: bool,
}

/// Checks [`Action::Members`]. Returns [`Verdict::Unknown`] if there is no response.
pub fn check(ops: &[Op], options: &Options) -> Verdict {
    let mut findings = Findings::new(ops);
    let configs = collect(ops, options);
    for config in &configs {
        if config.voters.is_empty() {
            findings.add("a configuration has no voter".to_owned(), &[config.op_index]);
        }
        for name in &config.voters {
            if let Some(reason) =
                why_not_a_voter(&ops[config.op_index], name, config.is_linearizable, options)
            {
                findings.add(format!("{name} is listed as a voter: {reason}"), &[config.op_index]);
            }
        }
    }
    check_unique_per_index(&configs, &mut findings);
    check_monotonic(ops, &configs, &mut findings);
    check_transitions(ops, &configs, options, &mut findings);
    findings.verdict(configs.len())
}

fn collect<'a>(ops: &'a [Op], options: &Options) -> Vec<Configuration<'a>> {
    let mut configs = Vec::new();
    for (op_index, op) in ops.iter().enumerate() {
        let Action::Members { level } = &op.action else { continue };
        let Outcome::Ok(Answer::Membership { index, voters, .. }) = &op.outcome else { continue };
        configs.push(Configuration {
            op_index,
            index: *index,
            voters: voters.iter().map(String::as_str).collect(),
            is_linearizable: options.linearizable.contains(level),
        });
    }
    configs
}

/// Returns the reason why a server can't be a voter at the time of `op`, if there is one.
fn why_not_a_voter(
    op: &Op,
    name: &str,
    is_linearizable: bool,
    options: &Options,
) -> Option<&'static str> {
    let changes = || options.changes.iter().filter(|change| change.name == name);
    let initial = options.initial.iter().any(|other| other == name);
    let added = changes().any(|change| change.added && change.invoked < op.completed);
    if !initial && !added {
        return Some("it was never added");
    }
    let removals = changes().filter(|change| !change.added);
    let mut removed =
        removals.filter_map(|change| change.completed.filter(|time| *time < op.invoked));
    let added_again = |removed: u64| {
        changes().any(|change| {
            let late = change.completed.is_none_or(|completed| completed > removed);
            change.added && change.invoked < op.completed && late
        })
    };
    (is_linearizable && removed.any(|removed| !added_again(removed)))
        .then_some("it was removed before")
}

fn check_unique_per_index(configs: &[Configuration<'_>], findings: &mut Findings<'_>) {
    let mut first: BTreeMap<u64, &Configuration<'_>> = BTreeMap::new();
    for config in configs {
        let Some(index) = config.index else { continue };
        let other = first.entry(index).or_insert(config);
        if other.voters != config.voters {
            let message = format!("two configurations have the index {index}");
            findings.add(message, &[other.op_index, config.op_index]);
        }
    }
}

fn check_monotonic(ops: &[Op], configs: &[Configuration<'_>], findings: &mut Findings<'_>) {
    let indexed = || configs.iter().filter_map(|config| config.index.map(|index| (config, index)));
    let mut known: Vec<(u64, u64, usize)> = indexed()
        .map(|(config, index)| (ops[config.op_index].completed, index, config.op_index))
        .collect();
    known.sort_unstable();
    let mut highest = (0, 0);
    for (_, index, op_index) in &mut known {
        highest = highest.max((*index, *op_index));
        (*index, *op_index) = highest;
    }
    for (config, index) in indexed().filter(|(config, _)| config.is_linearizable) {
        let before = known.partition_point(|(time, ..)| *time < ops[config.op_index].invoked);
        if before > 0 && known[before - 1].1 > index {
            let (_, high, earlier_op) = known[before - 1];
            let message = format!("a configuration of index {index} was read after {high}");
            findings.add(message, &[earlier_op, config.op_index]);
        }
    }
}

/// Checks that consecutive configurations differ only by requested changes.
fn check_transitions(
    ops: &[Op],
    configs: &[Configuration<'_>],
    options: &Options,
    findings: &mut Findings<'_>,
) {
    let mut chain: BTreeMap<u64, &Configuration<'_>> = BTreeMap::new();
    for config in configs {
        let Some(index) = config.index else { continue };
        let first = chain.entry(index).or_insert(config);
        if ops[config.op_index].completed < ops[first.op_index].completed {
            *first = config;
        }
    }
    let mut before: Option<&Configuration<'_>> = None;
    for config in chain.into_values() {
        let Some(last) = before.replace(config) else { continue };
        for (added, from, to) in [(false, last, config), (true, config, last)] {
            let was_requested = |name: &&&str| {
                options.changes.iter().any(|change| {
                    change.name == **name
                        && change.added == added
                        && change.invoked < ops[config.op_index].completed
                })
            };
            for name in from.voters.difference(&to.voters).filter(|name| !was_requested(name)) {
                let message = format!("voter {name} changed without a request");
                findings.add(message, &[last.op_index, config.op_index]);
            }
        }
        let joined = config.voters.difference(&last.voters).count();
        let left = last.voters.difference(&config.voters).count();
        let adjacent = config.index.is_some_and(|index| last.index == Some(index - 1));
        if adjacent && joined.max(left) > 1 {
            let message = format!("{joined} voters joined and {left} left in one step");
            findings.add(message, &[last.op_index, config.op_index]);
        }
    }
}

//! Checks DNS answers against registrations.
//!
//! An answer must contain the service's passing instances at one moment. That moment lies between
//! the staleness bound before the query and the answer. If some instance was passing for that whole
//! time, the answer must not be empty or report an unknown name.
//!
//! Sources: Consul's `max_stale` for DNS; RFC 8767 on serving stale data; atomic registers with
//! bounded staleness (Golab, Li & Shah, 2011).

use std::collections::BTreeSet;

use super::presence::{Service, instances, services};
use super::report::Findings;
use super::verdict::Verdict;
use crate::history::{Action, Op};

/// The guarantees to check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    /// The maximum staleness of an answer, in nanoseconds.
    pub bound: u64,
    /// Whether an answer must contain all instances. UDP answers may be truncated.
    pub complete: bool,
}

impl Default for Options {
    /// Requires complete answers that are at most five seconds old.
    fn default() -> Self {
        Self { bound: 5_000_000_000, complete: true }
    }
}

/// Checks [`Action::Resolve`]. An unknown name counts as an answer without instances. Returns
/// [`Verdict::Unknown`] if there is no answer.
pub fn check(ops: &[Op], options: &Options) -> Verdict {
    let mut findings = Findings::new(ops);
    let services = services(ops);
    let empty = Service::default();
    let mut checked = 0;
    for (op_index, op) in ops.iter().enumerate() {
        let (Action::Resolve { service: name }, Some(observed)) = (&op.action, instances(op))
        else {
            continue;
        };
        checked += 1;
        let service = services.get(name.as_str()).unwrap_or(&empty);
        let window = (op.invoked.saturating_sub(options.bound), op.completed);
        let ports: BTreeSet<u16> = observed.iter().map(|instance| instance.port).collect();
        let message = if let Some(port) = ports.iter().find(|p| service.registration(**p).is_none())
        {
            format!("port {port} was resolved but never registered")
        } else if ports.len() < observed.len() {
            "a port is resolved twice".to_owned()
        } else if observed.is_empty() && service.always_had_instances(window) {
            format!("{name} resolves to nothing, but always had passing instances")
        } else if service.matching_intervals(observed, window, options.complete).is_empty() {
            format!("{name} resolves to a state that the catalog did not have within the bound")
        } else {
            continue;
        };
        let mut op_indexes = service.writes_before(op.completed);
        op_indexes.push(op_index);
        findings.add(message, &op_indexes);
    }
    findings.verdict(checked)
}

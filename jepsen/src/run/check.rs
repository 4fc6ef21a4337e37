//! Selects and configures the checkers for each workload.

use std::path::PathBuf;

use anyhow::Context as _;
use serde::Serialize;

use crate::checkers::{
    Verdict, append, catalog, certificate, dns, events, hygiene, lock, membership, session, set,
    watch, wgl,
};
use crate::history::{Action, Level, Op, Outcome};
use crate::nemesis;
use crate::targets::{Kind, node_name};
use crate::workloads::Workload;

const NANOS_PER_MILLI: u64 = 1_000_000;
/// How late a session's expiry may be observed.
const SESSION_MARGIN: u64 = 2_000 * NANOS_PER_MILLI;
/// The additional margin for systems in which a new leader restarts all TTLs.
const TTL_RESTART_MARGIN: u64 = 30_000 * NANOS_PER_MILLI;
/// How soon after the last change and the last fault all nodes must return the same catalog.
pub(super) const CONVERGENCE_BOUND: u64 = 3_000 * NANOS_PER_MILLI;
/// Time bounds don't apply for this long after a fault is healed. It covers a restart and an
/// election.
const RECOVERY: u64 = 5_000 * NANOS_PER_MILLI;
/// Errors that the consensus library logs and that every run provokes. They come from membership
/// changes that are rejected because another is in progress or the leader changed, and from calls
/// to a server that is shutting down.
const ERRORS_ALLOWED: &[&str] =
    &["first step error:", "second step error:", "raft stopped", "failed to receive from RaftCore"];
/// If no operation is acknowledged for this long, the cluster counts as leaderless.
const LEADERLESS_GAP: u64 = 500 * NANOS_PER_MILLI;

/// The guarantees of the system under test.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Guarantees {
    /// The system.
    pub system: Kind,
    /// The levels at which reads must be linearizable.
    pub linearizable: Vec<Level>,
    /// The faults of the run, on the history's clock. Time bounds don't apply during them.
    pub faults: Vec<FaultWindow>,
}

/// The part of a fault's record that the checkers need.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FaultWindow {
    /// When the fault started, in nanoseconds.
    pub started: u64,
    /// When the fault was healed.
    pub healed: u64,
    /// The node that the fault removed from the cluster and added again.
    pub removed: Option<usize>,
}

impl Guarantees {
    /// Returns the documented guarantees of `system`. In addition, reads at the run's `level` must
    /// be linearizable.
    pub fn new(system: Kind, level: Level) -> Self {
        let mut linearizable = match system {
            Kind::Ours | Kind::OursEtcd | Kind::Etcd => vec![Level::Default, Level::Strong],
            Kind::Consul => vec![Level::Strong],
        };
        if !linearizable.contains(&level) {
            linearizable.push(level);
        }
        Self { system, linearizable, faults: Vec::new() }
    }
}

/// The result of one checker.
#[derive(Clone, Debug, Serialize)]
pub struct CheckResult {
    /// The checker's name.
    pub checker: &'static str,
    /// The checker's verdict.
    #[serde(flatten)]
    pub verdict: Verdict,
}

/// Checks a history with every checker that applies to its workload.
pub fn check_history(ops: &[Op], workload: Workload, guarantees: &Guarantees) -> Vec<CheckResult> {
    let result = |checker, verdict| CheckResult { checker, verdict };
    match workload {
        Workload::Register => {
            vec![
                result("certificate", check_certificate(ops, guarantees)),
                result("wgl", check_wgl(ops, guarantees)),
            ]
        }
        Workload::Kv => vec![result("certificate", check_certificate(ops, guarantees))],
        Workload::Events => vec![
            result("events", events::check(ops)),
            result("certificate", check_certificate(ops, guarantees)),
        ],
        Workload::Set => vec![result("set", check_set(ops, guarantees))],
        Workload::Append => vec![result("append", check_appends(ops, guarantees))],
        Workload::Lock | Workload::LockUnfenced => vec![
            result("lock", lock::check(ops, &lock::Options::default())),
            result("session", check_sessions(ops, guarantees)),
        ],
        Workload::Session => vec![result("session", check_sessions(ops, guarantees))],
        Workload::Watch => {
            vec![
                result("watch", check_watches(ops, guarantees)),
                result("certificate", check_certificate(ops, guarantees)),
            ]
        }
        Workload::Catalog => vec![result("catalog", check_catalog(ops, guarantees))],
        Workload::Dns => vec![
            result("dns", dns::check(ops, &dns::Options::default())),
            result("catalog", check_catalog(ops, guarantees)),
        ],
        Workload::Membership => {
            vec![
                result("membership", check_membership(ops, guarantees)),
                result("certificate", check_certificate(ops, guarantees)),
            ]
        }
    }
}

/// Checks the logs of Portolan nodes. There are no rules for the logs of other systems.
///
/// # Errors
///
/// Fails if a log can't be read.
pub(super) fn check_logs(
    logs: &[PathBuf],
    faults: &[nemesis::Kind],
) -> anyhow::Result<Vec<CheckResult>> {
    let mut allowed: Vec<String> = ERRORS_ALLOWED.iter().map(|part| (*part).to_owned()).collect();
    // A node with a failing disk or no file descriptors should log errors, but must not panic.
    if faults.iter().any(|kind| matches!(kind, nemesis::Kind::Disk | nemesis::Kind::Pressure)) {
        allowed.push("ERROR".to_owned());
    }
    let options = hygiene::LogOptions { allowed, ..hygiene::LogOptions::default() };
    let log = |file: &PathBuf| {
        let bytes = std::fs::read(file).with_context(|| file.display().to_string())?;
        let name = file.display().to_string();
        let verdict = hygiene::check_log(&name, &String::from_utf8_lossy(&bytes), &options);
        Ok(CheckResult { checker: "hygiene", verdict })
    };
    logs.iter().map(log).collect()
}

fn check_certificate(ops: &[Op], guarantees: &Guarantees) -> Verdict {
    let options = certificate::Options {
        linearizable: guarantees.linearizable.clone(),
        store_is_global: matches!(guarantees.system, Kind::Etcd | Kind::OursEtcd),
        monotone: false,
    };
    certificate::check(ops, &options)
}

fn check_wgl(ops: &[Op], guarantees: &Guarantees) -> Verdict {
    let linearizable = guarantees.linearizable.clone();
    wgl::check(ops, &wgl::Options { linearizable, ..wgl::Options::default() })
}

fn check_set(ops: &[Op], guarantees: &Guarantees) -> Verdict {
    set::check(ops, &set::Options { linearizable: guarantees.linearizable.clone() })
}

fn check_appends(ops: &[Op], guarantees: &Guarantees) -> Verdict {
    let linearizable = guarantees.linearizable.clone();
    append::check(ops, &append::Options { realtime: true, linearizable })
}

fn check_watches(ops: &[Op], guarantees: &Guarantees) -> Verdict {
    let faults = guarantees.faults.iter();
    let faults =
        faults.map(|fault| (fault.started, fault.healed.saturating_add(RECOVERY))).collect();
    watch::check(ops, &watch::Options { faults, ..watch::Options::default() })
}

fn check_sessions(ops: &[Op], guarantees: &Guarantees) -> Verdict {
    session::check(ops, &session::Options { bound: session_bound(ops, guarantees.system) })
}

/// Returns how long a session may outlive its TTL. The bound is the sum of:
///
/// - another TTL, because Consul and Portolan double it;
/// - two seconds until the expiry is observed;
/// - the time without a leader, because cluster time doesn't advance then;
/// - a margin for Consul and etcd, which restart all TTLs with each new leader.
fn session_bound(ops: &[Op], system: Kind) -> u64 {
    let longest = ops.iter().map(|op| match op.action {
        Action::CreateSession { ttl } => ttl * NANOS_PER_MILLI,
        _ => 0,
    });
    let restart_margin = if system.is_ours() { 0 } else { TTL_RESTART_MARGIN };
    longest.max().unwrap_or_default() + SESSION_MARGIN + leaderless_time(ops) + restart_margin
}

/// Sums up all gaps of more than half a second in which no operation that needs a leader was
/// acknowledged.
fn leaderless_time(ops: &[Op]) -> u64 {
    let acknowledged = ops.iter().filter(|op| matches!(op.outcome, Outcome::Ok(_)));
    let acknowledged = acknowledged
        .filter(|op| !matches!(op.action, Action::Use { .. } | Action::UseUnfenced { .. }));
    let mut times: Vec<u64> = acknowledged.map(|op| op.completed).collect();
    times.sort_unstable();
    let gaps = times.windows(2).map(|pair| pair[1] - pair[0]);
    gaps.filter(|gap| *gap > LEADERLESS_GAP).sum()
}

fn check_catalog(ops: &[Op], guarantees: &Guarantees) -> Verdict {
    let options = catalog::Options {
        linearizable: guarantees.linearizable.clone(),
        bound: CONVERGENCE_BOUND,
        faults_ended: guarantees.faults.iter().map(|fault| fault.healed).max().unwrap_or_default(),
        nodes: nodes(ops),
    };
    catalog::check(ops, &options)
}

fn check_membership(ops: &[Op], guarantees: &Guarantees) -> Verdict {
    let changes = guarantees.faults.iter().filter_map(|fault| Some((fault, fault.removed?)));
    let changes = changes.flat_map(|(fault, node)| {
        let change = |added, completed| membership::Change {
            name: node_name(node),
            added,
            invoked: fault.started,
            completed,
        };
        // The leader adds the server again as soon as it sees that the server is alive.
        [change(false, Some(fault.healed)), change(true, None)]
    });
    let options = membership::Options {
        initial: (0..nodes(ops)).map(node_name).collect(),
        changes: changes.collect(),
        ..membership::Options::default()
    };
    membership::check(ops, &options)
}

/// Returns the number of nodes in a history. Every node appears in it because of the final reads.
fn nodes(ops: &[Op]) -> usize {
    let highest = ops.iter().map(|op| op.node).max();
    highest.map_or(0, |node| usize::try_from(node).unwrap_or(usize::MAX).saturating_add(1))
}

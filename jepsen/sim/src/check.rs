//! Checks the cluster's state after the faults are healed, and the clients' history.

use std::time::Duration;

use portolan_jepsen::checkers::{Verdict, append, certificate, lock, session, watch, wgl};
use portolan_jepsen::history::{Action, Condition, Level, Op, Outcome, Write};
use tokio::time::Instant;

use crate::clients;
use crate::plan::{Plan, Workload};
use crate::shared::SharedState;

/// The time between two polls.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The time bounds of sessions and watches are the duration of the faults plus this many
/// nanoseconds.
const TIME_BOUND_MARGIN: u64 = 60_000_000_000;

/// Whether an operation succeeded.
pub(crate) fn is_ok(op: &Op) -> bool {
    matches!(op.outcome, Outcome::Ok(_))
}

/// Waits until every running server accepts a write. The error names a server that doesn't.
pub(crate) async fn wait_until_available(
    shared: &SharedState,
    timeout: Duration,
) -> Result<(), String> {
    let deadline = base::time::now() + timeout;
    for (number, handle) in shared.running_servers() {
        loop {
            let key = format!("serves/{number}");
            let condition = Condition::Always;
            let write = Write { key, value: Some(shared.next_value()), condition };
            let mut client = shared.next_client_id();
            let invocation = clients::invoke(
                shared,
                (number, handle.clone()),
                &mut client,
                Action::Write(write),
            );
            let outcome = invocation.await;
            if matches!(outcome, Outcome::Ok(_)) {
                break;
            }
            if base::time::now() > deadline {
                let status = handle.0.status();
                return Err(format!("server {number} is not available: {outcome:?}, {status:?}"));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
    Ok(())
}

/// Waits until all servers have the same state. The error shows how they differ.
pub(crate) async fn wait_until_converged(
    shared: &SharedState,
    timeout: Duration,
) -> Result<(), String> {
    let deadline: Instant = base::time::now() + timeout;
    loop {
        let mut seen = Vec::new();
        for (number, (replica, _)) in shared.running_servers() {
            let status = replica.status();
            seen.push((number, status.committed, replica.digest().await));
        }
        let same = seen.windows(2).all(|pair| pair[0].2 == pair[1].2);
        if same && seen.iter().all(|(_, committed, digest)| digest.applied == *committed) {
            return Ok(());
        }
        if base::time::now() > deadline {
            return Err(format!("the servers did not converge: {seen:?}"));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Reads all keys and lists on every server and records the reads in the history.
pub(crate) async fn final_reads(shared: &SharedState) {
    let mut client = shared.next_client_id();
    for (number, handle) in shared.running_servers() {
        let level = Level::Default;
        for action in [
            Action::Scan { prefix: "key/".to_owned(), level },
            Action::List { key: "list/0".to_owned(), level },
            Action::List { key: "list/1".to_owned(), level },
        ] {
            clients::invoke(shared, (number, handle.clone()), &mut client, action).await;
        }
    }
}

/// Runs the checkers on the history and returns the violations.
///
/// The time bounds of sessions and watches are relaxed, because nothing expires or wakes up without
/// a leader. The safety properties are checked in full.
pub(crate) fn history(history: &[Op], plan: &Plan) -> Vec<String> {
    let mut violations = Vec::new();
    if plan.workloads.contains(&Workload::Keys) {
        let options = certificate::Options::default();
        let verdict = certificate::check(&filter_ops(history, is_key_op), &options);
        if let Verdict::Unknown { reason } = &verdict {
            violations.push(format!("certificate: the verdict is unknown: {reason}"));
        }
        violations.extend(findings_of("certificate", verdict));
        violations.extend(findings_of(
            "wgl",
            wgl::check(&filter_ops(history, is_key_op), &wgl::Options::default()),
        ));
    }
    if plan.workloads.contains(&Workload::Lists) {
        let verdict = append::check(&filter_ops(history, is_list_op), &append::Options::default());
        violations.extend(findings_of("append", verdict));
    }
    if plan.workloads.contains(&Workload::Locks) {
        let locks = filter_ops(history, is_lock_op);
        violations
            .extend(findings_of("lock", lock::check(&locks, &lock::Options { unfenced: false })));
        let bound = time_bound(plan);
        violations
            .extend(findings_of("session", session::check(&locks, &session::Options { bound })));
    }
    if plan.workloads.contains(&Workload::Watches) {
        let faults = vec![(0, time_bound(plan))];
        let options = watch::Options { faults, ..watch::Options::default() };
        let watched = filter_ops(history, |action| is_key_op(action) || is_watch(action));
        violations.extend(findings_of("watch", watch::check(&watched, &options)));
    }
    violations
}

/// Returns a checker's findings. An unknown verdict is not a finding, because a seed may produce
/// few operations for that checker.
pub(crate) fn findings_of(checker: &str, verdict: Verdict) -> Vec<String> {
    match verdict {
        Verdict::Valid | Verdict::Unknown { .. } => Vec::new(),
        Verdict::Invalid { findings } => {
            let ops = |finding: &portolan_jepsen::checkers::Finding| {
                serde_json::to_string(&finding.ops).unwrap_or_default()
            };
            findings
                .iter()
                .map(|finding| format!("{checker}: {}: {}", finding.message, ops(finding)))
                .collect()
        }
    }
}

pub(crate) fn filter_ops(history: &[Op], predicate: impl Fn(&Action) -> bool) -> Vec<Op> {
    history.iter().filter(|op| predicate(&op.action)).cloned().collect()
}

pub(crate) fn is_key_op(action: &Action) -> bool {
    match action {
        Action::Write(write) => write.key.starts_with("key/"),
        Action::Read { key, .. } => key.starts_with("key/"),
        Action::Scan { .. } => true,
        _ => false,
    }
}

fn is_watch(action: &Action) -> bool {
    matches!(action, Action::Watch { .. })
}

fn is_list_op(action: &Action) -> bool {
    matches!(action, Action::Append { .. } | Action::List { .. })
}

fn is_lock_op(action: &Action) -> bool {
    matches!(
        action,
        Action::CreateSession { .. }
            | Action::Renew { .. }
            | Action::DestroySession { .. }
            | Action::SessionInfo { .. }
            | Action::Acquire { .. }
            | Action::Release { .. }
            | Action::Use { .. }
    )
}

/// How late a session may end, or a watch return, in nanoseconds.
pub(crate) fn time_bound(plan: &Plan) -> u64 {
    TIME_BOUND_MARGIN.saturating_add(nanos(plan.fault_duration))
}

fn nanos(span: Duration) -> u64 {
    u64::try_from(span.as_nanos()).expect("a run is short")
}

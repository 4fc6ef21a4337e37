//! Checks what the clients of etcd's API have seen.

use std::collections::BTreeMap;

use portolan_jepsen::checkers::{certificate, events, session};
use portolan_jepsen::history::{Action, Answer, Level, Op, Outcome};

use super::invoke;
use crate::check::{filter_ops, findings_of, is_key_op, time_bound};
use crate::plan::Plan;
use crate::shared::SharedState;

/// Reads all keys on every server, and then watches the last revision, which must end in a report of progress.
pub(crate) async fn final_reads(shared: &SharedState) -> Result<(), String> {
    for (server, _) in shared.running_servers() {
        let prefix = "key/".to_owned();
        let scan = Action::Scan { prefix: prefix.clone(), level: Level::Default };
        let Some(Answer::Values { store: Some(revision), .. }) = invoke(shared, server, scan).await
        else {
            return Err(format!("server {server} does not answer etcd's clients"));
        };
        let answer = invoke(shared, server, Action::Events { prefix, after: revision - 1 }).await;
        if answer.as_ref().and_then(Answer::resume_after) < Some(revision) {
            return Err(format!(
                "a watch on server {server} does not reach revision {revision}: {answer:?}"
            ));
        }
    }
    Ok(())
}

/// Runs the checkers of transactions, watches and leases.
pub(crate) fn violations(history: &[Op], plan: &Plan) -> Vec<String> {
    let keys = filter_ops(history, |action| {
        is_key_op(action)
            || matches!(
                action,
                Action::Transaction { .. } | Action::Events { .. } | Action::Compact { .. }
            )
    });
    let options = certificate::Options { store_is_global: true, ..certificate::Options::default() };
    [
        findings_of("certificate", certificate::check(&keys, &options)),
        findings_of("events", events::check(&keys)),
        findings_of(
            "session",
            session::check(history, &session::Options { bound: time_bound(plan) }),
        ),
    ]
    .concat()
}

/// Counts the answers without which the checkers would have nothing to check.
pub(crate) fn exercised(history: &[Op]) -> BTreeMap<String, u64> {
    let mut counts = BTreeMap::new();
    for op in history {
        let Outcome::Ok(answer) = &op.outcome else { continue };
        let name = match (&op.action, answer) {
            (Action::Transaction { .. }, Answer::Written { .. }) => "etcd_transactions",
            (Action::Compact { .. }, _) => "etcd_compactions",
            (_, Answer::Events { messages, .. })
                if messages.iter().any(|message| !message.events.is_empty()) =>
            {
                "etcd_watches"
            }
            (_, Answer::Alive { alive: false }) => "etcd_leases_ended",
            _ => continue,
        };
        *counts.entry(name.to_owned()).or_default() += 1;
    }
    counts
}

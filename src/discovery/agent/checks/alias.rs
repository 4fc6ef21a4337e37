//! An alias check has the status of another service or of a node.
//!
//! If the followed service is local, the registry wakes the alias check when one of the checks of
//! the service or of the node has changed. A service of another node is followed with blocking
//! reads of the catalog. So an alias check is only evaluated after a change. Two alias checks that
//! follow each other wake each other only until their results are stable.

use std::sync::Arc;
use std::time::Duration;

use base::model::{
    Answer, Check, CheckStatus, Consistency, Index, Query, Read, ReadOptions, Unavailable,
};
use base::time;
use client::Client;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::super::bounds;
use super::super::disk::CheckResult;
use super::super::spec::CheckSpec;
use super::super::state::LocalState;
use super::words::critical;

/// How old the catalog data for an alias check may be. Source: the observed requests of Consul.
const CATALOG_AGE: Duration = Duration::from_secs(15);

/// The result of an alias check: the worst status among the checks of the followed node and
/// service.
///
/// `exists` says whether the service or node exists. The output names the first critical check or,
/// if there is none, the last check with a warning. Source: Consul, "Alias checks".
pub(in super::super) fn evaluate<'a>(
    (node, service): (&str, &str),
    checks: impl Iterator<Item = &'a Check>,
    exists: bool,
) -> CheckResult {
    let mut result =
        CheckResult { status: CheckStatus::Passing, output: "No checks found.".to_owned() };
    let mut found = service.is_empty() && exists;
    for check in checks {
        let own = check.service_id == service;
        if !own && !check.service_id.is_empty() {
            continue;
        }
        found |= own;
        let fails = matches!(check.status, CheckStatus::Critical | CheckStatus::Warning);
        if fails && result.status != CheckStatus::Critical {
            let output = format!("Aliased check \"{}\" failing: {}", check.name, check.output);
            result = CheckResult { status: check.status.clone(), output };
        } else if result.status == CheckStatus::Passing {
            "All checks passing.".clone_into(&mut result.output);
        }
    }
    if !found && !exists {
        return critical(format!("Service {service} could not be found on node {node}"));
    }
    result
}

/// Follows a local service. Evaluates the check again whenever the registry reports a change.
pub(super) async fn follow_local(
    state: &LocalState,
    who: (&str, u64),
    mut changes: watch::Receiver<Instant>,
) {
    loop {
        changes.mark_unchanged();
        state.evaluate_alias(who);
        if changes.changed().await.is_err() {
            return;
        }
    }
}

/// Follows a service of another node, or the node itself, in the catalog.
pub(super) async fn follow_remote(
    client: &Client,
    state: &LocalState,
    who: (&str, u64),
    spec: &CheckSpec,
) {
    let mut seen = None;
    let mut wait = bounds::ALIAS_RETRY_FIRST;
    loop {
        match evaluate_remote(client, spec, seen).await {
            Ok((result, read)) => {
                state.report(who, result);
                // A read after index 0 would not block.
                seen = Some(Index(read.index.0.max(1)));
                wait = bounds::ALIAS_RETRY_FIRST;
            }
            Err(unavailable) => {
                if wait > bounds::ALIAS_RETRY_FIRST {
                    let why = format!("Failure checking aliased node or service: {unavailable}");
                    state.report(who, critical(why));
                }
                sleep(wait + time::jitter(wait, 4, time::random())).await;
                wait = (wait * 2).min(bounds::ALIAS_RETRY_MAX);
            }
        }
    }
}

/// Waits until the checks of the node have changed after the index `seen`, and evaluates them.
async fn evaluate_remote(
    client: &Client,
    spec: &CheckSpec,
    seen: Option<Index>,
) -> Result<(CheckResult, Read), Unavailable> {
    let (node, service) = (&spec.how.alias_node, &spec.how.alias_service);
    let consistency = Consistency::StaleWithin(CATALOG_AGE);
    let options = ReadOptions { consistency, after: seen, wait: Some(bounds::ALIAS_WAIT) };
    let read = client.read(Query::NodeChecks(node.clone()), options).await?;
    let once = ReadOptions { consistency, ..ReadOptions::default() };
    let there = client.read(Query::NodeServices(node.clone()), once).await?;
    let exists = match there.answer.as_ref() {
        Answer::NodeServices(here) => here.as_ref().is_some_and(|here| {
            service.is_empty() || here.services.iter().any(|one| one.id == *service)
        }),
        other => unreachable!("the answer does not match the query: {other:?}"),
    };
    let Answer::Checks(checks) = read.answer.as_ref() else {
        unreachable!("the answer does not match the query: {:?}", read.answer)
    };
    // An alias check of its own node must not depend on itself.
    let others = checks.iter().map(Arc::as_ref).filter(|check| {
        check.id != spec.check.id || !check.node.eq_ignore_ascii_case(&spec.check.node)
    });
    Ok((evaluate((node, service), others, exists), read))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(id: &str, service: &str, status: CheckStatus) -> Check {
        Check {
            id: id.to_owned(),
            name: id.to_owned(),
            service_id: service.to_owned(),
            output: format!("{id} says"),
            status,
            ..Check::default()
        }
    }

    #[test]
    fn the_worst_check_of_the_node_and_the_service_decides() {
        use CheckStatus::{Critical, Passing, Warning};
        type Checks = &'static [(&'static str, &'static str, CheckStatus)];
        let table: [(Checks, bool, CheckStatus, &str); 8] = [
            (&[], true, Passing, "No checks found."),
            (&[], false, Critical, "Service web could not be found on node n2"),
            (&[("a", "web", Passing)], true, Passing, "All checks passing."),
            (&[("a", "db", Critical)], true, Passing, "No checks found."),
            (&[("n", "", Warning)], true, Warning, "Aliased check \"n\" failing: n says"),
            (
                &[("a", "web", Critical), ("b", "web", Critical), ("c", "web", Warning)],
                true,
                Critical,
                "Aliased check \"a\" failing: a says",
            ),
            (
                &[("a", "web", Warning), ("b", "web", Passing)],
                true,
                Warning,
                "Aliased check \"a\" failing: a says",
            ),
            (&[("a", "web", Passing)], false, Passing, "All checks passing."),
        ];
        for (checks, exists, status, output) in table {
            let checks: Vec<Check> = checks
                .iter()
                .map(|(id, service, status)| check(id, service, status.clone()))
                .collect();
            let result = evaluate(("n2", "web"), checks.iter(), exists);
            assert_eq!(result, CheckResult { status, output: output.to_owned() }, "{checks:?}");
        }
        let node = [check("n", "", Passing), check("a", "web", Critical)];
        assert_eq!(evaluate(("n2", ""), node.iter(), true).status, Passing, "the node alone");
        assert_eq!(evaluate(("n2", ""), [].iter(), false).status, Critical, "no such node");
    }
}

//! Which copies of a service with `x-primary` pass its check, and whether that is exactly one.

use std::cmp::Reverse;

use crate::diagnosis::Placed;
use crate::problem::Problem;
use crate::records::{Goal, Role, Wanted};
use crate::state::State;

/// The names of the primaries of a service on hosts that are up. The first one gets the connections.
pub fn primaries<'a>(state: &'a State, project: &'a str, service: &str) -> Vec<&'a str> {
    let mut found = Vec::new();
    for replica in reachable(state, project, service) {
        if let Some(Role::Primary { term }) = replica.report.role {
            found.push((Reverse(term), replica.name));
        }
    }
    found.sort_unstable();
    found.into_iter().map(|(_, name)| name).collect()
}

/// A former primary on a host that is up, which passes the check although it is superseded.
fn claimant<'a>(state: &'a State, project: &'a str, service: &str) -> Option<&'a str> {
    let found = reachable(state, project, service).find(|replica| replica.report.claims_primary);
    found.map(|replica| replica.name)
}

fn reachable<'a>(
    state: &'a State,
    project: &'a str,
    service: &str,
) -> impl Iterator<Item = Placed<'a>> {
    state
        .containers(project)
        .filter(move |container| container.is_host_up() && container.instance.service == service)
}

/// The problem of a service that should have one primary, and has none or several.
pub fn primary_problem(state: &State, project: &str, service: &str) -> Option<Problem> {
    let record = state.projects.get(project)?.services.get(service)?;
    if record.primary.is_none() || record.goal != Goal::Running {
        return None;
    }
    // No copy is meant to run while the service waits for a dependency or a restore.
    let mut all = state.assignments.get(project)?.values().flat_map(|own| own.instances.values());
    let should_run = all.any(|copy| copy.service == service && copy.wanted == Wanted::Run);
    let mut passing = primaries(state, project, service);
    if !passing.is_empty() {
        passing.extend(claimant(state, project, service));
    }
    match passing.as_slice() {
        [] if should_run => {
            Some(Problem::NoPrimary { project: project.into(), service: service.into() })
        }
        [] | [_] => None,
        [chosen, other, ..] => Some(Problem::TwoPrimaries {
            project: project.into(),
            service: service.into(),
            chosen: (*chosen).to_owned(),
            other: (*other).to_owned(),
        }),
    }
}

/// The same for all services of the fleet.
pub(crate) fn problems(state: &State) -> impl Iterator<Item = Problem> {
    state.projects.iter().flat_map(move |(name, project)| {
        project.services.keys().filter_map(move |service| primary_problem(state, name, service))
    })
}

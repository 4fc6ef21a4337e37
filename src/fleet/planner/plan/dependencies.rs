//! Whether the dependencies of a service let it start, and whether its dependents let it stop.

use std::collections::BTreeSet;

use model::{Condition, Dependency, Goal, Health, Phase, Service, Standing, Wanted};

use super::view::{Placed, PlanningView};

/// Whether a service may start.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Gate {
    Open,
    /// It waits for this.
    Waiting(String),
    /// It waits for this, which needs a person or luck.
    Blocked(String),
}

pub(super) fn gate(view: &PlanningView<'_>, service: &Service) -> Gate {
    gate_unless(view, service, |_, _, _| false)
}

/// The gate for what the fleet does by itself. One copy of a dependency that works is enough.
pub(super) fn gate_of_upkeep(view: &PlanningView<'_>, service: &Service) -> Gate {
    gate_unless(view, service, |name, dependency, _| {
        let works = |it: &Placed<'_>| {
            it.standing == Standing::Up
                && it.is_at_work()
                && meets(it, dependency.condition) == Ok(true)
        };
        !dependency.is_attached && view.copies(name).iter().any(works)
    })
}

/// The gate for containers that only the transfer of a volume has stopped. They wait for a dependency that
/// is on its way, and not for one that has failed.
pub(super) fn gate_after_transfer(view: &PlanningView<'_>, service: &Service) -> Gate {
    gate_unless(view, service, |_, dependency, gate| {
        !dependency.is_attached && matches!(gate, Gate::Blocked(_))
    })
}

fn gate_unless(
    view: &PlanningView<'_>,
    service: &Service,
    is_excused: impl Fn(&str, &Dependency, &Gate) -> bool,
) -> Gate {
    let gates = service.depends_on.iter().filter_map(|(name, dependency)| {
        let is_awaited = dependency.is_attached || !service.skipped.contains(name);
        let other = view.project.services.get(name).filter(|_| is_awaited)?;
        match of_dependency(view, name, other, dependency.condition) {
            Gate::Blocked(_) if dependency.is_optional => None,
            gate => Some(gate).filter(|gate| !is_excused(name, dependency, gate)),
        }
    });
    gates.max().unwrap_or(Gate::Open)
}

fn of_dependency(
    view: &PlanningView<'_>,
    name: &str,
    service: &Service,
    condition: Condition,
) -> Gate {
    let copies = view.copies(name);
    let waiting = || {
        Gate::Waiting(match condition {
            Condition::Started => format!("{name} to start"),
            Condition::Healthy => format!("{name} to be healthy"),
            Condition::Completed => format!("{name} to finish"),
        })
    };
    if service.goal == Goal::Stopped {
        return Gate::Open;
    }
    let progress = view.state.progress.get(view.name);
    let progress = progress.filter(|progress| progress.revision == view.project.revision);
    if let Some(why) = progress.and_then(|progress| progress.blocked.get(name)) {
        return Gate::Blocked(why.clone());
    }
    let least = service.upkeep.autoscale.map_or(service.replicas, |it| it.min);
    let wanted = if service.is_global { 0 } else { least as usize };
    if copies.len() < wanted || service.is_global && progress.is_none() {
        let is_unplaced =
            progress.is_some_and(|progress| progress.unplaced_services.contains(name));
        return if is_unplaced { Gate::Blocked(format!("{name} has no host")) } else { waiting() };
    }
    let counts = |placed: &&Placed<'_>| !service.is_global || placed.standing == Standing::Up;
    let gates = copies.iter().filter(counts).map(|placed| {
        if service.goal == Goal::Created {
            return if placed.is_done() && !placed.report.id.is_empty() {
                Gate::Open
            } else {
                waiting()
            };
        }
        let is_current = view.is_current(service, placed.instance);
        let is_started = matches!(placed.instance.wanted, Wanted::Run | Wanted::Keep);
        let result = if is_current && is_started && placed.is_done() {
            meets(placed, condition)
        } else {
            Ok(false)
        };
        let has_finished = is_current && placed.exit_code().is_some();
        match result {
            Err(why) => Gate::Blocked(format!("{} {why}", placed.name)),
            _ if placed.standing != Standing::Up && !has_finished => {
                Gate::Blocked(format!("the host of {} is down", placed.name))
            }
            Ok(true) => Gate::Open,
            Ok(false) => waiting(),
        }
    });
    gates.max().unwrap_or(Gate::Open)
}

/// Whether a container that was started meets a condition. An error says why it won't.
fn meets(placed: &Placed<'_>, condition: Condition) -> Result<bool, String> {
    match (condition, placed.exit_code(), placed.report.health) {
        (Condition::Started, ..) | (Condition::Completed, Some(0), _) => Ok(true),
        (_, Some(code), _) => Err(format!("has exited with code {code}")),
        (Condition::Completed, None, _) => Ok(false),
        (Condition::Healthy, ..) if placed.report.phase != Phase::Running => Ok(false),
        (Condition::Healthy, None, None) => Err("has no health check".to_owned()),
        (Condition::Healthy, None, Some(Health::Unhealthy)) => Err("is unhealthy".to_owned()),
        (Condition::Healthy, None, Some(health)) => Ok(health == Health::Healthy),
    }
}

/// Whether a service that is to stop has to wait for a dependent that is to stop too.
pub(super) fn is_still_needed(view: &PlanningView<'_>, name: &str) -> bool {
    let project = view.project;
    let stops = |service: &Service| project.is_ending || service.goal == Goal::Stopped;
    // A dependent that has ended, such as a migration, passes the need of its own dependents on.
    let (mut dependents, mut next) = (BTreeSet::new(), vec![name]);
    while let Some(needed) = next.pop() {
        let direct = project
            .services
            .iter()
            .filter(|(_, it)| stops(it) && it.depends_on.contains_key(needed));
        next.extend(
            direct.map(|(it, _)| it.as_str()).filter(|it| *it != name && dependents.insert(*it)),
        );
    }
    dependents.into_iter().any(|dependent| {
        let leaving = view.leaving.iter().filter(|it| it.instance.service == dependent);
        leaving.chain(view.copies(dependent)).any(|placed| {
            let wanted = placed.instance.wanted;
            let may_run = wanted == Wanted::Run || !wanted.is_active() && !placed.is_done();
            // One whose host fails to stop it must not hold up the others.
            may_run && placed.standing == Standing::Up && placed.report.error.is_none()
        })
    })
}

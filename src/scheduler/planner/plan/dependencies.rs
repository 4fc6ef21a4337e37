//! Whether the dependencies of a service let it start, and whether its dependents let it stop.

use std::collections::{BTreeMap, BTreeSet};

use fleet_types::{Condition, Dependency, Goal, Health, Phase, Service, Standing, Wanted};

use super::roles::primary;
use super::view::{Placed, PlanningView};
use crate::reasons::{Awaited, DependencyFailure};

/// Whether the dependencies of a service let it start.
#[derive(Clone, Debug)]
pub(super) enum Gate {
    Open,
    /// A dependency is on its way.
    Waiting(Awaited),
    /// A dependency has failed.
    Blocked(DependencyFailure),
}

impl Gate {
    pub(super) fn is_open(&self) -> bool {
        matches!(self, Self::Open)
    }
}

/// The gate that is furthest from being open.
fn worst(gates: impl Iterator<Item = Gate>) -> Gate {
    gates.max_by_key(distance_from_open).unwrap_or(Gate::Open)
}

fn distance_from_open(gate: &Gate) -> u8 {
    match gate {
        Gate::Open => 0,
        Gate::Waiting(_) => 1,
        // Services in a cycle would otherwise keep passing their reasons to each other.
        Gate::Blocked(DependencyFailure::Blocked { .. }) => 2,
        Gate::Blocked(DependencyFailure::HostDown { .. }) => 4,
        Gate::Blocked(_) => 3,
    }
}

pub(super) fn gate<'a>(view: &PlanningView<'a>, service: &'a Service) -> Gate {
    gate_unless(view, service, |_, _, _| false)
}

/// The gate for what the fleet does by itself. One copy of a dependency that works is enough.
pub(super) fn gate_of_upkeep<'a>(view: &PlanningView<'a>, service: &'a Service) -> Gate {
    gate_unless(view, service, |name, dependency, _| {
        !dependency.is_attached
            && view.copies(name).iter().any(|copy| works_and_meets(copy, dependency.condition))
    })
}

fn works_and_meets(copy: &Placed<'_>, condition: Condition) -> bool {
    copy.standing == Standing::Up && copy.is_working() && meets(copy, condition) == Ok(true)
}

/// The gate for containers that only the transfer of a volume has stopped. They wait for a dependency that
/// is on its way, and not for one that has failed.
pub(super) fn gate_after_transfer<'a>(view: &PlanningView<'a>, service: &'a Service) -> Gate {
    gate_unless(view, service, |_, dependency, gate| {
        !dependency.is_attached && matches!(gate, Gate::Blocked(_))
    })
}

fn gate_unless<'a>(
    view: &PlanningView<'a>,
    service: &'a Service,
    is_excused: impl Fn(&str, &Dependency, &Gate) -> bool,
) -> Gate {
    worst(service.depends_on.iter().filter_map(|(name, dependency)| {
        let is_awaited = dependency.is_attached || !service.skipped.contains(name);
        let other = view.project.services.get(name).filter(|_| is_awaited)?;
        match of_dependency(view, name, other, dependency.condition) {
            Gate::Blocked(_) if dependency.is_optional => None,
            gate => Some(gate).filter(|gate| !is_excused(name, dependency, gate)),
        }
    }))
}

fn of_dependency<'a>(
    view: &PlanningView<'a>,
    name: &'a str,
    service: &Service,
    condition: Condition,
) -> Gate {
    if service.goal == Goal::Stopped {
        return Gate::Open;
    }

    let copies = view.copies(name);
    let waiting = Gate::Waiting(Awaited::Dependency { service: name.to_owned(), condition });
    let progress = view.state.progress.get(view.name);
    let progress = progress.filter(|progress| progress.revision == view.project.revision);
    if let Some(why) = progress.and_then(|progress| progress.blocked.get(name)) {
        return Gate::Blocked(DependencyFailure::Blocked { why: why.sentence.clone() });
    }

    let least = service.upkeep.autoscale.map_or(service.replicas, |rule| rule.min);
    // A service with a primary does its work without the copies of a lost host.
    let has_primary = service.primary.is_some() && primary(view, name).is_some();
    let is_elastic = service.is_global || has_primary;
    let wanted = if is_elastic { 0 } else { least as usize };
    if copies.len() < wanted || service.is_global && progress.is_none() {
        let is_unplaced =
            progress.is_some_and(|progress| progress.unplaced_services.contains(name));
        return if is_unplaced {
            Gate::Blocked(DependencyFailure::Unplaced { service: name.to_owned() })
        } else {
            waiting
        };
    }

    let needs_primary = service.primary.is_some()
        && condition == Condition::Healthy
        && service.goal == Goal::Running
        && !copies.is_empty();
    let of_role =
        (needs_primary && !has_primary).then(|| Gate::Waiting(Awaited::Primary(name.to_owned())));

    let counted = copies.iter().filter(|placed| !is_elastic || placed.standing == Standing::Up);
    let of_copies = counted.map(|placed| {
        if service.goal == Goal::Created {
            let exists = placed.is_order_done() && !placed.report.id.is_empty();
            return if exists { Gate::Open } else { waiting.clone() };
        }
        let is_current = view.is_current(service, placed.instance);
        let is_started = matches!(placed.instance.wanted, Wanted::Run | Wanted::Keep);
        let result = if is_current && is_started && placed.is_order_done() {
            meets(placed, condition)
        } else {
            Ok(false)
        };
        let has_finished = is_current && placed.exit_code().is_some();
        match result {
            Err(failure) => Gate::Blocked(failure),
            _ if placed.standing != Standing::Up && !has_finished => {
                Gate::Blocked(DependencyFailure::HostDown { container: placed.name.to_owned() })
            }
            Ok(true) => Gate::Open,
            Ok(false) => waiting.clone(),
        }
    });

    worst(of_role.into_iter().chain(of_copies))
}

/// Whether a container that was started meets a condition. An error says why it won't.
fn meets(placed: &Placed<'_>, condition: Condition) -> Result<bool, DependencyFailure> {
    let container = placed.name.to_owned();
    match (condition, placed.exit_code(), placed.report.health) {
        (Condition::Started, ..) | (Condition::Completed, Some(0), _) => Ok(true),
        (_, Some(code), _) => Err(DependencyFailure::Exited { container, code }),
        (Condition::Completed, None, _) => Ok(false),
        (Condition::Healthy, ..) if placed.report.phase != Phase::Running => Ok(false),
        (Condition::Healthy, None, None) => Err(DependencyFailure::NoHealthCheck { container }),
        (Condition::Healthy, None, Some(Health::Unhealthy)) => {
            Err(DependencyFailure::Unhealthy { container })
        }
        (Condition::Healthy, None, Some(health)) => Ok(health == Health::Healthy),
    }
}

/// Whether a service that is to stop has to wait for a dependent that is to stop too.
pub(super) fn is_still_needed(view: &PlanningView<'_>, name: &str) -> bool {
    view.still_needed.get_or_init(|| still_needed(view)).contains(name)
}

fn still_needed<'a>(view: &PlanningView<'a>) -> BTreeSet<&'a str> {
    let project = view.project;
    let running = view.staying.values().flatten().chain(&view.leaving).filter(|placed| {
        let wanted = placed.instance.wanted;
        let may_run = wanted == Wanted::Run || !wanted.is_active() && !placed.is_order_done();
        // One whose host fails to stop it must not hold up the others.
        may_run && placed.standing == Standing::Up && placed.report.error.is_none()
    });
    let running: BTreeSet<_> = running.map(|placed| placed.instance.service.as_str()).collect();

    // In a cycle, a service must not wait for itself. Of two dependents, one is always another service.
    let mut needed_by = BTreeMap::<&str, BTreeSet<&str>>::new();
    for dependent in running {
        // A dependent that has ended, such as a migration, passes the need of its own dependents on.
        let mut next = vec![dependent];
        while let Some(name) = next.pop() {
            let Some(service) = project.services.get(name) else { continue };
            if !project.is_ending && service.goal != Goal::Stopped {
                continue;
            }

            for needed in service.depends_on.keys().filter(|needed| *needed != dependent) {
                let known = needed_by.entry(needed).or_default();
                if known.len() < 2 && known.insert(dependent) {
                    next.push(needed);
                }
            }
        }
    }

    needed_by.into_keys().collect()
}

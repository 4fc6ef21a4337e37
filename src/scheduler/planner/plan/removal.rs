//! Containers that leave, and the end of a project.

use std::collections::{BTreeMap, BTreeSet};

use fleet_types::api::Action;
use fleet_types::{Goal, Move, Service, Standing, Trouble, Wanted};

use super::anonymous::needs_last_look;
use super::dependencies::{gate, is_still_needed};
use super::draft::Draft;
use super::roles::{hand_over, has_heir, stops_later};
use super::safeguards::is_only_replica;
use super::view::{Placed, PlanningView};
use crate::reasons::{Cause, Failure, WhyStuck};

/// Orders the removal of a container.
pub(super) fn remove(
    view: &PlanningView<'_>,
    placed: &Placed<'_>,
    why: &Cause<'_>,
    draft: &mut Draft<'_>,
) {
    let project = view.project;
    let purges = project.deletes_volumes
        || placed.instance.run.is_some()
        || project.purged.contains(&placed.instance.service);
    let wanted = if purges { Wanted::Purge } else { Wanted::Remove };
    draft.decide(Action::Remove, placed.name, placed.host, why);
    let spares_content = if placed.instance.wanted == Wanted::Retire {
        placed.instance.options.spares_content
    } else {
        matches!(why, Cause::Leaves(_)) && needs_last_look(view, placed)
    };
    let keeps_container = wanted == Wanted::Remove && may_have_only_copy(view, placed, why);
    draft.edit_and_order(placed, |next| {
        next.wanted = wanted;
        next.options.keeps_container = keeps_container;
        next.options.spares_content = spares_content;
    });
}

/// Whether an only replica without data in volumes leaves for the sake of its host. It may have files in its container, and no command
/// for its project has asked for its end.
fn may_have_only_copy(view: &PlanningView<'_>, placed: &Placed<'_>, why: &Cause<'_>) -> bool {
    let Placed { host, instance, report, .. } = *placed;
    let is_sent_away = matches!(why, Cause::MovesTo(_) | Cause::Leaves(_))
        && (view.state.is_drained(host)
            || matches!(instance.history.moved, Some(Move::Leaving(_))));
    let service = view.project.services.get(&instance.service);
    is_sent_away
        && service.is_some_and(|service| is_only_replica(service) && !service.has_volumes())
        && report.unwatched_volumes.is_empty()
        && report.anonymous.values().all(|volume| volume.is_empty)
}

/// Forgets the containers whose removal is over, and returns them by name.
pub(super) fn finish_removals<'a>(
    view: &PlanningView<'a>,
    draft: &mut Draft<'_>,
) -> BTreeMap<&'a str, Placed<'a>> {
    let mut gone = BTreeMap::new();
    for placed in &view.leaving {
        if placed.instance.wanted == Wanted::Retire {
            continue;
        }
        // A host removes by itself what it is not assigned, but it keeps the volumes then.
        let may_wait = placed.instance.wanted == Wanted::Purge
            && placed.standing == Standing::Lost
            && placed.instance.run.is_none();
        if placed.is_order_done() && placed.standing == Standing::Up
            || view.may_abandon(placed) && !may_wait
        {
            draft.forget(placed);
            gone.insert(placed.name, *placed);
        } else if placed.standing == Standing::Up {
            draft.mark_busy();
        } else {
            draft.plan.waits_for_time |= view.awaits_fence(placed);
            draft.stuck(placed, &WhyStuck::RemovalWaitsFor(placed.host));
        }
    }
    gone
}

/// Removes the containers whose successors are ready. Returns their services.
pub(super) fn finish_retirements<'a>(
    view: &PlanningView<'a>,
    draft: &mut Draft<'_>,
) -> BTreeSet<&'a str> {
    let mut services = BTreeSet::new();
    for placed in view.leaving.iter().filter(|copy| copy.instance.wanted == Wanted::Retire) {
        let name = placed.instance.service.as_str();
        let service = view.project.services.get(name).filter(|service| {
            service.goal == Goal::Running
                && !service.is_global
                && view.is_wanted(placed)
                && !view.project.is_ending
        });
        let serves = placed.standing == Standing::Up && placed.report.phase.is_alive();
        let successor = view.successor(placed);

        if !serves || service.is_none_or(|service| may_end(view, service, placed, successor)) {
            let why = successor.map_or(Cause::LeavesHost, |next| Cause::MovesTo(next.host));
            remove(view, placed, &why, draft);
            services.insert(name);
        } else if let Some(why) = successor.and_then(why_not_ready) {
            draft.hold_back(placed, &WhyStuck::SuccessorFailed(why));
        }
    }
    services
}

/// Whether the successor of a retiring container is far enough for that container to end.
fn may_end<'a>(
    view: &PlanningView<'a>,
    service: &'a Service,
    placed: &Placed<'_>,
    successor: Option<&Placed<'_>>,
) -> bool {
    let Some(next) = successor.filter(|next| next.standing == Standing::Up) else { return false };
    if next.instance.wanted != Wanted::Prepare {
        return next.is_ready();
    }

    // The successor may start only after this container has ended, and has its image by now.
    let may_start = next.instance.history.has_run && view.is_current(service, next.instance)
        || gate(view, service).is_open();
    let waits = view.must_end_first(placed, service);
    next.is_order_done() && may_start && waits
}

/// Whether a container runs on because its successor has failed or waits for dependencies. No start may wait
/// for its removal, because the successor may need just that start.
pub(super) fn is_retirement_held_up<'a>(view: &PlanningView<'a>, placed: &Placed<'a>) -> bool {
    let service = view.project.services.get(&placed.instance.service);
    placed.instance.wanted == Wanted::Retire
        && service.is_some_and(|service| {
            !gate(view, service).is_open()
                || view.successor(placed).and_then(why_not_ready).is_some()
        })
}

pub(super) fn why_not_ready(successor: &Placed<'_>) -> Option<Failure> {
    if let Some(failure) = successor.failure() {
        return Some(failure);
    }

    let Placed { name, host, instance, report, .. } = *successor;
    let trouble =
        Trouble::of(instance, report).filter(|trouble| matches!(trouble, Trouble::Error(_)))?;
    Some(Failure::Order { container: name.to_owned(), host: host.to_owned(), trouble })
}

/// Removes the containers that the project no longer has.
pub(super) fn remove_unwanted(view: &PlanningView<'_>, draft: &mut Draft<'_>) {
    for (name, copies) in &view.staying {
        let why = match view.project.services.get(*name) {
            _ if view.project.is_ending => Cause::ProjectRemoved,
            Some(service) => Cause::FewerCopies { service: name, replicas: service.replicas },
            None => Cause::ServiceRemoved(name),
        };
        if view.project.is_ending && is_still_needed(view, name) {
            draft.mark_busy();
            continue;
        }
        let spared = stand_in(view, name, draft);
        for placed in copies.iter().filter(|copy| view.project.is_ending || !view.is_wanted(copy)) {
            if Some(placed.name) != spared && may_go(view, placed, draft) {
                remove(view, placed, &why, draft);
            }
        }
    }
}

/// A primary goes after the other unwanted copies, and hands its role to one that stays.
fn may_go(view: &PlanningView<'_>, copy: &Placed<'_>, draft: &mut Draft<'_>) -> bool {
    let project = view.project;
    if stops_later(view, copy, project.is_ending) {
        draft.mark_busy();
        draft.plan.progress.busy_services.insert(copy.instance.service.clone());
        return false;
    }

    let Some(service) = project.services.get(&copy.instance.service) else { return true };
    let goes_on = !project.is_ending && service.goal == Goal::Running && service.replicas > 0;
    if !goes_on {
        return true;
    }

    if copy.report.is_primary() && copy.standing == Standing::Up && !has_heir(view, copy) {
        draft.hold_back(copy, &WhyStuck::LastThatWorks);
        return false;
    }

    hand_over(view, service, copy, draft)
}

/// The copy that stays although it is one too many, because none of the others works.
fn stand_in<'a>(view: &PlanningView<'a>, name: &str, draft: &mut Draft<'_>) -> Option<&'a str> {
    let service = view.project.services.get(name).filter(|_| !view.project.is_ending)?;

    // The others could not start beside it.
    let shares = service.why_exclusive().is_some()
        || !service.placement.ports.is_empty()
        || service.placement.home.is_some();
    let copies = view.copies(name);
    let first = copies.iter().find(|copy| copy.standing == Standing::Up && copy.is_working())?;
    if view.is_wanted(first) || shares || service.replicas == 0 || service.goal != Goal::Running {
        return None;
    }

    if copies.iter().any(|copy| is_wanted_and_starting(view, copy)) {
        draft.mark_busy();
        draft.plan.progress.busy_services.insert(name.to_owned());
    } else {
        draft.hold_back(first, &WhyStuck::LastThatWorks);
    }
    Some(first.name)
}

fn is_wanted_and_starting(view: &PlanningView<'_>, copy: &Placed<'_>) -> bool {
    let is_starting =
        copy.instance.wanted == Wanted::Run && Trouble::of(copy.instance, copy.report).is_none();
    view.is_wanted(copy) && copy.standing == Standing::Up && is_starting && copy.failure().is_none()
}

/// Deletes the volumes of a project without containers if `down` asks for that, and then ends it.
pub(super) fn end(view: &PlanningView<'_>, draft: &mut Draft<'_>) {
    let (state, project) = (view.state, view.project);
    let mut by_host = BTreeMap::<&str, BTreeSet<String>>::new();
    let own =
        project.volumes.iter().filter(|(_, volume)| project.deletes_volumes && !volume.is_external);
    for (name, volume) in own {
        // Global services and file servers give several hosts a volume. In all other cases, a volume
        // with this name on another host is not ours.
        let mut users =
            project.services.values().filter(|service| service.placement.volumes.contains(name));
        let is_spread = volume.is_remote || users.any(|service| service.is_global);
        let recorded = state.volumes.get(name);
        let hosts = state.hosts.iter().filter(|(host, record)| {
            recorded.is_some_and(|owner| owner.host == **host && owner.id == record.id)
                || is_spread
                    && record
                        .volumes
                        .get(name)
                        .is_some_and(|label| label.as_deref() == Some(view.name))
        });
        for (host, _) in hosts {
            by_host.entry(host).or_default().insert(name.clone());
        }
    }

    let assignments = state.assignments.get(view.name);
    let mut is_done = true;
    for (&host, names) in &by_host {
        let asked =
            assignments.and_then(|all| all.get(host)).map(|assignment| &assignment.delete_volumes);
        let status = state.statuses.get(view.name).and_then(|all| all.get(host));
        if asked.is_none_or(|asked| !asked.is_superset(names)) {
            draft.assignment(host).delete_volumes.extend(names.clone());
            for name in names {
                draft.decide(Action::DeleteVolume, name, host, &Cause::VolumesDeleted);
            }
        } else if status.is_some_and(|status| status.deleted_volumes.is_superset(names)) {
            continue;
        }
        is_done = false;
        if state.standing(host) == Standing::Up {
            draft.mark_busy();
        } else {
            let why = WhyStuck::DeletionWaitsFor(host).stored();
            draft.plan.progress.stuck.extend(names.iter().map(|name| (name.clone(), why.clone())));
        }
    }
    if !is_done {
        return;
    }

    for host in assignments.into_iter().flatten().map(|(host, _)| host) {
        *draft.assignment(host) = fleet_types::Assignment::default();
    }
    let deleted =
        project.volumes.iter().filter(|(_, volume)| project.deletes_volumes && !volume.is_external);
    draft.plan.volumes.extend(deleted.map(|(name, _)| (name.clone(), None)));
    draft.plan.has_ended = true;
}

//! Replicas that leave their hosts although they have anonymous volumes. [`fleet_types::volumes`] has the invariants.
//!
//! One with empty volumes leaves like any other, but its order to go spares content, and its successor starts only
//! after it. If the host then finds content, the replica stays.
//!
//! One with content leaves only in a move. The move removes its container, so its record keeps the names of the volumes
//! as *luggage*. When the data has arrived, one plan takes the record to the new host. If the move fails, the record
//! stays, and the next container on the old host gets the same volumes.

use std::collections::BTreeMap;

use fleet_types::api::Action;
use fleet_types::volumes::{Step, Transfer};
use fleet_types::{Goal, Instance, Service, Wanted};

use super::draft::Draft;
use super::removal::remove;
use super::view::{Placed, PlanningView};
use crate::reasons::Cause;

/// The service of a container whose anonymous volumes are on its host alone, and that nobody has given up.
fn owner<'a>(view: &PlanningView<'a>, placed: &Placed<'_>) -> Option<&'a Service> {
    let name = &placed.instance.service;
    let service = view.project.services.get(name)?;
    let has_standby = view.state.standby(view.name).is_some_and(|standby| standby.is_user(name));
    let is_given_up =
        view.state.discards_anonymous(placed.host) && !service.placement.backs_up_anonymous;
    let is_own = service.placement.stays_only_for_anonymous() && placed.instance.run.is_none();
    (is_own && !has_standby && !is_given_up).then_some(service)
}

/// Whether a container may leave only if its volumes are still empty after it has stopped.
pub(super) fn needs_last_look(view: &PlanningView<'_>, placed: &Placed<'_>) -> bool {
    let has_volumes = !placed.report.anonymous.is_empty();
    placed.instance.options.spares_content && placed.report.id.is_empty()
        || has_volumes && owner(view, placed).is_some()
}

/// The anonymous volumes that a move can take along with a container, by their paths in it.
pub(super) fn movable_volumes(
    view: &PlanningView<'_>,
    placed: &Placed<'_>,
) -> BTreeMap<String, String> {
    if owner(view, placed).is_none() {
        return BTreeMap::new();
    }

    match &placed.instance.luggage {
        Some(luggage) if placed.report.id.is_empty() => luggage.volumes.clone(),
        _ => {
            let reported = placed.report.anonymous.iter();
            reported.map(|(target, volume)| (target.clone(), volume.name.clone())).collect()
        }
    }
}

/// Follows what hosts have found and what moves have brought. Returns whether there was anything. The plan does nothing
/// else then.
pub(super) fn follow(view: &PlanningView<'_>, draft: &mut Draft<'_>) -> bool {
    let mut has_changed = false;
    for placed in &view.leaving {
        let is_watched = placed.instance.options.spares_content && !placed.report.id.is_empty();
        has_changed |= is_watched && review_departure(view, placed, draft);
    }
    for placed in view.staying.values().flatten() {
        // The record of a successor that was just removed is out of date.
        if placed.instance.luggage.is_some() && !draft.has_changed(placed) {
            has_changed |= follow_luggage(view, placed, draft);
        }
    }

    if has_changed {
        draft.mark_busy();
        draft.plan.progress.busy_services.extend(view.project.services.keys().cloned());
    }
    has_changed
}

/// Looks at a container that leaves because its volumes were empty. Returns whether it gets another order.
fn review_departure<'a>(
    view: &PlanningView<'a>,
    placed: &Placed<'a>,
    draft: &mut Draft<'_>,
) -> bool {
    let is_wanted = !view.project.is_ending && view.is_wanted(placed);
    let service = view.project.services.get(&placed.instance.service);
    match service {
        Some(service) if is_wanted && view.own_data(service, placed).is_some() => {
            take_back(view, service, placed, draft);
        }
        _ if placed.report.has_only_empty_volumes() => return false,
        // A command has removed the replica meanwhile, or has given its volumes up.
        _ => draft.edit_and_order(placed, |next| next.options.spares_content = false),
    }
    true
}

/// Lets a container stay, in the place of a successor that has not started.
fn take_back(
    view: &PlanningView<'_>,
    service: &Service,
    placed: &Placed<'_>,
    draft: &mut Draft<'_>,
) {
    let instance = placed.instance;
    let why = Cause::AnonymousContent;
    draft.log(Action::Stay, &instance.service, (placed.name, placed.host), &why);
    if let Some(successor) = view.successor(placed) {
        remove(view, successor, &why, draft);
    }

    let is_held = view.state.transfers.open().any(|transfer| {
        transfer.replicas_of(view.name, &instance.service).next().is_some()
            || transfer.volumes.iter().any(|volume| service.uses_volume(volume))
    });
    draft.edit_and_order(placed, |next| {
        next.wanted = if instance.history.ended.is_some() {
            Wanted::Keep
        } else if service.goal == Goal::Running && instance.history.has_run && !is_held {
            Wanted::Run
        } else {
            Wanted::Stop
        };
        next.options.spares_content = false;
        next.history.moved = None;
        if instance.wanted != Wanted::Retire {
            next.options.restart_if_started_at = Some(placed.report.started_at.clone());
        }
    });
}

/// Takes a replica to the host where its volumes have arrived, and forgets them once a container has them. Returns
/// whether its record changes.
fn follow_luggage(view: &PlanningView<'_>, placed: &Placed<'_>, draft: &mut Draft<'_>) -> bool {
    let Some(luggage) = &placed.instance.luggage else { return false };
    let transfer = view.state.transfers.list.iter().find(|known| known.id == luggage.transfer);
    match transfer {
        Some(transfer) if transfer.is_open() => return false,
        Some(transfer) if transfer.step == Step::Done && transfer.to != placed.host => {
            arrive(placed, transfer, draft);
        }
        _ if placed.instance.options.vacates || placed.report.id.is_empty() => return false,
        _ if !placed.is_order_done() => return false,
        _ => draft.edit_and_store(placed, |next| next.luggage = None),
    }
    true
}

/// The replica has no container, and is not meant to run. So its record can change hosts at once, and later plans start it.
fn arrive(placed: &Placed<'_>, transfer: &Transfer, draft: &mut Draft<'_>) {
    let why = Cause::Transfer(transfer);
    let mut moved = Instance { host_id: None, ..placed.instance.clone() };
    moved.history.reason = why.to_string().into();
    moved.history.moved = None;
    moved.history.has_left_home = false;
    moved.history.returns_if_empty = false;

    draft.forget(placed);
    draft.decide(Action::Create, placed.name, &transfer.to, &why);
    draft.order(&transfer.to, placed.name, moved);
}

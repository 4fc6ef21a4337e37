//! What `x-primary` means for a plan. `update` explains the terms.
//!
//! Each change of the primary interrupts the clients, so an update should cause only one. The other copies change
//! first. When they all work again, the primary's host runs the command that hands the role over. The former primary
//! then is a copy like the others, and takes its turn.
//!
//! The handover command comes from the new version, so that an update can correct it. If it fails, the primary keeps running, `up`
//! fails, and the next `up` tries again. The update also fails if no other replica has taken over after a minute, as with a wrong
//! `test`. The primary is stopped without a handover if it is unhealthy, has no such command, or no other replica works. A replica
//! whose own volume is on a host that is down counts as out of service, so the others are neither replaced nor restarted.
//!
//! A replica with its own volume stays on a drained host, as a standby. `stop` and `down` end the primary last, so that no other
//! replica takes over. Once there is a primary, `depends_on` doesn't wait for replicas whose hosts are down.

use fleet_types::api::Action;
use fleet_types::{Goal, Handover, Role, Service, Standing, Wanted};

use super::draft::Draft;
use super::view::{Placed, PlanningView};
use crate::reasons::{Awaited, Blocker, Cause, Failure};

/// How long a new version may take to pass the check after a handover, in seconds.
const VACANCY_MAX: u64 = 60;

/// The copy that gets the connections.
pub(super) fn primary<'v, 'a>(view: &'v PlanningView<'a>, service: &str) -> Option<&'v Placed<'a>> {
    let terms = view.copies(service).iter().filter_map(|copy| match copy.report.role {
        Some(Role::Primary { term }) if copy.standing == Standing::Up => Some((term, copy)),
        _ => None,
    });
    terms.max_by_key(|(term, _)| *term).map(|(_, copy)| copy)
}

/// The other copies of its service whose hosts are up, also those that are being removed.
fn others<'v, 'a>(
    view: &'v PlanningView<'a>,
    copy: &'v Placed<'_>,
) -> impl Iterator<Item = &'v Placed<'a>> {
    let service = &copy.instance.service;
    let leaving = view.leaving.iter().filter(move |other| other.instance.service == *service);
    let all = view.copies(service).iter().chain(leaving);
    all.filter(move |other| other.name != copy.name && other.standing == Standing::Up)
}

/// The place of a copy in an update. One whose role is not known may be the primary.
fn rank(copy: &Placed<'_>) -> (u8, u64) {
    match copy.report.role {
        Some(Role::Replica) => (0, 0),
        None => (1, 0),
        Some(Role::Primary { term }) => (2, term),
    }
}

/// Whether other copies have to change before this one. A version that fails its check never reaches the primary.
pub(super) fn comes_later(view: &PlanningView<'_>, service: &Service, copy: &Placed<'_>) -> bool {
    // An update may also remove `x-primary`.
    (service.primary.is_some() || copy.report.is_primary())
        && others(view, copy).any(|other| {
            // This copy may be the one that takes over.
            let needs_heir =
                is_handing_over(other) || other.report.is_primary() && !view.is_wanted(other);
            needs_heir || rank(other) < rank(copy) && is_due(view, service, other)
        })
}

/// Whether a copy still has to change, or has a rollout check that has not failed.
fn is_due(view: &PlanningView<'_>, service: &Service, copy: &Placed<'_>) -> bool {
    let instance = copy.instance;
    let is_checked = copy.rollout_status().is_some() && copy.failure().is_none();
    !instance.wanted.is_leaving()
        && (is_checked || view.is_outdated(instance) || view.needs_restart(service, instance))
}

/// Whether a primary has to wait for the other copies that stop too, so that none of them takes over.
pub(super) fn stops_later(view: &PlanningView<'_>, copy: &Placed<'_>, all_stop: bool) -> bool {
    copy.report.is_primary()
        && copy.standing == Standing::Up
        && others(view, copy).any(|other| is_stopping(view, other, all_stop))
}

/// Whether a copy still runs in the replica role, and is expected to stop.
fn is_stopping(view: &PlanningView<'_>, copy: &Placed<'_>, all_stop: bool) -> bool {
    let runs = copy.report.role == Some(Role::Replica) && copy.report.phase.is_alive();
    let has_failed =
        copy.report.error.is_some() || copy.instance.wanted == Wanted::Stop && copy.is_order_done();
    runs && !has_failed && (all_stop || !view.is_wanted(copy))
}

pub(super) fn is_handing_over(copy: &Placed<'_>) -> bool {
    copy.standing == Standing::Up && copy.instance.is_handing_over(copy.report)
}

/// Whether another copy could take the role.
pub(super) fn has_heir(view: &PlanningView<'_>, copy: &Placed<'_>) -> bool {
    others(view, copy).any(|other| other.is_working() && view.is_wanted(other))
}

/// Lets a primary hand its role over. Returns whether that is done, or is not needed or possible.
pub(super) fn hand_over(
    view: &PlanningView<'_>,
    service: &Service,
    copy: &Placed<'_>,
    draft: &mut Draft<'_>,
) -> bool {
    if draft.is_dry_run || !service.primary.is_some_and(|rule| rule.has_handover) {
        return true;
    }

    let name = &copy.instance.service;
    draft.handovers.insert(copy.name.to_owned());
    if !is_handing_over(copy) {
        // In a former primary that still passes, the command could move the true one.
        let leads = primary(view, name).is_some_and(|found| found.name == copy.name);
        if !leads || !has_heir(view, copy) {
            return true;
        }

        // Each command gets one try, so copies that pass the role back and forth don't do that for ever.
        if let Some(result) = copy.instance.handover_result(copy.report)
            && copy
                .instance
                .rollout
                .handover
                .as_ref()
                .is_some_and(|asked| asked.revision >= service.started)
        {
            let Some(error) = &result.error else { return true };
            draft.block(
                name,
                Blocker::Handover { container: copy.name.to_owned(), error: error.clone() },
            );
            return false;
        }

        let asked = Handover {
            id: draft.random(),
            template: service.template.clone(),
            revision: view.project.revision,
            vacant_since: None,
        };
        draft.edit_and_store(copy, |next| next.rollout.handover = Some(asked));
        draft.log(Action::HandOver, name, (copy.name, copy.host), &Cause::HandsOver);
    }

    draft.wait(name, Awaited::Handover(copy.name.to_owned()));
    draft.mark_busy();
    draft.plan.progress.busy_services.insert(name.clone());
    false
}

/// The handover of a copy, if it has given the role up for this update and no other copy has taken it.
fn vacancy<'a>(
    view: &PlanningView<'_>,
    service: &Service,
    copy: &Placed<'a>,
) -> Option<&'a Handover> {
    let instance = copy.instance;
    let has_ended = instance.handover_result(copy.report)?.error.is_none();
    let is_open = has_ended
        && service.primary.is_some()
        && service.is_changing()
        && !service.is_restoring
        && view.is_outdated(instance);
    let asked = instance
        .rollout
        .handover
        .as_ref()
        .filter(|asked| is_open && asked.revision >= service.started)?;
    primary(view, &instance.service).is_none().then_some(asked)
}

/// A replica fails a wrong test just as it fails the right one. So only a takeover proves the new version.
pub(super) fn failed_takeover(
    view: &PlanningView<'_>,
    name: &str,
    service: &Service,
) -> Option<Failure> {
    view.copies(name).iter().find_map(|copy| {
        let since = vacancy(view, service, copy)?.vacant_since?;
        (view.state.now >= since + VACANCY_MAX).then(|| Failure::NoTakeover(copy.name.to_owned()))
    })
}

/// Whether a former primary keeps its version, because no other copy has taken over yet.
pub(super) fn awaits_takeover(
    view: &PlanningView<'_>,
    service: &Service,
    copy: &Placed<'_>,
    draft: &mut Draft<'_>,
) -> bool {
    let Some(asked) = vacancy(view, service, copy) else { return false };
    draft.handovers.insert(copy.name.to_owned());
    let since = asked.vacant_since.unwrap_or(view.state.now);
    if view.state.now >= since + VACANCY_MAX {
        return false; // the service's `failure_action` decides
    }
    if asked.vacant_since.is_none() {
        let noted = Handover { vacant_since: Some(since), ..asked.clone() };
        draft.edit_and_store(copy, |next| next.rollout.handover = Some(noted));
    }
    draft.wake_at(since + VACANCY_MAX);
    draft.wait(&copy.instance.service, Awaited::Primary(copy.instance.service.clone()));
    draft.mark_busy();
    true
}

/// Takes the role from a drained host, forgets the handovers that are over, and notes a new primary.
pub(super) fn follow(
    view: &PlanningView<'_>,
    (name, service): (&str, &Service),
    draft: &mut Draft<'_>,
) {
    if service.primary.is_none() || draft.is_dry_run {
        return;
    }

    let has_refuge = view.copies(name).iter().any(|copy| {
        copy.standing == Standing::Up && copy.is_working() && !view.state.is_drained(copy.host)
    });
    for copy in view.copies(name) {
        if draft.has_changed(copy) || draft.handovers.contains(copy.name) {
            continue;
        }
        if view.state.is_drained(copy.host) && service.goal == Goal::Running {
            if has_refuge && !comes_later(view, service, copy) {
                hand_over(view, service, copy, draft);
            }
        } else if copy.instance.rollout.handover.is_some() && !is_handing_over(copy) {
            draft.edit_and_store(copy, |next| next.rollout.handover = None);
        }
    }

    let last = view.state.journals.get(view.name).and_then(|journal| journal.primaries.get(name));
    if let Some(copy) = primary(view, name).filter(|copy| last.is_none_or(|last| last != copy.name))
    {
        let cause = last.map_or(Cause::FirstPrimary, |last| Cause::TookOver(last));
        draft.log(Action::Primary, name, (copy.name, copy.host), &cause);
        let primaries = &mut draft.journal().primaries;
        primaries.retain(|service, _| view.project.services.contains_key(service));
        primaries.insert(name.to_owned(), copy.name.to_owned());
        let takeovers = &mut draft.journal().takeovers;
        takeovers.retain(|service, _| view.project.services.contains_key(service));
        takeovers.extend(last.map(|_| (name.to_owned(), view.state.now)));
    }
}

/// After a restore, the empty copies could found a new database. So they wait until the restored one leads.
pub(super) fn await_restored_copy(
    view: &PlanningView<'_>,
    (name, service): (&str, &Service),
    draft: &mut Draft<'_>,
) {
    let Some(number) = service.restored_copy.filter(|_| service.goal == Goal::Running) else {
        return;
    };

    draft.mark_busy();
    draft.wait(name, Awaited::RestoredCopy(number));

    if view
        .copy(name, number)
        .is_some_and(|copy| copy.standing == Standing::Up && restored_copy_leads(service, copy))
    {
        let record = draft.plan.record.get_or_insert_with(|| view.project.clone());
        record.services.entry(name.to_owned()).and_modify(|service| service.restored_copy = None);
    }
}

fn restored_copy_leads(service: &Service, copy: &Placed<'_>) -> bool {
    // A primary may get healthy only when the others have joined.
    match service.primary {
        Some(_) => {
            copy.instance.wanted == Wanted::Run && copy.is_order_done() && copy.report.is_primary()
        }
        None => copy.is_working(),
    }
}

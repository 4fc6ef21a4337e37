//! Which copies must not start yet, because they could be elected with less data than another one has.
//!
//! This concerns a service with `x-primary` and volumes for each copy, while it has no primary:
//!
//! - An empty copy waits until a copy with data leads.
//! - From a standstill, the copy with the newest volume starts first. The others follow when it leads, or after its
//!   head start, because it may need their votes.

use std::collections::BTreeSet;

use fleet_types::{Goal, Phase, Service, Standing, Wanted};

use super::draft::Draft;
use super::roles::primary;
use super::view::{Placed, PlanningView};
use crate::reasons::{Awaited, Blocker};

/// How long the copy with the newest volume runs alone, unless it leads sooner.
const HEAD_START_SECONDS: u64 = 20;

/// The numbers of the copies that have to wait.
pub(super) fn waiting_copies(
    view: &PlanningView<'_>,
    name: &str,
    service: &Service,
    draft: &mut Draft<'_>,
) -> BTreeSet<u32> {
    // The report of a primary that was stopped may be an old one.
    let leads = primary(view, name).is_some_and(|copy| runs(copy) && copy.is_order_done());
    let applies = service.primary.is_some()
        && service.has_copy_volumes()
        && service.goal == Goal::Running
        && !leads;
    if !applies {
        forget_head_start(view, name, draft);
        return BTreeSet::new();
    }

    // A copy on a host that is down gets no order anyway.
    let may_start = |number: &u32| {
        view.copy(name, *number).is_none_or(|copy| copy.standing == Standing::Up && !runs(copy))
    };
    let mut waiting: BTreeSet<_> = (1..=service.replicas).filter(may_start).collect();
    let data = view.state.data_of(service);
    let others_run = |newest: &u32| {
        let others = view.copies(name).iter().filter(|copy| copy.instance.number != *newest);
        others.filter(|copy| data.filled.contains_key(&copy.instance.number)).any(runs)
    };

    if let Some(vanished) = data.vanished.filter(|vanished| !others_run(vanished)) {
        let volume = service.volumes_of_copy(vanished).next().unwrap_or_default();
        draft.block(name, Blocker::NewestIsGone { volume });
        return waiting;
    }

    if let Some(newest) = data.newest().filter(|newest| !others_run(newest)) {
        waiting.remove(&newest);
        if !waiting.is_empty() && awaits_newest(view, name, service, newest, draft) {
            return waiting;
        }
    } else {
        forget_head_start(view, name, draft);
    }

    waiting.retain(|number| !data.filled.contains_key(number) && !data.filled.is_empty());
    if let Some(volume) = waiting.first().and_then(|first| service.volumes_of_copy(*first).next()) {
        if data.filled.keys().any(|number| can_run(view, service, *number)) {
            draft.mark_busy();
            draft.wait(name, Awaited::FilledCopy);
        } else {
            draft.block(name, Blocker::OnlyEmpty { volume });
        }
    }
    waiting
}

/// A container that is being stopped still has its role, and will lose it.
fn runs(copy: &Placed<'_>) -> bool {
    copy.standing == Standing::Up
        && copy.instance.wanted == Wanted::Run
        && copy.report.phase.is_alive()
}

/// Whether the service has a copy with this number, and the host of its volumes is up.
fn can_run(view: &PlanningView<'_>, service: &Service, number: u32) -> bool {
    let state = view.state;
    let mut volumes = service.volumes_of_copy(number);
    number <= service.replicas
        && volumes.all(|volume| state.volumes.get(&volume).is_none_or(|record| record.is_up(state)))
}

/// Returns whether all other copies wait for the one with the newest volume.
fn awaits_newest(
    view: &PlanningView<'_>,
    name: &str,
    service: &Service,
    newest: u32,
    draft: &mut Draft<'_>,
) -> bool {
    let started = view.copy(name, newest).filter(|copy| {
        matches!(copy.instance.wanted, Wanted::Run | Wanted::Keep)
            && copy.is_order_done()
            && view.is_current(service, copy.instance)
    });
    let volume = service.volumes_of_copy(newest).next().unwrap_or_default();
    let blocker = if newest > service.replicas {
        Some(Blocker::NewestAboveScale { volume, copies: newest })
    } else if !can_run(view, service, newest) {
        Some(Blocker::NewestAway { volume })
    } else if started.is_some_and(|copy| copy.instance.wanted == Wanted::Keep) {
        Some(Blocker::NewestHasEnded { volume })
    } else {
        None
    };
    if let Some(why) = blocker {
        draft.block(name, why);
        return true;
    }

    // A copy that keeps crashing never uses its head start up.
    let has_started = started.is_some_and(|copy| copy.report.phase == Phase::Running);
    if has_started {
        let now = view.state.now;
        let until = head_start(view, name).unwrap_or_else(|| {
            *draft.journal().head_starts.entry(name.to_owned()).or_insert(now + HEAD_START_SECONDS)
        });
        if now >= until {
            return false;
        }
        draft.wake_at(until);
    } else {
        forget_head_start(view, name, draft);
    }

    draft.mark_busy();
    draft.wait(name, Awaited::NewestCopy(newest));
    true
}

fn head_start(view: &PlanningView<'_>, name: &str) -> Option<u64> {
    view.state.journals.get(view.name)?.head_starts.get(name).copied()
}

fn forget_head_start(view: &PlanningView<'_>, name: &str, draft: &mut Draft<'_>) {
    if head_start(view, name).is_some() {
        draft.journal().head_starts.remove(name);
    }
}

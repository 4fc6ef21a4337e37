//! `x-heal`: replaces the containers that stay unhealthy. Times are in seconds.
//!
//! The delay before a replacement doubles while replacements stay unhealthy, and returns to 10 s after half an hour without one.
//! The next replica waits for the health check of the new one. Nothing is replaced while no replica of a dependency meets its
//! condition, because a new container doesn't help while its database is unhealthy.

use fleet_types::api::Action;
use fleet_types::{Goal, Healing, Health, History, Instance, Phase, Standing, Wanted};

use super::dependencies::gate_of_upkeep;
use super::draft::Draft;
use super::updater::Updater;
use super::view::Placed;
use crate::reasons::Cause;

/// How long a container is unhealthy before it is replaced. This doubles with each replacement in a row.
const PAUSE: u64 = 10;
const PAUSE_MAX: u64 = 600;
/// After so long, a replacement no longer counts.
const MEMORY: u64 = 1800;
/// How long a replacement that doesn't come up keeps the other copies from theirs.
const PATIENCE: u64 = 600;

pub(super) fn heal(updater: &Updater<'_, '_>, draft: &mut Draft<'_>) {
    let Updater { view, name, service, .. } = *updater;
    // An update checks its containers itself.
    if !service.upkeep.heals
        || service.goal != Goal::Running
        || service.is_changing()
        || draft.is_dry_run
    {
        return;
    }
    let (copies, now) = (view.copies(name), view.state.now);
    let is_coming = |copy: &&Placed<'_>| {
        let is_new = copy
            .instance
            .history
            .healing
            .is_some_and(|healing| healing.count > 0 && now < healing.at + PATIENCE);
        is_new && (!copy.is_order_done() || copy.report.health == Some(Health::Starting))
    };
    let mut room =
        (copies.len() / 10).max(1).saturating_sub(copies.iter().filter(is_coming).count());
    let is_settled = |copy: &&Placed<'_>| {
        copy.standing == Standing::Up
            && copy.instance.wanted == Wanted::Run
            && copy.instance.rollout.predecessor.is_none()
            && copy.is_order_done()
            && view.is_wanted(copy)
            && view.is_current(service, copy.instance)
    };
    let mut due = Vec::new();
    for placed in copies.iter().filter(is_settled) {
        if !draft.has_changed(placed) {
            due.extend(watch(placed, now, draft).map(|healing| (healing, placed)));
        }
    }
    due.sort_by_key(|(healing, _)| healing.since);
    // A new container doesn't help while the one that it depends on is unhealthy.
    room = if due.is_empty() || gate_of_upkeep(view, service).is_open() { room } else { 0 };
    if due.len() > room {
        draft.wake_at(now + PAUSE);
    }
    for (Healing { since, count, .. }, placed) in due.into_iter().take(room) {
        let seconds = now - since.unwrap_or(now);
        let cause = match count {
            0 => Cause::Unhealthy(seconds),
            _ => Cause::UnhealthyAgain { seconds, number: u64::from(count) + 1 },
        };
        draft.log(Action::Heal, name, (placed.name, placed.host), &cause);
        let History { reason, moved, has_left_home, .. } = &placed.instance.history;
        let mut new = updater.new_instance(placed.instance.number, reason.clone(), draft);
        new.history.healing =
            Some(Healing { since: None, count: count.saturating_add(1), at: now });
        (new.history.moved, new.history.has_left_home) = (*moved, *has_left_home);
        new.history.returns_if_empty = placed.instance.history.returns_if_empty;
        draft.order(placed.host, placed.name, Instance { wanted: Wanted::Run, ..new });
    }
}

/// Notes since when a container is unhealthy. Returns that note when it is time to replace it.
fn watch(placed: &Placed<'_>, now: u64, draft: &mut Draft<'_>) -> Option<Healing> {
    let is_unhealthy =
        placed.report.phase == Phase::Running && placed.report.health == Some(Health::Unhealthy);
    let known = placed.instance.history.healing.unwrap_or_default();
    let since = is_unhealthy.then(|| known.since.unwrap_or(now).min(now));
    let is_forgotten = since.is_some_and(|since| since >= known.at + MEMORY);
    let healing = Healing { since, count: if is_forgotten { 0 } else { known.count }, ..known };
    if healing != known {
        draft.edit_and_store(placed, |next| next.history.healing = Some(healing));
    }
    let due = since? + (PAUSE << healing.count.min(16)).min(PAUSE_MAX);
    if now < due {
        draft.wake_at(due);
    }
    (now >= due).then_some(healing)
}

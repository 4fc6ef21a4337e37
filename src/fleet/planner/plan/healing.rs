//! `x-heal`: replaces the containers that stay unhealthy. Times are in seconds.

use model::api::Action;
use model::{Goal, Healing, Health, Instance, Phase, Standing, Wanted};

use super::dependencies::{Gate, gate_of_upkeep};
use super::draft::Draft;
use super::update::Rollout;
use super::view::Placed;

/// How long a container is unhealthy before it is replaced. This doubles with each replacement in a row.
const PAUSE: u64 = 10;
const PAUSE_MAX: u64 = 600;
/// After so long, a replacement no longer counts.
const MEMORY: u64 = 1800;
/// How long a replacement that doesn't come up keeps the other copies from theirs.
const PATIENCE: u64 = 600;

pub(super) fn heal(rollout: &Rollout<'_, '_>, draft: &mut Draft<'_>) {
    let Rollout { view, name, service, .. } = *rollout;
    // An update judges its containers itself.
    if !service.upkeep.heals
        || service.goal != Goal::Running
        || service.is_changing()
        || draft.is_dry_run
    {
        return;
    }
    let (copies, now) = (view.copies(name), view.state.now);
    let is_coming = |it: &&Placed<'_>| {
        let is_new = it.instance.healing.is_some_and(|it| it.count > 0 && now < it.at + PATIENCE);
        is_new && (!it.is_done() || it.report.health == Some(Health::Starting))
    };
    let mut room =
        (copies.len() / 10).max(1).saturating_sub(copies.iter().filter(is_coming).count());
    let is_settled = |it: &&Placed<'_>| {
        it.standing == Standing::Up
            && it.instance.wanted == Wanted::Run
            && it.instance.relieves.is_none()
            && it.is_done()
            && view.is_wanted(it)
            && view.is_current(service, it.instance)
    };
    let mut due = Vec::new();
    for placed in copies.iter().filter(is_settled) {
        if !draft.has_changed(placed) {
            due.extend(watch(placed, now, draft).map(|healing| (healing, placed)));
        }
    }
    due.sort_by_key(|(healing, _)| healing.since);
    // A new container doesn't help while the one that it depends on is unhealthy.
    room = if due.is_empty() || gate_of_upkeep(view, service) == Gate::Open { room } else { 0 };
    if due.len() > room {
        draft.wake_at(now + PAUSE);
    }
    for (Healing { since, count, .. }, placed) in due.into_iter().take(room) {
        let again = if count > 0 {
            format!("; this is replacement {} in a row", u64::from(count) + 1)
        } else {
            String::new()
        };
        let why = format!("it has been unhealthy for {} s{again}", now - since.unwrap_or(now));
        draft.tell(Action::Heal, name, (placed.name, placed.host), &why);
        let Instance { number, reason, moved, .. } = placed.instance;
        let fresh = rollout.fresh(*number, reason.clone(), draft);
        let healing = Some(Healing { since: None, count: count.saturating_add(1), at: now });
        draft.order(
            placed.host,
            placed.name,
            Instance { wanted: Wanted::Run, healing, moved: *moved, ..fresh },
        );
    }
}

/// Notes since when a container is unhealthy. Returns that note when it is time to replace it.
fn watch(placed: &Placed<'_>, now: u64, draft: &mut Draft<'_>) -> Option<Healing> {
    let is_unhealthy =
        placed.report.phase == Phase::Running && placed.report.health == Some(Health::Unhealthy);
    let known = placed.instance.healing.unwrap_or_default();
    let since = is_unhealthy.then(|| known.since.unwrap_or(now).min(now));
    let is_forgotten = since.is_some_and(|since| since >= known.at + MEMORY);
    let healing = Healing { since, count: if is_forgotten { 0 } else { known.count }, ..known };
    if healing != known {
        draft.note(
            placed.host,
            placed.name,
            Instance { healing: Some(healing), ..placed.instance.clone() },
        );
    }
    let due = since? + (PAUSE << healing.count.min(16)).min(PAUSE_MAX);
    if now < due {
        draft.wake_at(due);
    }
    (now >= due).then_some(healing)
}

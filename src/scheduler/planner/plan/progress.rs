//! How many copies of a service may change now. `update` explains the terms.

use fleet_types::{Goal, OnFailure, RolloutStatus, Service, Standing, Trouble};

use super::roles::failed_takeover;
use super::view::{Placed, PlanningView};
use crate::reasons::Failure;

/// How far the update, move or restart of a service's copies is.
pub(super) struct RolloutProgress {
    /// How many more working copies may be taken out of service.
    pub turns: usize,
    /// How many more copies get their replacements created ahead of time.
    pub preparations: usize,
    /// Why a copy that has changed doesn't work. The others stay as they are then.
    pub failure: Option<Failure>,
    /// Whether all copies on hosts that are up have the new version, and have passed or failed their checks.
    pub are_all_checked: bool,
}

impl RolloutProgress {
    pub(super) fn of(view: &PlanningView<'_>, name: &str, service: &Service) -> Self {
        let fatal = fatal_failure(view, name, service);
        let is_halted = fatal.is_some();

        // These have left their hosts, and have no successors yet.
        let moving = view.leaving.iter().filter(|copy| {
            copy.instance.service == name
                && copy.standing == Standing::Up
                && view.is_wanted(copy)
                && view.successor(copy).is_none()
        });
        // These are replaced without a turn. A copy that works may be all that is left until they are back.
        let broken = copies_on_up_hosts(view, name)
            .filter(|copy| view.is_outdated(copy.instance) && !copy.is_working());
        let away = copies_away(view, service);
        let out_of_service =
            copies_coming_up(view, name).count() + moving.count() + broken.count() + away.len();

        let parallelism = service.policy().parallelism as usize;
        let turns = if service.goal == Goal::Created {
            usize::MAX
        } else if is_halted {
            0
        } else if parallelism == 0 {
            usize::MAX
        } else {
            parallelism.saturating_sub(out_of_service)
        };

        Self {
            turns,
            preparations: if is_halted { 0 } else { parallelism },
            failure: fatal
                .or_else(|| copies_coming_up(view, name).find_map(why_not_working))
                .or(away.into_iter().next()),
            are_all_checked: copies_on_up_hosts(view, name)
                .all(|copy| !view.is_outdated(copy.instance) && is_checked(copy)),
        }
    }
}

fn copies_on_up_hosts<'v, 'a>(
    view: &'v PlanningView<'a>,
    name: &str,
) -> impl Iterator<Item = &'v Placed<'a>> {
    view.copies(name).iter().filter(|copy| copy.standing == Standing::Up)
}

fn copies_coming_up<'v, 'a>(
    view: &'v PlanningView<'a>,
    name: &str,
) -> impl Iterator<Item = &'v Placed<'a>> {
    copies_on_up_hosts(view, name).filter(move |copy| is_coming_up(view, copy))
}

/// The copies whose data is on hosts that are not up. No other host can run them, and the rest may need each other.
fn copies_away(view: &PlanningView<'_>, service: &Service) -> Vec<Failure> {
    let state = view.state;
    let numbers = 1..=if service.has_copy_volumes() { service.replicas } else { 0 };
    let away = numbers.filter_map(|number| {
        let mut volumes = service.volumes_of_copy(number);
        let (volume, record) = volumes.find_map(|volume| state.volumes.get_key_value(&volume))?;
        (!record.is_up(state))
            .then(|| Failure::HostDown { host: record.host.clone(), volume: volume.clone() })
    });
    away.collect()
}

/// Whether a copy has changed, and the next one has to wait for it.
fn is_coming_up(view: &PlanningView<'_>, copy: &Placed<'_>) -> bool {
    let instance = copy.instance;
    !view.is_outdated(instance)
        && (instance.wanted.is_active() || instance.history.ended.is_some())
        && (!copy.is_ready() || copy.rollout_status() == Some(&RolloutStatus::Resting))
        && !copy.has_failed_update()
}

fn is_checked(copy: &Placed<'_>) -> bool {
    matches!(copy.rollout_status(), None | Some(RolloutStatus::Passed | RolloutStatus::Failed(_)))
}

fn why_not_working(copy: &Placed<'_>) -> Option<Failure> {
    if copy.rollout_status().is_some() {
        return copy.failure();
    }
    let trouble = Trouble::of(copy.instance, copy.report)?;
    Some(Failure::Unchecked { container: copy.name.to_owned(), trouble })
}

/// The failure that pauses an update or rolls it back, if there is one.
pub(super) fn fatal_failure(
    view: &PlanningView<'_>,
    name: &str,
    service: &Service,
) -> Option<Failure> {
    let goes_on = service.policy().on_failure == OnFailure::Continue;
    failure_over_limit(view, name, service).filter(|_| !goes_on)
}

/// If more copies have failed in an update than its policy tolerates: the failure of the first one.
pub(super) fn failure_over_limit(
    view: &PlanningView<'_>,
    name: &str,
    service: &Service,
) -> Option<Failure> {
    let copies = view.copies(name);
    let tolerated = copies.len() * service.policy().failures_a_million as usize / 1_000_000;
    let mut failed = copies
        .iter()
        .filter(|copy| copy.has_failed_update() && view.is_current(service, copy.instance));
    if failed.clone().count() <= tolerated {
        return failed_takeover(view, name, service);
    }
    failed.next()?.failure()
}

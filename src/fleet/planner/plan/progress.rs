//! How many copies of a service may change now.

use model::{Goal, OnFailure, RolloutStatus, Service, Standing, Trouble};

use super::view::{Placed, PlanningView};

/// The state of a service's change.
pub(super) struct RolloutProgress {
    /// How many more copies that work may be stopped or relieved.
    pub room: usize,
    /// How many more copies get their replacements ahead of time.
    pub ahead: usize,
    /// Why a copy that has changed doesn't work. The others stay as they are then.
    pub failure: Option<String>,
    /// Whether all copies on hosts that are up have the new version, and have passed or failed.
    pub is_judged: bool,
}

impl RolloutProgress {
    pub(super) fn of(view: &PlanningView<'_>, name: &str, service: &Service) -> Self {
        let copies = || view.copies(name).iter().filter(|it| it.standing == Standing::Up);
        let (mut changing, mut failure) = (0, breach(view, name, service));
        let is_halted = failure.is_some();
        for placed in copies().filter(|it| is_in_flux(view, it)) {
            changing += 1;
            let trouble = || {
                let trouble = Trouble::of(placed.instance, placed.report);
                trouble
                    .filter(|_| placed.rollout_status().is_none())
                    .map(|it| format!("{} {it}", placed.name))
            };
            failure = failure.or_else(|| placed.failure()).or_else(trouble);
        }
        let leaving = view.leaving.iter().filter(|it| it.instance.service == name);
        let missed = |it: &&Placed<'_>| view.is_wanted(it) && view.successor(it).is_none();
        changing += leaving.filter(|it| it.standing == Standing::Up).filter(missed).count();
        // These change at once. A copy that works may be all that is left until they are back.
        changing += copies().filter(|it| view.is_outdated(it.instance) && !it.is_at_work()).count();
        let room = match service.policy().parallelism as usize {
            _ if service.goal == Goal::Created => usize::MAX,
            _ if is_halted => 0,
            0 => usize::MAX,
            most => most.saturating_sub(changing),
        };
        let is_judged = copies().all(|it| {
            !view.is_outdated(it.instance)
                && matches!(
                    it.rollout_status(),
                    None | Some(RolloutStatus::Passed | RolloutStatus::Failed(_))
                )
        });
        let ahead = if is_halted { 0 } else { service.policy().parallelism as usize };
        Self { room, ahead, failure, is_judged }
    }
}

/// Whether a copy has changed, and the next one has to wait for it.
fn is_in_flux(view: &PlanningView<'_>, placed: &Placed<'_>) -> bool {
    let instance = placed.instance;
    !view.is_outdated(instance)
        && (instance.wanted.is_active() || instance.ended.is_some())
        && (!placed.is_ready() || placed.rollout_status() == Some(&RolloutStatus::Resting))
        && !placed.has_failed_update()
}

/// The failure that ends an update, if there is one.
pub(super) fn breach(view: &PlanningView<'_>, name: &str, service: &Service) -> Option<String> {
    excess(view, name, service).filter(|_| service.policy().on_failure != OnFailure::Continue)
}

/// If more copies have failed in an update than its policy allows: the first one, and why.
pub(super) fn excess(view: &PlanningView<'_>, name: &str, service: &Service) -> Option<String> {
    let (copies, policy) = (view.copies(name), service.policy());
    let counts = |it: &&Placed<'_>| it.has_failed_update() && view.is_current(service, it.instance);
    let mut failed = copies.iter().filter(counts);
    let allowed = copies.len() * policy.failures_a_million as usize / 1_000_000;
    let is_too_many = failed.clone().count() > allowed;
    failed.next().filter(|_| is_too_many)?.failure()
}

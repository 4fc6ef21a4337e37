//! Notes since when each service has been down, so that `status` reports a long wait, whatever its cause.

use fleet_types::reasons::{Call, Hold};
use fleet_types::{Goal, Phase, Service, Wanted};

use super::draft::Draft;
use super::view::{Placed, PlanningView};

pub(super) fn note(view: &PlanningView<'_>, draft: &mut Draft<'_>) {
    let stored = view.state.progress.get(view.name).map(|progress| &progress.down_since);
    for (name, service) in &view.project.services {
        if is_down(view, name, service) {
            let since = stored.and_then(|all| all.get(name)).copied().unwrap_or(view.state.now);
            draft.plan.progress.down_since.insert(name.clone(), since);
        }
    }
}

fn is_down(view: &PlanningView<'_>, name: &str, service: &Service) -> bool {
    let should_run = service.goal == Goal::Running
        && (service.replicas > 0 || service.is_global)
        && service.one_off_of.is_none()
        && !view.is_job(name);
    let retiring = view.leaving.iter().filter(|copy| copy.instance.wanted == Wanted::Retire);
    let retiring = retiring.filter(|copy| copy.instance.service == name);
    should_run && !view.copies(name).iter().chain(retiring).any(is_up)
}

/// A container that has ended, is paused or is on a host that is down has a problem of its own, or none.
fn is_up(copy: &Placed<'_>) -> bool {
    let Placed { instance, report, .. } = *copy;
    // A container that is being stopped gets no requests, however long its `pre_stop` takes.
    let hold = report.hold.as_ref().and_then(|reason| reason.kind.as_ref());
    let is_stopping = hold == Some(&Hold::Call(Call::Stop));
    matches!(report.phase, Phase::Running | Phase::Paused) && !is_stopping
        || instance.rollout.predecessor.is_some()
        || instance.wanted == Wanted::Keep
}

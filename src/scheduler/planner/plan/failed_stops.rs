//! Takes `stop` or `restart` back when a `pre_stop` has failed, and its container runs on.
//!
//! The hook may have been meant to save the container's state. Docker Compose then ends the command, so the services that the
//! container depends on keep running too. The records have to say the same: otherwise the service would count as stopped, would
//! not fail over, and the next `stop` would find nothing to do.

use std::collections::BTreeSet;

use fleet_types::{Goal, Standing, Wanted};

use super::draft::Draft;
use super::view::{Placed, PlanningView};

/// Returns whether there is such a container. The plan does nothing else then.
pub(super) fn take_back(view: &PlanningView<'_>, draft: &mut Draft<'_>) -> bool {
    let failed: Vec<_> = view.staying.values().flatten().filter(|copy| runs_on(copy)).collect();
    if failed.is_empty() {
        return false;
    }

    for copy in &failed {
        // The order keeps its id, so the report keeps the hook's error for the command.
        draft.edit_and_store(copy, |next| {
            next.wanted = Wanted::Run;
            next.options.needs_pre_stop = false;
            next.options.restart_if_started_at = None;
            next.rollout.check = None;
        });
    }

    let services = failed.iter().map(|copy| copy.instance.service.as_str());
    for name in with_running_dependencies(view, services.collect()) {
        if view.project.services.get(name).is_some_and(|service| service.goal == Goal::Stopped) {
            let record = draft.plan.record.get_or_insert_with(|| view.project.clone());
            record.services.entry(name.to_owned()).and_modify(|own| own.goal = Goal::Running);
        }
    }

    draft.mark_busy();
    draft.plan.progress.busy_services.extend(view.project.services.keys().cloned());
    true
}

fn runs_on(copy: &Placed<'_>) -> bool {
    let Placed { instance, report, .. } = *copy;
    let has_failed = report.failed_hook.as_ref().is_some_and(|hook| hook.order == instance.order);
    let is_same_run = instance.wanted == Wanted::Stop
        || instance.options.restart_if_started_at.as_ref() == Some(&report.started_at);
    instance.options.needs_pre_stop
        && has_failed
        && is_same_run
        && copy.standing == Standing::Up
        && copy.is_order_done()
        && report.phase.is_alive()
}

/// These services, and those that they depend on, unless these were stopped before.
fn with_running_dependencies<'a>(view: &PlanningView<'a>, mut next: Vec<&'a str>) -> Vec<&'a str> {
    let mut found = next.clone();
    let mut seen: BTreeSet<_> = next.iter().copied().collect();
    while let Some(name) = next.pop() {
        let Some(service) = view.project.services.get(name) else { continue };
        for needed in service.depends_on.keys().filter(|needed| seen.insert(needed)) {
            next.push(needed);
            if view.copies(needed).iter().any(|copy| copy.instance.wanted == Wanted::Run) {
                found.push(needed);
            }
        }
    }
    found
}

//! Ends an update: it is complete, or it is rolled back. Both change the project's record.

use std::collections::BTreeSet;

use fleet_types::api::Action;
use fleet_types::{Goal, OnFailure, Service, Setback, Standing};

use super::draft::Draft;
use super::progress::{failure_over_limit, fatal_failure};
use super::view::{Placed, PlanningView};
use crate::reasons::Cause;

/// Brings back the earlier version of each service whose update has failed. Returns whether there is one.
pub(super) fn roll_back(view: &PlanningView<'_>, draft: &mut Draft<'_>) -> bool {
    let (services, revision) = (&view.project.services, view.project.revision);
    let may = |service: &Service| {
        service.previous.is_some() && service.update.on_failure == OnFailure::Rollback
    };
    let mut changing = services.iter().filter(|(_, service)| may(service));
    let Some((failed, why)) =
        changing.find_map(|(name, service)| Some((name, fatal_failure(view, name, service)?)))
    else {
        return false;
    };
    let mut record = view.project.clone();
    for name in with_dependents(view, failed) {
        let (Some(service), is_job) = (services.get(name), view.project.is_job(name)) else {
            continue;
        };
        // A migration that has begun is never undone.
        let has_begun = || view.copies(name).iter().any(|copy| !view.is_outdated(copy.instance));
        let Some(previous) = service.previous.as_deref().filter(|_| !(is_job && has_begun()))
        else {
            continue;
        };
        let logs = view.copies(name).iter().map(|copy| &copy.report.last_lines);
        let last_lines = logs.max_by_key(|lines| lines.len()).cloned().unwrap_or_default();
        let mut restored = Service {
            goal: service.goal,
            skipped: service.skipped.clone(),
            started: if is_job { previous.started } else { service.started },
            restarted: service.restarted,
            restored_on: service.restored_on.clone(),
            rollback: service.rollback,
            is_restoring: true,
            setback: Some(Setback {
                revision,
                why: why.to_string(),
                has_gone_on: false,
                last_lines,
            }),
            ..previous.clone()
        };
        restored.keep_count(service);
        record.services.insert(name.to_owned(), restored);
        draft.log(Action::RollBack, name, (name, ""), &Cause::Failed(why.clone()));
    }
    if let Some(version) = record.history.last_mut() {
        version.failure = Some(Cause::RolledBack(why).to_string());
    }
    draft.mark_busy();
    draft.plan.progress.busy_services.extend(services.keys().cloned());
    draft.plan.record = Some(record);
    true
}

/// A service, and all that depend on it. Their new versions may need its new version.
fn with_dependents<'a>(view: &PlanningView<'a>, name: &'a str) -> BTreeSet<&'a str> {
    let (mut all, mut next) = (BTreeSet::from([name]), vec![name]);
    while let Some(needed) = next.pop() {
        let direct = view
            .project
            .services
            .iter()
            .filter(|(_, service)| service.depends_on.contains_key(needed));
        next.extend(
            direct
                .map(|(dependent, _)| dependent.as_str())
                .filter(|dependent| all.insert(dependent)),
        );
    }
    all
}

/// Records the failures of updates that pause or go on.
pub(super) fn note_failures(view: &PlanningView<'_>, draft: &mut Draft<'_>) {
    let project = view.project;
    for (name, service) in project.services.iter().filter(|(_, service)| service.is_changing()) {
        let goes_on =
            service.policy().on_failure == OnFailure::Continue && service.setback.is_none();
        let is_new =
            goes_on || project.history.last().is_some_and(|version| version.failure.is_none());
        let Some(why) = is_new.then(|| failure_over_limit(view, name, service)).flatten() else {
            continue;
        };
        let record = draft.plan.record.get_or_insert_with(|| project.clone());
        if let Some(service) = record.services.get_mut(name).filter(|_| goes_on) {
            service.setback = Some(Setback {
                revision: project.revision,
                why: why.to_string(),
                has_gone_on: true,
                last_lines: Vec::new(),
            });
        }
        if let Some(version) = record.history.last_mut() {
            version.failure.get_or_insert_with(|| why.to_string());
        }
    }
}

/// Forgets the earlier version of each service whose copies all have the new one, and have passed.
pub(super) fn complete(view: &PlanningView<'_>, draft: &mut Draft<'_>) {
    let is_through = |copy: &Placed<'_>| {
        !view.is_outdated(copy.instance) && copy.instance.rollout.check.is_none()
    };
    for (name, service) in view.project.services.iter().filter(|(_, service)| service.is_changing())
    {
        let mut copies =
            view.copies(name).iter().filter(|copy| copy.standing == Standing::Up).peekable();
        let has_proof = copies.peek().is_some() || service.replicas == 0 && !service.is_global;
        let has_new_routes =
            service.previous.as_ref().is_some_and(|previous| previous.routes != service.routes);
        let works = |copy: &Placed<'_>| !view.is_outdated(copy.instance) && copy.is_ready();
        let is_first = has_new_routes && !service.has_worked && copies.clone().any(works);
        let is_complete = if service.cron.is_some() {
            // Its runs prove nothing, but it goes back with a dependency that fails.
            let mut dependencies =
                service.depends_on.keys().filter_map(|other| view.project.services.get(other));
            !dependencies.any(Service::is_changing)
        } else {
            has_proof && service.goal == Goal::Running && copies.all(is_through)
        };
        if !is_complete && !is_first {
            continue;
        }
        let record = draft.plan.record.get_or_insert_with(|| view.project.clone());
        if let Some(service) = record.services.get_mut(name) {
            service.has_worked = !is_complete;
            if is_complete {
                (service.previous, service.is_restoring) = (None, false);
            }
        }
    }
}

//! Ends an update: it is complete, or it is rolled back. Both change the project's record.
//!
//! A failed service takes its whole release back, which is all that the same `up` has changed. [`why_kept`] has the
//! exceptions. No rollback starts an old image on data that a new one may have changed: the update pauses instead.
//!
//! A migration is a service that must finish before another one starts. It is never rolled back, and only `parallelism` of its
//! `update_config` applies. It also keeps its new version if a service that waits for it does. If services other than migrations
//! keep their new version, `history` calls the earlier version `partly back`.
//!
//! A service that didn't work before the update is replaced all at once. If an update pauses, or waits for a failed migration,
//! nothing is rolled back, and `up` and the web UI list the services that already have the new version.

use std::collections::{BTreeMap, BTreeSet};

use fleet_types::api::Action;
use fleet_types::deployed_secrets::OlderSecrets;
use fleet_types::reasons::{Explanation as _, Sentence};
use fleet_types::{Goal, KeptServices, OnFailure, Service, Setback, Standing, Version, WhyKept};

use super::draft::Draft;
use super::progress::{failure_over_limit, fatal_failure};
use super::view::{Placed, PlanningView};
use crate::reasons::Cause;

/// Brings back the earlier version of a release in which an update has failed. Returns whether there is one.
pub(super) fn roll_back(view: &PlanningView<'_>, draft: &mut Draft<'_>) -> bool {
    let (services, revision) = (&view.project.services, view.project.revision);
    let mut changing = changing(view).into_iter().filter(|(_, service)| may_roll_back(service));
    let Some((failed, why)) = changing.find_map(|(name, service)| {
        let why = fatal_failure(view, name, service)?;
        (!meets_changed_data(view, name, service)).then_some((name, why))
    }) else {
        return false;
    };

    let mut record = view.project.clone();
    let fates = fates(view, failed);
    let mut older_secrets = OlderSecrets::default();
    for (&name, _) in fates.iter().filter(|(_, kept)| kept.is_none()) {
        let Some(service) = services.get(name) else { continue };
        let Some(previous) = service.previous.as_deref() else { continue };

        // The rollback removes the failed containers, so the record keeps the longest of their logs.
        let logged = view.copies(name).iter().filter(|copy| !copy.report.last_lines.is_empty());
        let logged = logged.max_by_key(|copy| copy.report.last_lines.len());
        let mut restored = Service {
            goal: service.goal,
            skipped: service.skipped.clone(),
            started: if view.is_job(name) { previous.started } else { service.started },
            restarted: service.restarted,
            restored_on: service.restored_on.clone(),
            restored_copy: service.restored_copy,
            rollback: service.rollback,
            is_restoring: true,
            is_restored: true,
            setback: Some(Setback {
                revision,
                why: why.sentence(),
                has_gone_on: false,
                last_lines: logged.map_or_default(|copy| copy.report.last_lines.clone()),
                container: logged.map(|copy| copy.name.to_owned()),
                older_secrets: previous.older_secrets.clone(),
            }),
            older_secrets: BTreeSet::new(),
            ..previous.clone()
        };
        restored.keep_count(service);
        older_secrets.add(name, &previous.older_secrets);
        record.services.insert(name.to_owned(), restored);
        draft.log(Action::RollBack, name, (name, ""), &Cause::Failed(why.clone()));
    }

    if let Some(version) = record.history.last_mut() {
        note_kept(version, &fates);
        let cause = Cause::RolledBack(why);
        let text = format!("{cause}{}{older_secrets}", version.kept);
        version.failure = Some(Sentence::quoting(text, cause.quoted_error()));
        version.failed_service = Some(failed.to_owned());
    }

    record.end_releases();
    draft.mark_busy();
    draft.plan.progress.busy_services.extend(services.keys().cloned());
    draft.plan.record = Some(record);
    true
}

fn may_roll_back(service: &Service) -> bool {
    service.previous.is_some() && service.update.on_failure == OnFailure::Rollback
}

/// Whether only its data keeps a failed service from going back.
pub(super) fn is_paused_for_data(view: &PlanningView<'_>, name: &str, service: &Service) -> bool {
    may_roll_back(service) && meets_changed_data(view, name, service)
}

/// Whether the old image of a service would get data that a new image has had: its own, that of another user of its volumes,
/// or that of its database.
fn meets_changed_data(view: &PlanningView<'_>, name: &str, service: &Service) -> bool {
    if !has_new_image(service) {
        return false;
    }
    if may_have_migrated(view, name, service) {
        return true;
    }
    if !service.may_own_data() {
        return false;
    }

    let mut all = view.project.services.iter();
    all.any(|(other_name, other)| {
        let shares_data = if other_name == name {
            has_data(view, name, service)
        } else {
            !other.placement.volumes.is_disjoint(&service.placement.volumes)
        };
        shares_data && has_new_image(other) && has_left_previous(view, other_name, other)
    })
}

/// Whether a migration or the application itself may have changed its database, and no old replica has run on the result.
fn may_have_migrated(view: &PlanningView<'_>, name: &str, service: &Service) -> bool {
    let runs_old = |copy: &Placed<'_>| {
        copy.instance.rollout.predecessor.is_some()
            || view.is_outdated(copy.instance) && copy.report.phase.is_alive()
    };
    view.project.may_migrate(name)
        && !view.is_job(name)
        && has_left_previous(view, name, service)
        && !view.copies(name).iter().any(runs_old)
}

fn has_new_image(service: &Service) -> bool {
    service.previous.as_ref().is_some_and(|previous| previous.image.id != service.image.id)
}

/// Many images declare a volume that nothing ever writes to.
fn has_data(view: &PlanningView<'_>, name: &str, service: &Service) -> bool {
    let is_empty = |copy: &Placed<'_>| {
        view.state.has_only_empty_volumes(service, copy.host, copy.instance, copy.report)
    };
    service.has_volumes()
        || service.placement.home.is_some()
        || !view.copies(name).iter().all(is_empty)
}

/// Whether a container of another version than the last good one was ordered to run. That may be the version of an earlier
/// update, which has paused.
fn has_left_previous(view: &PlanningView<'_>, name: &str, service: &Service) -> bool {
    let Some(previous) = &service.previous else { return false };
    view.copies(name).iter().any(|copy| {
        // A container that has ended has no template.
        let template = &copy.instance.spec.template;
        let is_other = if template.is_empty() {
            !view.is_outdated(copy.instance)
        } else {
            *template != previous.template
        };
        is_other && !copy.is_unstarted()
    })
}

/// The services with an update. Each follows its dependencies, whose failure may be the cause of its own.
fn changing<'a>(view: &PlanningView<'a>) -> Vec<(&'a str, &'a Service)> {
    let services = &view.project.services;
    if !services.values().any(Service::is_changing) {
        return Vec::new();
    }

    let all = view.project.in_order().into_iter();
    let all = all.filter_map(|name| Some((name, services.get(name)?)));
    all.filter(|(_, service)| service.is_changing()).collect()
}

/// The services that a failure concerns, each with the reason why it doesn't go back, if there is one.
type Fates<'a> = BTreeMap<&'a str, Option<WhyKept>>;

fn fates<'a>(view: &PlanningView<'a>, failed: &'a str) -> Fates<'a> {
    let services = &view.project.services;
    let Some(culprit) = services.get(failed) else { return Fates::new() };
    let dependents = with_dependents(view, failed);
    let concerned = services.iter().filter(|(name, service)| {
        let is_updating = service.previous.is_some() && service.is_changing();
        service.release.is_some() && service.release_revision() == culprit.release_revision()
            || is_updating && dependents.contains(name.as_str())
    });
    let mut fates: Fates<'a> = concerned
        .map(|(name, service)| (name.as_str(), why_kept(view, name, service, culprit)))
        .collect();
    fates.insert(failed, None);
    // A service that keeps its new version must not start without its new migration.
    for name in view.project.in_order().into_iter().rev() {
        let kept = services.get(name).filter(|_| matches!(fates.get(name), Some(Some(_))));
        let needed = kept.into_iter().flat_map(|service| service.depends_on.keys());
        for job in needed.filter(|other| view.is_job(other) && !dependents.contains(other.as_str()))
        {
            fates.entry(job).and_modify(|fate| *fate = fate.or(Some(WhyKept::Awaited)));
        }
    }
    fates
}

/// Why a service doesn't go back with `culprit`, whose update has failed.
fn why_kept(
    view: &PlanningView<'_>,
    name: &str,
    service: &Service,
    culprit: &Service,
) -> Option<WhyKept> {
    let is_job = view.is_job(name);
    let has_begun = service.awaits_release()
        || view
            .copies(name)
            .iter()
            .any(|copy| !view.is_outdated(copy.instance) && (is_job || !copy.is_unstarted()));

    match service.previous.as_deref() {
        _ if is_job && has_begun => Some(WhyKept::Migration),
        None => Some(WhyKept::NoEarlierVersion),
        Some(_) if !has_begun && !has_left_previous(view, name, service) => None,
        Some(_) if service.update.on_failure != OnFailure::Rollback => Some(WhyKept::Policy),
        Some(_) if meets_changed_data(view, name, service) => Some(WhyKept::Data),
        Some(previous) => endangers_data(previous, service, culprit).then_some(WhyKept::Data),
    }
}

/// Whether the way back may lose a volume or a replica that the new version has written to.
fn endangers_data(old: &Service, new: &Service, culprit: &Service) -> bool {
    // A worker has the image or a volume of its application, and a database has neither.
    let is_same_application = new.image.id == culprit.image.id
        || !new.placement.volumes.is_disjoint(&culprit.placement.volumes);
    let has_new_data = new.replicas > old.replicas
        || !new.all_volumes().is_subset(&old.all_volumes())
        || !old.may_own_data();
    new.may_own_data() && has_new_data && (!is_same_application || new.has_copy_volumes())
}

fn note_kept(version: &mut Version, fates: &Fates<'_>) {
    let kept = &mut version.kept.0;
    kept.retain(|name, _| !fates.contains_key(name.as_str()));
    let removed = version.changes.iter().filter(|(_, image)| image.is_none());
    let removed = removed.map(|(name, _)| (name.clone(), WhyKept::Removed));
    let present = fates.iter().filter_map(|(name, why)| Some(((*name).to_owned(), (*why)?)));
    kept.extend(present.chain(removed).take(KeptServices::MAX.saturating_sub(kept.len())));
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
    for (name, service) in changing(view) {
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
                why: why.sentence(),
                has_gone_on: true,
                ..Setback::default()
            });
        }
        if let Some(version) = record.history.last_mut().filter(|last| last.failure.is_none()) {
            version.failure = Some(why.sentence());
            version.failed_service = Some(name.to_owned());
        }
    }
}

/// Ends the update of each service whose copies all have the new version, and have passed. The last one ends its release.
pub(super) fn complete(view: &PlanningView<'_>, draft: &mut Draft<'_>) {
    for (name, service) in view.project.services.iter().filter(|(_, service)| service.is_changing())
    {
        let mut copies =
            view.copies(name).iter().filter(|copy| copy.standing == Standing::Up).peekable();
        let has_proof = copies.peek().is_some() || service.replicas == 0 && !service.is_global;
        let has_new_routes =
            service.previous.as_ref().is_some_and(|previous| previous.routes != service.routes);
        let is_first = has_new_routes
            && !service.has_worked
            && copies.clone().any(|copy| !view.is_outdated(copy.instance) && copy.is_ready());
        let is_complete = if service.cron.is_some() {
            // Its runs prove nothing, but it goes back with a dependency that fails.
            let mut dependencies =
                service.depends_on.keys().filter_map(|other| view.project.services.get(other));
            !dependencies.any(Service::is_changing)
        } else {
            has_proof && service.goal == Goal::Running && copies.all(|copy| is_through(view, copy))
        };
        if !is_complete && !is_first {
            continue;
        }

        let record = draft.plan.record.get_or_insert_with(|| view.project.clone());
        if let Some(service) = record.services.get_mut(name) {
            service.has_worked = !is_complete;
            if is_complete {
                end_update(service);
            }
        }
    }

    if !draft.plan.record.as_ref().unwrap_or(view.project).released_services().is_empty() {
        draft.plan.record.get_or_insert_with(|| view.project.clone()).end_releases();
    }
}

/// Whether a copy has the new version, and no rollout check is left.
fn is_through(view: &PlanningView<'_>, copy: &Placed<'_>) -> bool {
    !view.is_outdated(copy.instance) && copy.instance.rollout.check.is_none()
}

fn end_update(service: &mut Service) {
    service.is_restoring = false;
    match &mut service.release {
        Some(part) => part.passed = Some(service.template.clone()),
        None => service.previous = None,
    }
}

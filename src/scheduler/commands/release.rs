//! Which services an `up` joins into one release, and the version to which each would go back (pure).

use std::collections::BTreeSet;

use fleet_types::api::Change;
use fleet_types::{OnFailure, Project, ReleasePart, Service};

use super::history::is_same;

/// The version to which an update from `old` to `new` goes back if it fails.
pub(super) fn fallback(old: &Service, new: &Service, works: bool) -> Option<Box<Service>> {
    // A job on a schedule may not have been due yet.
    let is_good = works || old.is_restoring || old.cron.is_some();
    if needs_new_containers(old, new) {
        let unfinished = old.previous.clone().filter(|_| !old.awaits_release());
        unfinished.or_else(|| is_good.then(|| Box::new(settled(old))))
    } else {
        old.previous.clone()
    }
}

fn needs_new_containers(old: &Service, new: &Service) -> bool {
    old.template != new.template
        || old.recreated != new.recreated
        || old.is_singleton != new.is_singleton
        || old.container_name != new.container_name
}

/// A service without the state of its update.
fn settled(service: &Service) -> Service {
    Service {
        release: None,
        previous: None,
        has_worked: false,
        is_restoring: false,
        setback: None,
        ..service.clone()
    }
}

/// Marks the services that an `up` has changed. If it takes an unfinished update over, it takes over the whole release.
pub(super) fn begin(before: Option<&Project>, project: &mut Project, change: &Change) {
    let Change::Up(deployment) = change else { return };
    let earlier = |name: &String| before?.services.get(name);
    let unfinished = deployment.services.keys().filter_map(earlier).filter(|old| old.is_changing());
    let taken_over: BTreeSet<_> = unfinished.filter_map(Service::release_revision).collect();
    let jobs = before.map_or_default(Project::jobs);
    let part = ReleasePart { revision: project.revision, passed: None };
    for (name, new) in &mut project.services {
        let Some(old) = earlier(name) else {
            new.release = new.one_off_of.is_none().then(|| part.clone());
            continue;
        };
        let is_taken_over = old.release_revision().is_some_and(|own| taken_over.contains(&own));
        new.release = if needs_new_containers(old, new) {
            if is_taken_over
                && may_pass_over(old, before.is_some_and(|own| own.may_migrate(name)))
                && !jobs.contains(name.as_str())
            {
                new.previous.clone_from(&old.previous);
            }
            Some(part.clone())
        } else if is_taken_over {
            old.release.clone().map(|own| ReleasePart { revision: part.revision, ..own })
        } else if !deployment.services.contains_key(name) {
            continue;
        } else if old.previous.is_some() && !old.awaits_release() {
            Some(part.clone())
        } else if is_same(Some(old), Some(new)) {
            old.release.clone()
        } else {
            // Only settings such as routes have changed, so no copy has anything to pass.
            new.previous = Some(Box::new(settled(old)));
            Some(ReleasePart { passed: Some(new.template.clone()), ..part })
        };
    }
    project.end_releases();
}

/// Whether a rollback may lead to the version before this one, although all copies have had this one. The routes
/// must be equal, because those of the earlier version are served until a new copy works. So must the images, if this one may have
/// migrated a database.
fn may_pass_over(service: &Service, may_migrate: bool) -> bool {
    service.previous.as_ref().is_some_and(|previous| {
        previous.routes == service.routes && (!may_migrate || previous.image.id == service.image.id)
    }) && service.update.on_failure == OnFailure::Rollback
        && !service.may_own_data()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rollback_never_passes_over_an_image_that_has_run() {
        for (image, expected) in [("1", true), ("2", false)] {
            let service =
                serde_json::json!({"image": {"id": image}, "previous": {"image": {"id": "1"}}});
            assert_eq!(
                may_pass_over(&serde_json::from_value(service).unwrap(), true),
                expected,
                "{image}"
            );
        }
    }
}

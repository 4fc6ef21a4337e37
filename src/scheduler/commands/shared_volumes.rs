//! Makes a singleton of a service whose only replica writes to a volume that all hosts reach (pure).
//!
//! A host that is cut off from the cluster may still reach the file server, so its replica would write beside the
//! replacement. The servers decide this, and not the command line. So it also holds for an older command line, and for
//! a project that an earlier release has stored.
//!
//! The result follows from the rest of the record, so it is computed again after each command, and is no part of a version.

use std::collections::{BTreeMap, BTreeSet};

use fleet_types::template::Template;
use fleet_types::{Project, Service, State, Volume, VolumePattern, Wanted};
use record::{Raw, Record as _};

use crate::mounts::{writable_volumes_from, written_sources};

/// Returns the record of a project with its implied singletons, if an earlier release has stored it without them.
pub fn with_implied_singletons(
    state: &State,
    name: &str,
    blob: impl Fn(&str) -> Option<Raw>,
) -> Option<Project> {
    let stored = state.projects.get(name)?;
    let mut project = stored.clone();
    review(state, name, &mut project, blob);
    (project != *stored).then_some(project)
}

/// Decides for each service whether it is an implied singleton, and notes which volumes belong to plugins.
pub(super) fn review(
    state: &State,
    name: &str,
    project: &mut Project,
    blob: impl Fn(&str) -> Option<Raw>,
) {
    if project.is_ending {
        return;
    }

    let templates: BTreeMap<_, _> = (project.services.iter())
        .filter_map(|(name, service)| Some((name.clone(), template_with_volumes(service, &blob)?)))
        .collect();
    let all = templates.iter().map(|(name, template)| (name, &project.services[name], template));
    let writers = writers(name, &all, &project.volumes);

    for (service_name, service) in &mut project.services {
        // A failed update goes back to this version without a command.
        if let Some(previous) = &mut service.previous
            && let Some(template) = template_with_volumes(previous, &blob)
        {
            imply_singleton(previous, &template, &project.volumes, &writers);
        }

        let Some(template) = templates.get(service_name) else { continue };
        note_plugins(template, &mut project.volumes);
        // A new container would run a finished job again, which no command has asked for.
        if service.is_singleton || !has_ended(state, name, service_name, service) {
            imply_singleton(service, template, &project.volumes, &writers);
        }
    }
}

/// The first container of each service that may write to a remote volume. `volumes_from` passes that on, also in chains.
pub(super) fn writers<'a>(
    project: &str,
    services: &(impl Iterator<Item = (&'a String, &'a Service, &'a Template)> + Clone),
    volumes: &BTreeMap<String, Volume>,
) -> BTreeSet<String> {
    let mut writers = BTreeSet::new();
    loop {
        let count = writers.len();
        for (name, service, template) in services.clone() {
            if writes_remotely(service, template, volumes, &writers) {
                writers.insert(service.container(project, name, 1));
            }
        }
        if writers.len() == count {
            return writers;
        }
    }
}

fn writes_remotely(
    service: &Service,
    template: &Template,
    volumes: &BTreeMap<String, Volume>,
    writers: &BTreeSet<String>,
) -> bool {
    let mounts_one = written_sources(template).any(|source| {
        let own = service.placement.copy_volumes.get(&VolumePattern(source.to_owned()));
        own.or(volumes.get(source)).is_some_and(|volume| volume.is_remote)
    });
    mounts_one || writable_volumes_from(template).any(|container| writers.contains(container))
}

/// Makes a service an implied singleton, or ends that. One with `x-singleton: true` stays as it is.
pub(super) fn imply_singleton(
    service: &mut Service,
    template: &Template,
    volumes: &BTreeMap<String, Volume>,
    writers: &BTreeSet<String>,
) {
    if service.is_declared_singleton() {
        return;
    }

    let has_one_replica = service.replicas <= 1
        && !service.is_global
        && service.one_off_of.is_none()
        && service.cron.is_none()
        && service.upkeep.autoscale.is_none();
    service.is_singleton = has_one_replica
        && !service.allows_several_writers
        && writes_remotely(service, template, volumes, writers);
    service.is_singleton_implied = service.is_singleton;
}

/// Decodes the template of a service, unless that can have no named volumes.
fn template_with_volumes(
    service: &Service,
    blob: impl Fn(&str) -> Option<Raw>,
) -> Option<Template> {
    if !service.has_volumes() && service.placement.with.is_empty() {
        return None;
    }
    Template::decode(&blob(&service.template)?.0).ok()
}

fn note_plugins(template: &Template, volumes: &mut BTreeMap<String, Volume>) {
    for (name, declared) in &template.volumes {
        if let Some(volume) = volumes.get_mut(name) {
            volume.has_plugin = !["", "local"].contains(&declared.driver.as_str());
        }
    }
}

/// Whether a service has containers, all of them have ended, and no command has started them since.
fn has_ended(state: &State, project: &str, name: &str, service: &Service) -> bool {
    let assignments = state.assignments.get(project).into_iter().flat_map(BTreeMap::values);
    let instances = assignments.flat_map(|assignment| assignment.instances.values());
    let mut replicas = instances.filter(|instance| instance.service == name).peekable();
    let last_start = service.started.max(service.restarted);

    replicas.peek().is_some()
        && replicas
            .all(|replica| replica.wanted == Wanted::Keep && last_start <= replica.basis.revision)
}

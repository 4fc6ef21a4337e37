//! Gives a project another home host, and remembers the one with its data (pure). `transfers` finds the data that has
//! to follow.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use fleet_types::api::Change;
use fleet_types::template::{DeliveryKind, Template};
use fleet_types::{DataHome, Goal, Host, Project, Standing, State};
use record::{Raw, Record as _};

use super::change::{Given, blob_id};
use super::refusal::{Refusal, refuse};
use crate::mounts::mounted_paths;

pub(super) fn set(state: &State, project: &mut Project, host: &str) -> Result<(), Refusal> {
    let is_new = project.home != host || state.has_lost_home(project);
    let record = candidate(state, host, is_new)?;
    if is_new {
        project.home_since = Some(project.revision);
    }
    (project.home, project.home_id) = (host.to_owned(), Some(record.id.clone()));
    Ok(())
}

/// The services with a copy that has not ended, whatever its health is.
pub(super) fn lasting<'a>(state: &'a State, project: &str) -> BTreeSet<&'a str> {
    let mut services = BTreeSet::new();
    for (host, assignment) in state.assignments.get(project).into_iter().flatten() {
        let status = state.statuses.get(project).and_then(|all| all.get(host));
        for (container, instance) in &assignment.instances {
            let report = status.and_then(|status| status.reports.get(container));
            if instance.history.ended.is_none()
                || report.is_some_and(|report| report.phase.is_alive())
            {
                services.insert(instance.service.as_str());
            }
        }
    }
    services
}

/// Lets the services follow the read-only paths on the project's home host, and returns their new templates. The user may
/// clear the old host at once. A service that has ended stays as it is, because a new template would run it again.
pub(super) fn move_originals(
    project: &mut Project,
    lasting: &BTreeSet<&str>,
    given: &Given<'_>,
) -> BTreeMap<String, Raw> {
    let jobs: BTreeSet<_> = project.jobs().into_iter().map(str::to_owned).collect();
    let mut blobs = BTreeMap::new();
    for (name, service) in &mut project.services {
        let lasts = lasting.contains(name.as_str())
            || service.goal != Goal::Running
            || service.cron.is_some();
        if !lasts || service.one_off_of.is_some() || jobs.contains(name) {
            continue;
        }
        let stored = (given.blob)(&service.template);
        let Some(mut template) = stored.and_then(|raw| Template::decode(&raw.0).ok()) else {
            continue;
        };
        let read_only =
            template.deliveries.iter_mut().filter(|own| own.kind == DeliveryKind::ReadOnly);
        let originals = read_only.filter_map(|delivery| delivery.original.as_mut());
        let mut has_changed = false;
        for original in originals.filter(|original| original.host != project.home) {
            original.host.clone_from(&project.home);
            has_changed = true;
        }
        if has_changed {
            // The new template must not count as an unfinished update from the version before.
            if service.awaits_release() {
                service.previous = None;
                service.release = None;
            }
            let raw = Raw::of(&template);
            service.template = blob_id(&project.salt, &raw);
            blobs.insert(service.template.clone(), raw);
        }
    }
    blobs
}

/// Gives a project that is not deployed another home host. Its data doesn't move.
///
/// # Errors
///
/// If that host can't be a home host.
pub fn move_data_home(state: &State, home: &DataHome, host: &str) -> Result<DataHome, Refusal> {
    let id = candidate(state, host, true)?.id.clone();
    Ok(DataHome { host: host.to_owned(), id, ..home.clone() })
}

fn candidate<'a>(state: &'a State, host: &str, is_new: bool) -> Result<&'a Host, Refusal> {
    let Some(record) = state.hosts.get(host) else {
        return refuse(format!("there is no host {host:?} with a Docker Engine"));
    };
    if state.standing(host) != Standing::Up {
        return refuse(format!("{host} is down"));
    }
    if is_new && state.is_drained(host) {
        return refuse(format!("{host} is drained; \"portolan node activate {host}\" ends that"));
    }
    Ok(record)
}

/// Where the writable paths of the project `name` are, when a command has made it `after`. `None` if it has never had any.
pub fn data_home<'a>(
    state: &State,
    (name, after): (&str, &Project),
    change: &Change,
    blob: impl Fn(&str) -> Option<&'a Raw>,
) -> Option<DataHome> {
    // The command may remove the last service with data from a project of an earlier release.
    let (before, known) = (state.projects.get(name), state.data_homes.get(name));
    let services = before.into_iter().chain([after]).flat_map(|project| project.services.values());
    let templates: BTreeSet<_> =
        services.filter(|service| service.needs_home()).map(|service| &service.template).collect();
    let mut paths = BTreeSet::new();
    for template in templates.into_iter().filter_map(|id| Template::decode(&blob(id)?.0).ok()) {
        let written = mounted_paths(&template).filter(|(_, is_written)| *is_written);
        paths.extend(written.map(|(path, _)| path.to_owned()));
    }
    // A service that is removed leaves its data behind, and may come back.
    let former = known.into_iter().flat_map(|home| home.paths.difference(&paths));
    let paths: BTreeSet<_> =
        paths.iter().chain(former).take(DataHome::PATHS_MAX).cloned().collect();
    if paths.is_empty() {
        return None;
    }
    let sent = if let Change::Up(sent) = change { sent.data_folder.clone() } else { None };
    // Earlier releases have had such paths only beside the Compose file.
    let beside_file =
        || Some(Path::new(before?.config_files.first()?).parent()?.display().to_string());
    Some(DataHome {
        host: after.home.clone(),
        id: after.home_id.clone().or_else(|| Some(state.hosts.get(&after.home)?.id.clone()))?,
        folder: sent.or_else(|| known?.folder.clone()).or_else(beside_file),
        paths,
    })
}

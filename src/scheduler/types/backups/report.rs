//! What `status`, the alerts and the web interface say of backups (pure).

use std::collections::BTreeSet;

pub use units::size::in_sentence as size;

use super::commands::ServiceBackup;
use super::jobs::{Job, Task, jobs};
use super::records::{Settings, deployed};
use super::saved::{Part, Saved};
use crate::problem::Problem;
use crate::state::State;

/// Maximum number of services with a line in `status`, and of the names in one line.
const NAMED_MAX: usize = 10;

/// The services with a volume or with `x-backup`.
pub fn services(state: &State) -> Vec<ServiceBackup> {
    let mut all = Vec::new();
    for (project, record) in &state.projects {
        for (name, service) in record.services.iter().filter(|(_, own)| own.one_off_of.is_none()) {
            let (every, placement) =
                (service.upkeep.backup.as_ref().map(|rule| rule.every), &service.placement);
            if every.is_none() && !service.has_volumes() && placement.stays.is_none() {
                continue;
            }
            let name = format!("{project}/{name}");
            let last = state.backups.services.get(&name).map(|record| record.last.clone());
            let last = last.filter(|last| !last.place.is_lost(state));
            let failure = state
                .backups
                .attempts
                .get(&format!("service/{name}"))
                .and_then(|all| all.failure.clone());
            let stored = state.backups.services.get(&name);
            let tested = stored.and_then(|record| record.tested);
            let test_failure = stored.and_then(|record| record.test_failure.clone());
            let test_depth = stored.and_then(|record| record.test_depth);
            all.push(ServiceBackup {
                name,
                every,
                last,
                failure,
                tested,
                test_depth,
                test_failure,
            });
        }
    }
    all
}

/// The time of the last backup of a volume with these users, and the volume's size then.
pub fn last_of_volume(state: &State, volume: &str, users: &BTreeSet<String>) -> Option<(u64, u64)> {
    let all = users.iter().filter_map(|user| {
        let last = &state
            .backups
            .services
            .get(user)
            .filter(|record| !record.last.place.is_lost(state))?
            .last;
        let copy = deployed(state, user).and_then(|service| service.copy_with_volume(volume));
        let (_, bytes) =
            last.parts.iter().find(|(part, _)| part.volume_of(copy).as_deref() == Some(volume))?;
        Some((last.time, *bytes))
    });
    all.max()
}

/// The jobs that have failed, are late or have a doubtful result, each with its name.
pub fn problems(state: &State, now: u64) -> Vec<(String, Problem)> {
    let all = jobs(state).into_iter();
    all.filter_map(|(name, job)| problem(state, &name, &job, now).map(|found| (name, found)))
        .collect()
}

fn problem(state: &State, name: &str, job: &Job, now: u64) -> Option<Problem> {
    let failed = |failure| Problem::Backup { job: job.task.to_string(), failure };
    let damage = match &job.task {
        Task::Tidy(..) => return None,
        // A test by hand counts too, so the service's record has the outcome.
        Task::Test(service) => {
            return Some(failed(Some(state.backups.services.get(service)?.test_failure.clone()?)));
        }
        Task::Check(Some(place)) => place.record(state)?.damage.clone(),
        Task::Check(None) => state.backups.settings.history().damage,
        Task::Service(..) | Task::Cluster | Task::Prune(_) => None,
    };
    if let Some(damage) = damage {
        return Some(failed(Some(format!("{damage}. Run \"portolan backup repair\""))));
    }
    if let Some(attempts) = state.backups.attempts.get(name) {
        // The failure of a service on its former host says nothing of the present one.
        let has_moved = matches!(job.task, Task::Service(..)) && attempts.basis != job.basis;
        if attempts.failure.is_some() && !has_moved || job.is_late(attempts, now) {
            return Some(failed(attempts.failure.clone()));
        }
    }
    let service = name.strip_prefix("service/")?;
    let last = &state.backups.services.get(service)?.last;
    let warning = if last.place.is_lost(state) {
        "has left the fleet with the host that kept it; a new one begins within a minute".to_owned()
    } else {
        doubts(service, last)?
    };
    Some(Problem::BackupWarning { job: job.task.to_string(), warning })
}

/// What follows "the backup of SERVICE" if that is doubtful.
pub fn doubts(service: &str, last: &Saved) -> Option<String> {
    let why = last.warning()?;
    Some(format!(
        "may lack data: {why}. If nothing is missing, run \"portolan backup now --accept {service}\""
    ))
}

/// Sentences on how the last backup of a service was made.
pub fn circumstances(service: &str, last: &Saved) -> Vec<String> {
    let host = &last.place.owner.name;
    let mut notes = Vec::new();
    if last.lacked_room {
        notes.push(format!(
            "{host} has no room for a working copy of {service}, so its pause lasts until the changed files are at the target: {} ms.",
            last.paused_millis
        ));
    }
    if last.shares_disk {
        notes.push(format!("The backups of {service} are on the same disk of {host} as its data, and would be lost with it."));
    }
    notes
}

/// Sentences on the last backups, and on the data that has none.
pub fn notes(state: &State) -> Vec<String> {
    let services = services(state);
    let saved: Vec<_> =
        services.iter().filter_map(|own| Some((&own.name, own.last.as_ref()?))).collect();
    let mut notes = Vec::new();
    if state.backups.settings.is_drill {
        notes.extend(drill_notes(&state.backups.settings));
    }
    for (name, last) in saved.iter().take(NAMED_MAX) {
        let parts: Vec<_> =
            last.parts.iter().map(|(part, bytes)| format!("{part} ({})", size(*bytes))).collect();
        notes.push(format!(
            "{name} was backed up {} ago: {}.",
            age(state.now, last.time),
            parts.join(", ")
        ));
        notes.extend(circumstances(name, last));
    }
    if saved.len() > NAMED_MAX {
        notes.push("\"portolan backup ls\" lists all backups.".to_owned());
    }
    if state.backups.settings.target.is_none() && services.iter().any(|own| own.every.is_some()) {
        let text = "Backups go to other hosts of the fleet, and so share its site. \"portolan backup target set\" chooses another place.";
        notes.push(text.to_owned());
    }
    let covered: Vec<_> =
        saved.iter().flat_map(|(_, last)| &last.parts).map(|(part, _)| part).collect();
    let mut lacking = BTreeSet::new();
    for (project, record) in &state.projects {
        let paths = state.data_homes.get(project).into_iter().flat_map(|home| &home.paths);
        let mut parts: Vec<_> = paths.cloned().map(Part::Path).collect();
        for (name, service) in &record.services {
            let last = saved.iter().find(|(own, _)| own.split_once('/') == Some((project, name)));
            // The output of a command stands for all volumes of its service.
            if last.is_none_or(|(_, last)| last.parts.iter().all(|(part, _)| *part != Part::Output))
            {
                let local = service
                    .placement
                    .volumes
                    .iter()
                    .filter(|volume| state.volumes.contains_key(*volume));
                let patterns = service.placement.copy_volumes.keys().map(|pattern| &pattern.0);
                parts.extend(local.chain(patterns).cloned().map(Part::Volume));
            }
            if last.is_none()
                && service.placement.stays.is_some()
                && !state.are_replicas_empty(project, name)
            {
                lacking.insert(format!("{project}/{name}"));
            }
        }
        parts.retain(|part| !covered.iter().any(|other| other.covers(part)));
        lacking.extend(parts.iter().map(Part::to_string).map(|name| {
            let bytes =
                state.volumes.get(&name).and_then(|volume| state.volume_bytes(&volume.host, &name));
            bytes.map_or(name.clone(), |bytes| format!("{name} ({})", size(bytes)))
        }));
    }
    if !lacking.is_empty() {
        let more = if lacking.len() > NAMED_MAX { " and more" } else { "" };
        let names: Vec<_> = lacking.into_iter().take(NAMED_MAX).collect();
        notes.push(format!("This data has no backup: {}{more}.", names.join(", ")));
    }
    notes
}

/// Sentences on what a drill does without.
pub fn drill_notes(settings: &Settings) -> Vec<String> {
    let general = "This cluster is a drill: it makes no backup, orders no certificate and runs no x-cron. Its containers reach \
                   only each other, and publish no ports.";
    let services = settings.left_out.iter();
    let services =
        services.map(|(name, why)| format!("The drill leaves out {name}, because {why}."));
    [general.to_owned()].into_iter().chain(services).collect()
}

/// The time since `then`, as in "12 min".
pub fn age(now: u64, then: u64) -> String {
    match now.saturating_sub(then) {
        seconds @ ..120 => format!("{seconds} s"),
        seconds @ 120..7200 => format!("{} min", seconds / 60),
        seconds @ 7200..172_800 => format!("{} h", seconds / 3600),
        seconds => format!("{} days", seconds / 86_400),
    }
}

//! What a restore means for a service whose copies have their own volumes (pure).
//!
//! One copy gets the backup. All that is newer has to get out of its way, or the application would prefer it: the
//! volumes of the other copies, and the application's keys in the store. Patroni, for one, promotes no copy that its
//! keys don't name as synchronous, or that is far behind the position which they record.
//!
//! The former primary gets the backup, or else the first replica whose host is up. The volumes above the present scale become old
//! data too. If the host of a replica is down, the restore works without it and exits with 1. That host renames its volume when it
//! is back, but Docker may run the replica on the old data until the agent has stopped it. `--path` works only together with
//! `--to`.

use std::collections::BTreeSet;

use fleet_types::backups::{Machine, deployed};
use fleet_types::{CopyData, State};

use super::selection::NoRestore;

/// Changes the records so that `PROJECT/SERVICE` starts from the copy with this number, and the others start empty.
pub fn start_from_copy(state: &mut State, name: &str, number: u32) {
    let (project, service) = name.split_once('/').unwrap_or_default();
    let Some(project) = state.projects.get_mut(project) else { return };
    let Some(service) = project.services.get_mut(service) else { return };
    project.revision += 1;
    service.restored_copy = Some(number);
    let service = service.clone();

    // The restored copy is the newest from now on, and the others are empty.
    let term = state.data_of(&service).highest_term + 1;
    for (volume, record) in &mut state.volumes {
        match service.copy_with_volume(volume) {
            Some(own) if own == number => record.data = CopyData::of_primary(term),
            Some(_) => record.data = CopyData::EMPTY,
            None => {}
        }
    }

    let recorded = state.volumes.iter().map(|(volume, record)| (&record.host, volume));
    // The planner would also use a volume that has no record.
    let listed = state
        .hosts
        .iter()
        .flat_map(|(host, record)| record.volumes.keys().map(move |volume| (host, volume)));
    let outdated: BTreeSet<_> = recorded
        .chain(listed)
        .filter(|(_, volume)| service.copy_with_volume(volume).is_some_and(|own| own != number))
        .map(|(host, volume)| (host.clone(), volume.clone()))
        .collect();
    for (host, volume) in outdated {
        let is_lost = state.volumes.get(&volume).is_some_and(|record| {
            Machine { name: record.host.clone(), id: record.id.clone() }.is_gone(state)
        });
        if is_lost || !service.uses_volume(&volume) {
            state.volumes.remove(&volume);
        }
        state.transfers.leave(&host, [volume]);
    }
}

/// The prefix of the project's keys that a restore of `PROJECT/SERVICE` sets aside. `None` without `x-store`.
///
/// # Errors
///
/// If they can't be told from the keys of another service.
pub fn outdated_keys(state: &State, name: &str) -> Result<Option<String>, NoRestore> {
    let Some(service) = deployed(state, name).filter(|service| service.uses_store) else {
        return Ok(None);
    };
    let project = name.split('/').next().and_then(|project| state.projects.get(project));
    let services = project.into_iter().flat_map(|project| project.services.values());
    let users = services.filter(|other| other.uses_store && other.one_off_of.is_none());
    match service.upkeep.backup.as_ref().and_then(|rule| rule.keys.clone()) {
        None if users.count() > 1 => Err(NoRestore::SharedKeys(name.to_owned())),
        prefix => Ok(Some(prefix.unwrap_or_default())),
    }
}

/// Sentences on what happens besides the restore into this copy.
///
/// # Errors
///
/// If the service can't start from one copy.
pub fn consequences(state: &State, name: &str, number: u32) -> Result<Vec<String>, NoRestore> {
    if deployed(state, name).is_none_or(|service| service.primary.is_none()) {
        return Err(NoRestore::MayBeShards(name.to_owned()));
    }
    let mut notes = vec![format!(
        "{name} starts from replica {number}. The other replicas fill from it, and their volumes become old data."
    )];
    notes.extend(outdated_keys(state, name)?.map(|prefix| match prefix.as_str() {
        "" => "The project's keys in the store are set aside.".to_owned(),
        prefix => format!("The project's keys below {prefix} are set aside."),
    }));
    Ok(notes)
}

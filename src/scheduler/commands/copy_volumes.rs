//! Checks the services whose copies have their own volumes, before a command is stored.

use fleet_types::limits::COPIES_WITH_VOLUMES_MAX;
use fleet_types::template::Template;
use fleet_types::{Goal, Placeholders, Project, Service, State, VolumePattern, primaries};
use record::{Raw, Record as _};

use super::conversion::{ChangedVolume, ServiceChange};
use super::refusal::{Refusal, refuse};

/// Earlier releases have `{{.Task.Slot}}` only in the template. Their command line, or a rollback to one of their
/// versions, must not free the copies from their volumes.
pub(super) fn inherit(
    state: &State,
    project: &str,
    record: &mut Project,
    blob: impl Fn(&str) -> Option<Raw>,
) {
    let stored = state.projects.get(project).into_iter().flat_map(|old| &old.services);
    for (name, old) in stored.filter(|(_, old)| old.has_copy_volumes()) {
        let lacks_them =
            |new: &&mut Service| !new.has_copy_volumes() && !new.is_global && new.cron.is_none();
        let Some(new) = record.services.get_mut(name).filter(lacks_them) else { continue };
        let template = blob(&new.template).and_then(|raw| Template::decode(&raw.0).ok());
        let values = Placeholders { project, service: name, ..Placeholders::default() };
        for volume in template.iter().flat_map(|template| template.volumes.keys()) {
            let pattern = VolumePattern(values.fill_service(volume));
            if let Some(known) = old.placement.copy_volumes.get(&pattern) {
                new.placement.copy_volumes.insert(pattern, known.clone());
            }
        }
    }
}

pub(super) fn validate(state: &State, project: &str, record: &Project) -> Result<(), Refusal> {
    let is_meant = |own: &Service| own.started == record.revision || own.goal == Goal::Created;
    for (name, service) in record.services.iter().filter(|(_, own)| is_meant(own)) {
        let stored = state.projects.get(project).and_then(|old| old.services.get(name));
        if service.has_copy_volumes() && service.replicas > COPIES_WITH_VOLUMES_MAX {
            return refuse(format!(
                "{name} may have {COPIES_WITH_VOLUMES_MAX} replicas with their own volumes"
            ));
        } else if let Some(number) =
            service.restored_copy.filter(|number| *number > service.replicas)
        {
            return refuse(format!(
                "only replica {number} of {name} has the restored data; scale when the others have it too"
            ));
        }
        // An earlier release has recorded no host for such volumes, so only the container shows that one is lost.
        let was_unrecorded =
            stored.is_some_and(|old| old.placement.stays.is_some() && !old.has_copy_volumes());
        if was_unrecorded
            && service.has_copy_volumes()
            && service.recreated != record.revision
            && let Some(container) = lost_copy(state, project, name)
        {
            return refuse(format!(
                "the data of {container} was on a host that has left the fleet; \"portolan compose up -d \
                 --force-recreate {name}\" starts it with what another host has"
            ));
        }

        let services = record.services.values().collect();
        let change = ServiceChange { state, project, name, new: service, services };
        check_names(&change)?;
        check_newest(&change)?;
        check_other_servers(&change, record)?;
    }
    Ok(())
}

/// Refuses a service whose data is in volumes with other names than it would use.
fn check_names(change: &ServiceChange<'_>) -> Result<(), Refusal> {
    let &ServiceChange { state, project, name, new, .. } = change;
    let mounts =
        |volume: &String| new.uses_volume(volume) || new.copy_with_volume(volume).is_some();
    let mut open = state.transfers.open().filter(|transfer| transfer.converts());
    if let Some(transfer) = open.find(|transfer| transfer.volumes.iter().any(mounts)) {
        return refuse(format!(
            "the conversion of {} is under way; \"portolan volume ls\" shows when it has ended",
            transfer.names()
        ));
    }

    if let Some(ChangedVolume { name: volume, .. }) = change.changed_volumes()?.first() {
        return refuse(format!(
            "x-per-replica of {volume} has changed, so {name} would start without its data. \"portolan compose up -d \
             --convert\" stops it and takes the data along; --dry-run shows how"
        ));
    }

    // A name with Swarm's placeholder has no prefix.
    for pattern in new.placement.copy_volumes.keys() {
        let first = pattern.name(1);
        let Some(old) = first.strip_prefix(project).and_then(|rest| rest.strip_prefix('_')) else {
            continue;
        };
        let is_unused = !state.volumes_named(&pattern.0).iter().any(|name| change.exists(name));
        let is_of_another = change.services.iter().any(|other| other.uses_volume(old));
        if is_unused && change.owns(old) && !is_of_another {
            return refuse(format!(
                "{name} would start on the empty volume {first} while its data is in {old}. Stop it, and copy the \
                 data with \"portolan volume backup {old} FILE\" and \"portolan volume restore --host HOST {first} \
                 FILE\". Or give the volume its former name in the file"
            ));
        }
    }
    Ok(())
}

/// Refuses a service that would go on without the volume of its last primary.
fn check_newest(change: &ServiceChange<'_>) -> Result<(), Refusal> {
    let &ServiceChange { state, project, name, new, .. } = change;
    if let Some(old) = change.stored().filter(|old| !old.shares_copy_volumes(new))
        && old.primary.is_some()
        && let Some(newest) = state.data_of(old).newest()
    {
        let volume = old.volumes_of_copy(newest).next().unwrap_or_default();
        return refuse(format!(
            "{name} would start without its newest data, which is in {volume}. If it shall, first remove the \
             service with \"portolan compose rm -s {name}\"; the volumes stay"
        ));
    }

    // A primary that runs hands its role over before it is removed.
    let data = state.data_of(new);
    let has_heir = data.filled.range(..=new.replicas).any(|(_, own)| own.is_follower());
    let can_hand_over =
        new.primary.is_some() && !primaries(state, project, name).is_empty() && has_heir;
    match data.newest() {
        Some(newest) if (1..newest).contains(&new.replicas) && !can_hand_over => {
            let volume = new.volumes_of_copy(newest).next().unwrap_or_default();
            refuse(format!(
                "the newest data of {name} is in {volume}, so it needs {newest} replicas and x-primary. Scale it down \
                 when it has a primary and a working replica that stays, or give that data up \
                 with \"portolan volume trust\" and another volume"
            ))
        }
        _ => Ok(()),
    }
}

/// Refuses a new service on the volumes of a database, which happens when that or its project gets another name.
fn check_other_servers(change: &ServiceChange<'_>, record: &Project) -> Result<(), Refusal> {
    let &ServiceChange { state, project, name, new, .. } = change;
    if new.primary.is_none() || change.stored().is_some_and(|old| old.shares_copy_volumes(new)) {
        return Ok(());
    }

    let others = state.projects.iter().filter(|(other, _)| *other != project);
    for (owner, other) in others.map(|(name, own)| (name.as_str(), own)).chain([(project, record)])
    {
        let mut rivals = other.services.iter().filter(|(_, service)| {
            let is_in_command = owner == project && service.started == record.revision;
            service.primary.is_some() && service.shares_copy_volumes(new) && !is_in_command
        });
        if let Some((rival, _)) =
            rivals.find(|(rival, _)| (owner, rival.as_str()) != (project, name))
        {
            return refuse(format!(
                "{name} would run on the volumes of {owner}/{rival}, and two servers ruin one folder. Remove \
                 that service first, for example with --remove-orphans"
            ));
        }
    }
    Ok(())
}

/// A container of a service whose machine is gone.
fn lost_copy<'a>(state: &'a State, project: &str, service: &str) -> Option<&'a String> {
    state.assignments.get(project)?.iter().find_map(|(host, assignment)| {
        let machine = state.hosts.get(host);
        let mut copies = assignment.instances.iter().filter(|(_, copy)| copy.service == service);
        let (name, _) =
            copies.find(|(_, copy)| machine.is_none_or(|own| copy.is_of_other_machine(&own.id)))?;
        Some(name)
    })
}

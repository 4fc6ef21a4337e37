//! Checks the services whose copies have their own volumes, before a command is stored.

use fleet_types::limits::COPIES_WITH_VOLUMES_MAX;
use fleet_types::template::Template;
use fleet_types::{Goal, Placeholders, Project, Service, State, VolumePattern};
use record::{Raw, Record as _};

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
                "{name} may have {COPIES_WITH_VOLUMES_MAX} copies with their own volumes"
            ));
        } else if let Some(number) =
            service.restored_copy.filter(|number| *number > service.replicas)
        {
            return refuse(format!(
                "only copy {number} of {name} has the restored data; scale when the others have it too"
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
        // The volume with the similar name may be an ordinary one, or that of another service.
        let left = left_behind(state, project, service).find(|(old, new)| {
            let is_renamed = service.placement.volumes.contains(new)
                && stored.is_some_and(|own| !own.has_copy_volumes());
            !is_renamed && !record.services.values().any(|other| other.uses_volume(old))
        });
        if let Some((old, new)) = left {
            return refuse(format!(
                "x-per-copy has changed, so {name} would start on the empty volume {new} while its data is in {old}. \
                 Copy the data with \"portolan volume backup -stop {old} FILE\" and \"portolan volume restore -host \
                 HOST {new} FILE\", or give the volume another name in the file"
            ));
        }
    }
    Ok(())
}

/// `x-per-copy` changes the name of a volume. Returns each volume that exists only under its other name, and the new name.
fn left_behind(
    state: &State,
    project: &str,
    service: &Service,
) -> impl Iterator<Item = (String, String)> {
    let exists = move |name: &str| match state.volumes.get(name) {
        Some(record) if state.hosts.get(&record.host).is_none_or(|host| host.id != record.id) => {
            true
        }
        _ => state.hosts.keys().any(|host| state.has_volume(host, name)),
    };
    let is_own = move |name: &str| {
        let mut makers = state.hosts.values().filter_map(|host| host.volumes.get(name)?.as_deref());
        state.volumes.get(name).is_some_and(|record| record.project == project)
            || makers.any(|maker| maker == project)
    };
    let patterns = service.placement.copy_volumes.keys();
    let unused = patterns
        .filter(move |pattern| !state.volumes_named(&pattern.0).iter().any(|name| exists(name)));
    let split = unused.flat_map(move |pattern| {
        let first = pattern.name(1);
        // A name with Swarm's placeholder has no prefix.
        let of_swarm = first.strip_prefix(project).and_then(|rest| rest.strip_prefix('_'));
        let others = pattern.stem().into_iter().chain(of_swarm);
        others.map(|old| (old.to_owned(), first.clone())).collect::<Vec<_>>()
    });
    let new = service.placement.volumes.iter().filter(move |name| !exists(name));
    let joined = new.map(|name| (VolumePattern::numbered(name).name(1), name.clone()));
    split.chain(joined).filter(move |(old, _)| is_own(old) && exists(old))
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

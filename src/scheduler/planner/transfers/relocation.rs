//! Finds the data that has to follow a project to another home host (pure).
//!
//! The command line copies the paths before the change, and moves the volumes after it, because a volume can
//! move only to a host on which its users may run.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use fleet_types::api::{HomePath, Relocation};
use fleet_types::standby::Standby;
use fleet_types::template::{DeliveryKind, Template};
use fleet_types::volumes::{Intent, Kind, VolumeChange};
use fleet_types::{DataHome, Project, Service, Standing, State, peers};
use record::{Raw, Record as _};

use super::command::apply;
use super::owners::has_host_ids;
use crate::plan::{cargo_of, companions, has_movable_volumes};
use fleet_commands::mounts::{folder_of, mounted_paths};
use fleet_commands::{Given, Refusal, refuse};

/// What it means for its data if the stored project `name` becomes `after`.
///
/// # Errors
///
/// If a service that needs the home host has data that can't follow.
pub fn relocation(
    state: &State,
    (name, after): (&str, &Project),
    given: &Given<'_>,
) -> Result<Relocation, Refusal> {
    let Some(before) = state.projects.get(name) else { return Ok(Relocation::default()) };
    if let Some(standby) = state.standby(name) {
        return Ok(beside_standby(before, &after.home, standby, given));
    }
    let is_lost = state.has_lost_home(before);
    let from = Some(before.home.clone()).filter(|from| *from != after.home && !is_lost);
    let is_reachable = from.as_ref().is_some_and(|from| state.standing(from) == Standing::Up);
    let mut relocation = Relocation { from, is_reachable, ..Relocation::default() };
    for (user, service) in after.services.iter().filter(|(_, service)| service.needs_home()) {
        if relocation.from.is_none() && !is_lost {
            break;
        }
        // The command may have given it a new template, which has the same mounts.
        let stored = before.services.get(user).and_then(|own| (given.blob)(&own.template));
        let Some(Ok(template)) = stored.map(|raw| Template::decode(&raw.0)) else {
            return refuse(format!("the mounts of {user} can't be read; run \"compose up\" first"));
        };
        if let Some(from) = &relocation.from {
            check_service(state, name, (user, service), &template, from)?;
        }
        for (path, is_written) in mounted_paths(&template) {
            let entry: &mut HomePath = relocation.paths.entry(path.to_owned()).or_default();
            entry.users.insert(user.clone());
            entry.is_written |= is_written;
            entry.has_host_ids |= has_host_ids(&template);
        }
    }
    if relocation.from.is_some() || is_lost {
        add_originals(before, given, &mut relocation);
        add_written(state, name, &mut relocation);
    }
    let mut state = state.clone();
    state.projects.insert(name.to_owned(), after.clone());
    add_volumes(&state, after, &before.home, &mut relocation)?;
    add_replicas(&state, (name, after), &mut relocation)?;
    Ok(relocation)
}

/// A standby moves the data itself, so only the paths that services read are left to copy.
fn beside_standby(project: &Project, to: &str, standby: &Standby, given: &Given<'_>) -> Relocation {
    let from = Some(project.home.clone()).filter(|from| from != to);
    let mut relocation = Relocation { is_reachable: from.is_some(), from, ..Relocation::default() };
    if relocation.from.is_none() {
        return relocation;
    }

    for (user, service) in project.services.iter().filter(|(_, service)| service.needs_home()) {
        let template =
            (given.blob)(&service.template).and_then(|raw| Template::decode(&raw.0).ok());
        for (path, _) in template.iter().flat_map(mounted_paths) {
            if standby.other_paths.contains(path) {
                relocation.paths.entry(path.to_owned()).or_default().users.insert(user.clone());
            }
        }
    }
    add_originals(project, given, &mut relocation);
    relocation
}

/// Adds all paths that a project has ever written. A service that is not deployed now would start without its data at the
/// next `up`.
fn add_written(state: &State, project: &str, relocation: &mut Relocation) {
    if let Some(home) = state.data_homes.get(project) {
        relocation.may_lack_paths = home.paths.len() >= DataHome::PATHS_MAX;
        for path in &home.paths {
            relocation.paths.entry(path.clone()).or_default().is_written = true;
        }
    }
}

/// Adds the other projects that share data with this one on the former home host. `blob` returns a blob of any project.
pub fn add_other_projects<'a>(
    state: &State,
    project: &str,
    relocation: &mut Relocation,
    blob: impl Fn(&str, &str) -> Option<&'a Raw>,
) {
    let Relocation { from: Some(from), paths, .. } = relocation else { return };

    for (other, home) in state.data_homes.iter().filter(|(_, home)| home.host == *from) {
        for path in &home.paths {
            note_overlaps(paths, project, other, path, true);
        }
    }

    for (other, record) in state.projects.iter().filter(|(_, record)| record.home == *from) {
        let services = record.services.values().filter(|service| service.needs_home());
        for template in
            services.filter_map(|service| Template::decode(&blob(other, &service.template)?.0).ok())
        {
            mounted_paths(&template).for_each(|(path, is_written)| {
                note_overlaps(paths, project, other, path, is_written);
            });
        }
    }
}

/// Notes `other` at each path of `project` that overlaps `theirs`, if one of the two projects writes there.
fn note_overlaps(
    paths: &mut BTreeMap<String, HomePath>,
    project: &str,
    other: &str,
    theirs: &str,
    is_written: bool,
) {
    // A mount of the whole host, as for monitoring, is about no project's data.
    if other == project || theirs == "/" {
        return;
    }

    for (path, used) in paths {
        let overlaps = Path::new(path).starts_with(theirs) || Path::new(theirs).starts_with(path);
        if overlaps && path != "/" && (is_written || used.is_written) {
            used.other_projects.insert(other.to_owned());
        }
    }
}

/// Adds the read-only paths that travel. Without them, an `up` on the new home host would mount empty folders.
fn add_originals(project: &Project, given: &Given<'_>, relocation: &mut Relocation) {
    for (user, service) in &project.services {
        let template =
            (given.blob)(&service.template).and_then(|raw| Template::decode(&raw.0).ok());
        let deliveries = template.into_iter().flat_map(|template| template.deliveries);
        let read_only = deliveries.filter(|delivery| delivery.kind == DeliveryKind::ReadOnly);
        for original in read_only.filter_map(|delivery| delivery.original) {
            let entry = relocation.paths.entry(original.path).or_default();
            entry.users.insert(user.clone());
            entry.travels = true;
        }
    }
}

/// Refuses a service with data on the former home host that nothing can move.
fn check_service(
    state: &State,
    project: &str,
    (name, service): (&str, &Service),
    template: &Template,
    from: &str,
) -> Result<(), Refusal> {
    let assignment = state.assignments.get(project).and_then(|all| all.get(from));
    let mut instances = assignment.iter().flat_map(|assignment| &assignment.instances);
    let is_there = instances.any(|(container, instance)| {
        instance.service == name
            && instance.run.is_none()
            && state.has_own_data(project, from, container)
            && !can_move(state, project, from, container)
    });
    let stays = service.placement.stays.as_ref();
    if let Some(why) = stays.filter(|_| is_there && !state.discards_anonymous(from)) {
        return refuse(format!(
            "{name} needs the home host, but has other data on {from}: {why}; give it a named volume \
             for that, or give the data up with \"portolan node drain --discard-anonymous {from}\""
        ));
    }
    let bound = template.volumes.iter().find(|(_, volume)| folder_of(&volume.options).is_some());
    match bound.filter(|_| state.standing(from) == Standing::Up) {
        Some((volume, _)) => refuse(format!(
            "volume {volume} of {name} is bound to a folder of {from}, so it can't move; mount that \
             folder directly"
        )),
        None => Ok(()),
    }
}

/// Whether a move can take the anonymous volumes of a container along.
fn can_move(state: &State, project: &str, host: &str, container: &str) -> bool {
    state.standing(host) == Standing::Up && has_movable_volumes(state, project, container)
}

/// Adds the containers that need the new home host, and have data only in anonymous volumes. Others move with their
/// named volumes.
fn add_replicas(
    state: &State,
    (name, project): (&str, &Project),
    relocation: &mut Relocation,
) -> Result<(), Refusal> {
    let mut taken = BTreeSet::new();
    let assignments = state.assignments.get(name).into_iter().flatten();
    for (host, assignment) in assignments.filter(|(host, _)| **host != project.home) {
        for (container, instance) in &assignment.instances {
            let service = project.services.get(&instance.service);
            let has_to_move = service.is_some_and(Service::needs_home)
                && !taken.contains(container)
                && state.has_own_data(name, host, container)
                && can_move(state, name, host, container);
            if !has_to_move
                || cargo_of(state, container).iter().any(|cargo| cargo.replicas.is_empty())
            {
                continue;
            }

            let volumes = BTreeSet::from([container.clone()]);
            let to = Some(project.home.clone());
            let intent = Intent { kind: Kind::Move, volumes, host: to, replaces: false };
            let (_, transfer) = apply(state, &VolumeChange::Try(intent.clone()), (0, 0))?;
            let replicas = transfer.into_iter().flat_map(|transfer| transfer.replicas);
            taken.extend(replicas.map(|replica| replica.container));
            relocation.moves.push(intent.volumes);
        }
    }
    Ok(())
}

/// Adds the volumes that are on the former home host, and those of the services that need the new one.
fn add_volumes(
    state: &State,
    project: &Project,
    former: &str,
    relocation: &mut Relocation,
) -> Result<(), Refusal> {
    let mut seen = BTreeSet::new();
    let apart = kept_from_home(state, project);
    let (bound, free): (Vec<_>, Vec<_>) =
        project.services.values().partition(|service| service.needs_home());
    for service in bound.into_iter().chain(free).filter(|service| !service.is_global) {
        // The volumes of single copies are spread on purpose, unless the service is tied to the home host.
        let volumes = if service.needs_home() {
            service.all_volumes()
        } else {
            service.placement.volumes.clone()
        };
        for volume in &volumes {
            let Some(record) = state.volumes.get(volume).filter(|_| !seen.contains(volume)) else {
                continue;
            };
            let host = &record.host;
            let is_same = state.hosts.get(host).is_some_and(|present| present.id == record.id);
            if *host == project.home && is_same || host != former && !service.needs_home() {
                continue;
            }
            let volumes = companions(state, &BTreeSet::from([volume.clone()]));
            seen.extend(volumes.clone());
            let to = Some(project.home.clone());
            let intent = Intent { kind: Kind::Move, volumes, host: to, replaces: false };
            let why = if !is_same || state.standing(host) != Standing::Up {
                format!(
                    "it is missing with its host {host}, and its users wait for \"portolan volume \
                     restore --host {} --replace\" or \"portolan volume forget\"",
                    project.home
                )
            } else if let Some(peer) = intent.volumes.iter().find_map(|name| apart.get(name))
                && !service.needs_home()
            {
                format!("it stays on {host}, apart from its peer {peer} on {}", project.home)
            } else {
                match apply(state, &VolumeChange::Try(intent.clone()), (0, 0)) {
                    Ok(_) => {
                        relocation.moves.push(intent.volumes);
                        continue;
                    }
                    // No host has created it yet.
                    Err(Refusal::NotFound(_)) => continue,
                    Err(refusal) if service.needs_home() => return Err(refusal),
                    Err(refusal) => format!("it stays on {host}: {refusal}"),
                }
            };
            relocation.unmoved.extend(intent.volumes.into_iter().map(|name| (name, why.clone())));
        }
    }
    Ok(())
}

/// The volumes whose services have a peer with its data on the home host, each with that peer.
fn kept_from_home<'a>(state: &State, project: &'a Project) -> BTreeMap<&'a String, &'a str> {
    let mut found = BTreeMap::new();
    for set in peers::of(project) {
        let members = set.iter().map(|name| (*name, &project.services[*name].placement.volumes));
        let at_home = members.clone().find(|(_, volumes)| {
            let mut records = volumes.iter().filter_map(|volume| state.volumes.get(volume));
            records.any(|record| record.host == project.home)
        });
        if let Some((peer, _)) = at_home {
            found.extend(members.flat_map(|(_, volumes)| volumes).map(|volume| (volume, peer)));
        }
    }
    found
}

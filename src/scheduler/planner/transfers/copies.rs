//! The commands with which an administrator gives the data of one copy up, or prefers it to that of the others (pure).

use std::collections::BTreeSet;

use fleet_types::volumes::Update;
use fleet_types::{CopyData, Service, State, VolumeHost, primaries};

use super::command::{check_volume, forget};
use crate::plan::can_refill;
use fleet_commands::{Refusal, refuse};

/// A deployed service with the copy that has a volume.
struct Owner<'a> {
    project: &'a str,
    name: &'a str,
    service: &'a Service,
    number: u32,
}

fn owners<'a>(state: &'a State, volume: &str) -> Vec<Owner<'a>> {
    let mut owners = Vec::new();
    for (project, record) in &state.projects {
        for (name, service) in &record.services {
            if let Some(number) = service.copy_with_volume(volume)
                && service.one_off_of.is_none()
                && !record.is_job(name)
            {
                owners.push(Owner { project, name, service, number });
            }
        }
    }
    owners
}

/// Lets one copy start empty. It must not be the last one with data. Only with `replaces` may its host be up.
pub(super) fn refill(
    state: &State,
    volume: &str,
    replaces: bool,
    mut update: Update,
) -> Result<Update, Refusal> {
    let mut volumes = BTreeSet::new();
    for Owner { project, name, service, number } in owners(state, volume) {
        let is_newest =
            service.primary.is_some() && state.data_of(service).newest() == Some(number);
        if is_newest || !can_refill(state, project, (name, service), number) {
            let lack = if service.primary.is_some() { "is the primary" } else { "works" };
            return refuse(format!(
                "no other replica of {name} {lack}, so {volume} may be the last one with the data; \
                 bring another replica back, go on with one by \"portolan volume trust\", or restore a backup"
            ));
        }
        volumes.extend(service.volumes_of_copy(number));
    }
    if volumes.is_empty() {
        return refuse(format!("{volume} is not the volume of one replica of a deployed service"));
    }

    // An administrator may have restored or forgotten the others.
    let machine = |name: &str| state.volumes.get(name).map(|record| &record.id);
    volumes.retain(|other| machine(other) == machine(volume));
    for name in volumes {
        let Some(record) = state.volumes.get(&name).filter(|record| record.is_up(state)) else {
            update = forget(state, &name, update)?;
            continue;
        };
        if !replaces {
            let host = &record.host;
            return refuse(format!(
                "{host} is up; --yes sets {volume} aside there, and fills it anew"
            ));
        }

        check_volume(state, &name)?;
        update.transfers.leave(&record.host, [name.clone()]);
        update.hosts.insert(
            name,
            Some(VolumeHost { data: CopyData::EMPTY, stamp: None, ..record.clone() }),
        );
    }
    Ok(update)
}

/// Makes a volume the newest one. An empty one only stops waiting for a primary.
pub(super) fn trust(state: &State, volume: &str, mut update: Update) -> Result<Update, Refusal> {
    check_volume(state, volume)?;
    let Some(record) = state.volumes.get(volume).filter(|record| record.exists(state, volume))
    else {
        return Err(Refusal::NotFound(format!("no replica has a volume {volume}")));
    };

    let mut volumes = BTreeSet::from([volume.to_owned()]);
    for Owner { project, name, service, number } in owners(state, volume) {
        if let Some(primary) = primaries(state, project, name).first() {
            return refuse(format!("{primary} is the primary, so its volume is the newest"));
        }
        if let Some(better) = volume_with_more_data(state, service, number) {
            return refuse(format!(
                "{volume} has missed writes of the last primary, and {better} has not. Trust that one"
            ));
        }
        volumes.extend(service.volumes_of_copy(number));
    }

    // Terms are indexes of the store, so the next primary has a higher one than this.
    let terms = state.volumes.values().map(|record| record.data.primary_term);
    let term = if record.data.is_empty { 0 } else { terms.max().unwrap_or(0) + 1 };
    for name in volumes {
        let Some(record) = state.volumes.get(&name) else { continue };
        let data = CopyData::of_primary(term);
        update.hosts.insert(name, Some(VolumeHost { data, ..record.clone() }));
    }
    Ok(update)
}

/// The volume of a replica that has followed the last primary to its end, if the copy with this number has not.
fn volume_with_more_data(state: &State, service: &Service, number: u32) -> Option<String> {
    let filled = state.data_of(service).filled;
    filled.get(&number).filter(|data| data.is_behind)?;

    let followers = filled.iter().filter(|(_, data)| data.is_follower());
    let mut volumes = followers.flat_map(|(other, _)| service.volumes_of_copy(*other));
    volumes.find(|volume| state.volumes.get(volume).is_some_and(|record| record.is_up(state)))
}

//! The transfer that gives data the name which it needs with or without `x-per-copy` (pure).
//!
//! It is a move within one host. So the former volumes are the truth until one write, and stay as old data afterwards.

use std::collections::BTreeSet;

use fleet_types::volumes::{Conversion, Transfer, Update};
use fleet_types::{Standing, State, VolumeHost, VolumePattern};

use super::command::{check_volume, locate};
use fleet_commands::{Refusal, refuse};

/// The transfer for a conversion.
pub(super) fn begin(state: &State, conversion: &Conversion) -> Result<Transfer, Refusal> {
    for (project, record) in &state.projects {
        if let Some((name, _)) = record.services.iter().find(|(_, own)| conversion.concerns(own)) {
            return refuse(format!("{project}/{name} still has a volume of the conversion"));
        }
    }

    let number = if conversion.is_to_copies { 1 } else { source_copy(state, conversion)? };
    let mut transfer = Transfer::default();
    for name in &conversion.volumes {
        let pattern = VolumePattern::numbered(name);
        transfer.volumes.extend(state.volumes_named(&pattern.0));
        transfer.volumes.insert(name.clone());
        if conversion.is_to_copies {
            transfer.renames.insert(name.clone(), pattern.name(number));
        } else {
            transfer.renames.insert(pattern.name(number), name.clone());
        }
    }
    for name in &transfer.volumes {
        check_volume(state, name)?;
        let owner = state.volumes.get(name).map(|record| &record.project);
        if owner.is_some_and(|owner| *owner != conversion.project) {
            return refuse(format!("{name} is external, or belongs to another project"));
        }
    }

    transfer.to = host_of(state, &transfer)?;
    transfer.from = Some(transfer.to.clone());
    Ok(transfer)
}

/// The number of the copy whose data goes on.
fn source_copy(state: &State, conversion: &Conversion) -> Result<u32, Refusal> {
    let patterns: Vec<_> =
        conversion.volumes.iter().map(|name| VolumePattern::numbered(name)).collect();
    let data = state.data_in(&patterns, 1);
    let numbers: Vec<_> = data.filled.keys().copied().collect();
    match (data.newest(), numbers.as_slice()) {
        (Some(number), _) | (None, &[number]) => Ok(number),
        (None, []) => refuse("no replica is known to have data".to_owned()),
        (None, _) => refuse(
            "no replica is known to have all data. Let one become the primary, or name its volume with \
             \"portolan volume trust\""
                .to_owned(),
        ),
    }
}

/// The one host that has the data, and is ready for its new names.
fn host_of(state: &State, transfer: &Transfer) -> Result<String, Refusal> {
    let mut hosts = BTreeSet::new();
    for (source, target) in &transfer.renames {
        let Some(host) = locate(state, source)? else {
            return refuse(format!("no host has a volume {source}"));
        };
        if state.standing(&host) != Standing::Up || !state.has_volume(&host, source) {
            return refuse(format!("the data is in {source} on {host}, which is down"));
        } else if state.transfers.is_leftover(&host, target) {
            return refuse(format!("{host} has not yet renamed its old {target}"));
        }
        hosts.insert(host);
    }

    match (hosts.pop_first(), hosts.is_empty()) {
        (Some(host), true) => Ok(host),
        _ => refuse("a conversion needs its volumes on one host".to_owned()),
    }
}

/// Gives the new names the data, and makes all other volumes of the conversion old data.
pub(super) fn write_end(state: &State, transfer: &Transfer, update: &mut Update) {
    for name in &transfer.volumes {
        let is_target = transfer.renames.values().any(|target| target == name);
        let recorded = state.volumes.get(name).map(|record| &record.host);
        for (host, record) in &state.hosts {
            let may_have_it = record.volumes.contains_key(name) || recorded == Some(host);
            if may_have_it && !(is_target && *host == transfer.to) {
                update.transfers.leave(host, [name.clone()]);
            }
        }
        update.hosts.insert(name.clone(), None);
    }

    let Some(machine) = state.hosts.get(&transfer.to) else { return };
    for (source, target) in &transfer.renames {
        let recorded = state.volumes.get(source).map(|record| record.project.clone());
        let project = recorded.or_else(|| machine.volumes.get(source)?.clone()).unwrap_or_default();
        let host = transfer.to.clone();
        let record = VolumeHost { host, id: machine.id.clone(), project, ..VolumeHost::default() };
        update.hosts.insert(target.clone(), Some(record));
    }
}

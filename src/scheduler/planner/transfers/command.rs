//! Applies a command for volumes to the records (pure).

use std::collections::BTreeSet;

use fleet_types::volumes::view::users_of_lost;
use fleet_types::volumes::{
    Intent, Kind, Step, Transfer, Update, VolumeChange, incoming_for, is_volume_name,
};
use fleet_types::{Standing, State, VolumeHost};

use super::{conversion, copies, replicas};
use crate::plan::{Cargo, check_host, companions, is_used, replicas_with, users};
use fleet_commands::{Refusal, refuse};

/// Maximum number of transfers under way, of the volumes of one, and of leftovers.
const OPEN_MAX: usize = 8;
const VOLUMES_MAX: usize = 32;
const LEFTOVERS_MAX: usize = 1000;
/// Maximum length of a volume's name, in bytes. With what is added to it, it must be a folder's name.
const NAME_BYTES_MAX: usize = 220;

type Result<T = ()> = std::result::Result<T, Refusal>;

/// Returns the new records, and the transfer that the command is about. A new one gets `id` and `now`.
///
/// # Errors
///
/// If the records don't allow the command now.
pub fn apply(
    state: &State,
    change: &VolumeChange,
    (id, now): (u64, u64),
) -> Result<(Update, Option<Transfer>)> {
    let mut update = Update { transfers: state.transfers.clone(), ..Update::default() };
    let id = match change {
        VolumeChange::Try(intent) | VolumeChange::Begin(intent) => {
            let transfer = Transfer { id, began: now, ..begin(state, intent)? };
            // From now on two hosts may list the volume, so the record has to say which one counts.
            if let Some(from) = transfer.from.as_ref().filter(|_| transfer.kind == Kind::Move) {
                let hosts = transfer
                    .volumes
                    .iter()
                    .map(|volume| (volume.clone(), placed(state, volume, from)));
                update.hosts.extend(hosts);
            }
            update.transfers.add(transfer.clone());
            return Ok((update, Some(transfer)));
        }
        VolumeChange::Hold(Intent { volumes, host, .. }, services) => {
            let (volumes, services, to) =
                (volumes.clone(), services.clone(), host.clone().unwrap_or_default());
            volumes.iter().try_for_each(|name| check_volume(state, name))?;
            let transfer = Transfer {
                id,
                kind: Kind::Backup,
                volumes,
                services,
                from: host.clone(),
                to,
                began: now,
                ..Transfer::default()
            };
            check_hosts(state, &transfer)?;
            check_users(state, &transfer)?;
            update.transfers.add(transfer.clone());
            return Ok((update, Some(transfer)));
        }
        VolumeChange::Forget(volume) => {
            let is_lost = give_up_lost_data(state, volume, &mut update);
            return Ok((if is_lost { update } else { forget(state, volume, update)? }, None));
        }
        VolumeChange::Refill(volume) | VolumeChange::Replace(volume) => {
            let replaces = matches!(change, VolumeChange::Replace(_));
            return Ok((copies::refill(state, volume, replaces, update)?, None));
        }
        VolumeChange::Trust(volume) => return Ok((copies::trust(state, volume, update)?, None)),
        VolumeChange::Convert(wanted) => {
            let transfer = Transfer { id, began: now, ..conversion::begin(state, wanted)? };
            update.transfers.add(transfer.clone());
            return Ok((update, Some(transfer)));
        }
        VolumeChange::Renew(id)
        | VolumeChange::Install(id, _)
        | VolumeChange::Finish(id)
        | VolumeChange::Cancel(id) => *id,
    };
    let Some(transfer) = update.transfers.list.iter_mut().find(|transfer| transfer.id == id) else {
        return Err(Refusal::NotFound("the servers no longer know this transfer".to_owned()));
    };
    match (change, &transfer.step, transfer.kind) {
        (_, Step::Failed(why), kind) => return refuse(format!("the {kind} was given up: {why}")),
        (_, Step::Done, kind) => return refuse(format!("the {kind} is complete")),
        (VolumeChange::Renew(_), ..) => transfer.renewals += 1,
        (VolumeChange::Cancel(_), ..) => transfer.is_cancelled = true,
        (VolumeChange::Install(_, inode), Step::Receiving, _) => {
            // The archive may have taken long.
            check_users(state, transfer)?;
            (transfer.step, transfer.inode) = (Step::Stopping, *inode);
        }
        (VolumeChange::Finish(_), Step::Working, Kind::Backup) => transfer.step = Step::Done,
        (_, _, kind) => return refuse(format!("the {kind} is at another step")),
    }
    let transfer = transfer.clone();
    Ok((update, Some(transfer)))
}

/// The record of a volume on this host. It keeps its project, and what is known of its data.
pub(super) fn placed(state: &State, volume: &str, host: &str) -> Option<VolumeHost> {
    let stored = state.volumes.get(volume).cloned().unwrap_or_default();
    Some(VolumeHost { host: host.to_owned(), id: state.hosts.get(host)?.id.clone(), ..stored })
}

/// The host with the present data of a volume. `None` if no host has it.
pub(super) fn locate(state: &State, volume: &str) -> Result<Option<String>> {
    let is_there = |host: &&String| state.has_volume(host, volume);
    let recorded = state.volumes.get(volume).map(|record| &record.host);
    if let Some(host) =
        recorded.filter(|host| is_there(host) || state.standing(host) != Standing::Up)
    {
        return Ok(Some(host.clone()));
    }
    let mut hosts = state.hosts.keys().filter(is_there);
    match (hosts.next(), hosts.next()) {
        (Some(one), Some(other)) => refuse(format!(
            "both {one} and {other} have a volume {volume}; choose with --host, or for a move remove one"
        )),
        (only, _) => Ok(only.cloned()),
    }
}

/// Checks that a command may work on this volume.
pub(super) fn check_volume(state: &State, name: &str) -> Result {
    let is_name = is_volume_name(name) && (2..=NAME_BYTES_MAX).contains(&name.len());
    let is_anonymous = name.len() == 64 && name.bytes().all(|byte| byte.is_ascii_hexdigit());
    if !is_name || is_anonymous || incoming_for(name).is_some() {
        return refuse(format!("{name:?} can't be the name of a named volume"));
    }
    if let Some(other) = state.transfers.open().find(|transfer| transfer.volumes.contains(name)) {
        let kind = other.kind;
        return refuse(format!("a {kind} of {name} is under way; \"volume cancel\" gives it up"));
    }
    if state.transfers.leftovers.values().map(BTreeSet::len).sum::<usize>() >= LEFTOVERS_MAX {
        return refuse(format!("{LEFTOVERS_MAX} volumes wait for their hosts to rename them"));
    }
    for (project, standby) in &state.standbys {
        let part = fleet_types::standby::Part::Volume(name.to_owned());
        let is_converted = standby.conversion.as_ref().is_some_and(|own| own.parts.contains(&part));
        if is_converted || standby.switch.is_some() && standby.parts.contains(&part) {
            return refuse(format!(
                "x-standby is moving the data of {project}; try again afterwards"
            ));
        }
    }
    for (project, record) in &state.projects {
        match record.volumes.get(name) {
            Some(volume) if volume.is_remote => {
                return refuse(format!("{name} is on a file server, and not on a host"));
            }
            Some(_) if record.is_ending => return refuse(format!("{project} is being removed")),
            _ => {}
        }
    }
    Ok(())
}

/// Refuses to give a volume with a standby another host than `host`, or with `None` any other.
fn check_standby(state: &State, volume: &str, host: Option<&String>) -> Result {
    let mut standbys = state.standbys.iter();
    match standbys.find(|(_, own)| own.has_volume(volume) && host != Some(&own.active.name)) {
        Some((project, own)) => refuse(format!(
            "x-standby keeps {volume} with all data of {project} on {}; \"portolan compose -p {project} home HOST\" \
             moves that, and \"portolan compose -p {project} failover\" replaces a lost host",
            own.active.name
        )),
        None => Ok(()),
    }
}

fn begin(state: &State, intent: &Intent) -> Result<Transfer> {
    let Intent { kind, volumes, host, replaces } = intent.clone();
    let most = if kind == Kind::Move { VOLUMES_MAX } else { 1 };
    let Some(first) = volumes.first().filter(|_| volumes.len() <= most).cloned() else {
        return refuse(format!("a {kind} takes at least one volume, and at most {most}"));
    };
    if state.transfers.open().count() >= OPEN_MAX {
        return refuse(format!("{OPEN_MAX} transfers are under way; wait for one"));
    }
    if kind == Kind::Move
        && let Some(to) = &host
        && let Some(cargo) = replicas::find(state, &volumes)?
    {
        return begin_with_container(state, cargo, to);
    }
    begin_with_volumes(state, Intent { kind, volumes, host, replaces }, &first)
}

/// Begins the move of all that keeps one container on its host.
fn begin_with_container(state: &State, cargo: Cargo, to: &str) -> Result<Transfer> {
    let Cargo { host, volumes, replicas } = cargo;
    if let Some(first) = volumes.first().cloned() {
        let volumes = with_companions(state, &volumes, to);
        let intent =
            Intent { kind: Kind::Move, volumes, host: Some(to.to_owned()), replaces: false };
        return begin_with_volumes(state, intent, &first);
    }

    let transfer =
        Transfer { replicas, from: Some(host), to: to.to_owned(), ..Transfer::default() };
    check_hosts(state, &transfer)?;
    check_users(state, &transfer)?;
    Ok(transfer)
}

fn begin_with_volumes(state: &State, intent: Intent, first: &str) -> Result<Transfer> {
    let Intent { kind, volumes, host, replaces } = intent;
    volumes.iter().try_for_each(|name| check_volume(state, name))?;
    let step = if kind == Kind::Restore { Step::Receiving } else { Step::Stopping };
    let mut transfer = Transfer { kind, volumes, step, replaces, ..Transfer::default() };
    let global = users(state, &transfer).into_iter().find(|user| user.is_global);
    if kind == Kind::Move {
        transfer.volumes.iter().try_for_each(|name| check_standby(state, name, None))?;
    } else if let Some(host) = &host {
        check_standby(state, first, Some(host))?;
    }
    transfer.from = match (&global, &host) {
        (Some(user), _) if kind == Kind::Move || host.is_none() => {
            let (name, advice) =
                (user.service, if host.is_none() { "; choose with --host" } else { "" });
            return refuse(format!("{name} is global, so each host has its own {first}{advice}"));
        }
        (Some(_), _) => host.clone(),
        (None, Some(host)) if kind != Kind::Move && !state.volumes.contains_key(first) => {
            Some(host.clone()).filter(|host| state.has_volume(host, first))
        }
        (None, _) => locate(state, first)?,
    };
    let only = state.hosts.keys().next().filter(|_| state.hosts.len() == 1);
    // A volume that its host has lost is restored there.
    let usual = state.volumes.get(first).map(|record| &record.host).or(only).cloned();
    transfer.to = match (host.or_else(|| transfer.from.clone()).or(usual), &transfer.from) {
        (_, None) if kind != Kind::Restore => {
            return Err(Refusal::NotFound(format!("no host has a volume {first}")));
        }
        (None, _) => {
            return refuse(format!("no host has a volume {first}; choose one with --host"));
        }
        (Some(to), _) => to,
    };
    if kind == Kind::Move {
        transfer.replicas = replicas_with(state, &transfer);
    }
    check_hosts(state, &transfer)?;
    check_users(state, &transfer)?;
    Ok(transfer)
}

fn check_hosts(state: &State, transfer: &Transfer) -> Result {
    let (to, names) = (&transfer.to, transfer.names());
    let from = transfer.from.as_ref().unwrap_or(to);
    match state.standing(to) {
        Standing::Up => {}
        Standing::Removed if from != to || transfer.from.is_none() => {
            return refuse(format!("there is no host {to:?} with a Docker Engine"));
        }
        _ => return refuse(format!("{to} is down")),
    }
    if let Some(name) =
        transfer.all_volumes().into_iter().find(|volume| state.transfers.is_leftover(to, volume))
    {
        return refuse(format!(
            "{to} has not yet renamed its old {name}; remove the containers that use it there"
        ));
    }
    match transfer.kind {
        Kind::Backup if from != to => refuse(format!("the users of {names} have it on {from}")),
        Kind::Restore if from != to && !transfer.replaces => {
            refuse(format!("{names} is on {from}; --replace takes the restored one in its place"))
        }
        Kind::Move if from == to => refuse(format!("{names} is on {to} already")),
        Kind::Move if state.standing(from) != Standing::Up && transfer.volumes.is_empty() => {
            refuse(format!("{names} is on {from}, which is down"))
        }
        Kind::Move if state.standing(from) != Standing::Up => refuse(format!(
            "{names} is on {from}, which is down; \"volume restore --host {to} --replace\" brings a backup there"
        )),
        Kind::Move => transfer.volumes.iter().try_for_each(|name| {
            if locate(state, name)?.as_ref() != Some(from) {
                refuse(format!(
                    "{from} has no volume {name}; move the volumes of one host at a time"
                ))
            } else if users_of_lost(state).contains_key(&(name.as_str(), from.as_str())) {
                refuse(format!("{name} has older data than it has had; \"portolan status\" says what to do first"))
            } else if state.has_volume(to, name) {
                refuse(format!(
                    "{to} has another {name}; \"volume rm --host {to} {name}\" deletes it"
                ))
            } else {
                Ok(())
            }
        }),
        Kind::Backup | Kind::Restore => Ok(()),
    }
}

fn check_users(state: &State, transfer: &Transfer) -> Result {
    for user in users(state, transfer) {
        let (service, names) = (user.service, transfer.names());
        if let Some(why) = user.why_wait {
            return refuse(format!("{service} of {} uses {names}, and {why}", user.project));
        }
        if transfer.kind == Kind::Restore && user.runs && !transfer.replaces {
            return refuse(format!(
                "{service} runs with {names}; --replace stops it for the restore"
            ));
        }
    }
    if !transfer.relocates() {
        return Ok(());
    }
    replicas::check(state, transfer)?;
    check_host(state, transfer).map_err(|misfit| Refusal::Invalid(misfit.to_string()))?;
    let together = with_companions(state, &transfer.volumes, &transfer.to);
    if transfer.kind == Kind::Move && together != transfer.volumes {
        let (all, to) = (Vec::from_iter(together).join(" "), &transfer.to);
        return refuse(format!(
            "the users need other volumes on their host too; run \"portolan volume move {all} {to}\""
        ));
    }
    Ok(())
}

/// These volumes, and those that have to go along because they are not on the host `to` yet.
fn with_companions(state: &State, volumes: &BTreeSet<String>, to: &str) -> BTreeSet<String> {
    let mut all = companions(state, volumes);
    all.retain(|name| {
        volumes.contains(name) || state.volumes.get(name).is_none_or(|record| record.host != to)
    });
    all
}

/// Lets the containers that wait for the data of a volume start with what their hosts have. Returns whether there are any.
fn give_up_lost_data(state: &State, volume: &str, update: &mut Update) -> bool {
    let waiting = users_of_lost(state).into_keys().filter(|(lost, _)| *lost == volume);
    let hosts: Vec<_> = waiting.map(|(_, host)| host).collect();
    for host in &hosts {
        match state.volumes.get(volume).filter(|record| record.host == *host) {
            // Without its record, a volume of the same name on another host could be chosen in its place.
            Some(record) if state.has_volume(host, volume) => {
                let unstamped = VolumeHost { stamp: None, ..record.clone() };
                update.hosts.insert(volume.to_owned(), Some(unstamped));
            }
            Some(_) => drop(update.hosts.insert(volume.to_owned(), None)),
            None => {
                let of_host = update.transfers.forgotten.entry((*host).to_owned()).or_default();
                of_host.insert(volume.to_owned());
            }
        }
    }
    !hosts.is_empty()
}

pub(super) fn forget(state: &State, volume: &str, mut update: Update) -> Result<Update> {
    check_volume(state, volume)?;
    check_standby(state, volume, None)?;
    let Some(VolumeHost { host, id, .. }) = state.volumes.get(volume) else {
        return Err(Refusal::NotFound(format!("no service waits for a volume {volume}")));
    };
    let is_same = state.hosts.get(host).is_some_and(|record| record.id == *id);
    if state.standing(host) == Standing::Up && is_same {
        if is_used(state, host, volume) && state.has_volume(host, volume) {
            return refuse(format!("{host} is up; \"volume move\" takes {volume} to another host"));
        }
        // It was deleted on purpose. The host's list may still have it.
        update.hosts.insert(volume.to_owned(), None);
        return Ok(update);
    }
    // What a later host with the same name has is no old copy. The users get it, as that of any other host.
    if is_same || !state.has_volume(host, volume) {
        update.transfers.leave(host, [volume.to_owned()]);
    }
    update.hosts.insert(volume.to_owned(), None);
    Ok(update)
}

//! The volumes of all hosts, for `volume ls` (pure).

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::anonymous::parked_name;
use super::records::{Transfer, incoming_for};
use crate::diagnosis::Placed;
use crate::records::CopyData;
use crate::state::{Standing, State};

/// A named volume on one host.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[expect(clippy::struct_excessive_bools, reason = "it is the JSON of an answer")]
pub struct VolumeView {
    /// Its name.
    pub name: String,
    /// Its host.
    pub host: String,
    /// Whether that host is up. If not, this is what it has last reported.
    pub is_host_up: bool,
    /// What its data is good for.
    pub role: Role,
    /// Whether its copy was the primary last, so that other copies may lack some of its data.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_newest: bool,
    /// Whether it is the volume of a copy, and has not been filled yet.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_empty: bool,
    /// Whether it is the volume of a copy that may have missed writes of the last primary.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_behind: bool,
    /// Whether a container waits, because the host lacks this volume or has it with older data.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_lost: bool,
    /// The services that use it on this host, as `PROJECT/SERVICE`.
    pub users: BTreeSet<String>,
    /// The last transfer from or to this volume.
    pub transfer: Option<Transfer>,
    /// The time of its last backup in seconds since 1970, and its size then in bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backup: Option<(u64, u64)>,
    /// Roughly its size, if its host has measured that.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bytes: Option<u64>,
}

/// What the data of a volume on one host is good for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Role {
    /// The services that name the volume get this one.
    Current,
    /// No project has chosen it.
    #[default]
    Other,
    /// A transfer has taken its place.
    Old,
    /// A transfer writes it, or has not finished that.
    Incoming,
}

/// The services whose replicas wait for parked volumes, by the names of these and their hosts.
fn users_of_parked(state: &State) -> BTreeMap<(String, &String), BTreeSet<String>> {
    let mut users = BTreeMap::<_, BTreeSet<_>>::new();
    for project in state.assignments.keys() {
        for (host, _, instance) in state.instances_of(project) {
            for volume in instance.luggage.iter().flat_map(|luggage| luggage.volumes.values()) {
                let user = format!("{project}/{}", instance.service);
                users.entry((parked_name(volume), host)).or_default().insert(user);
            }
        }
    }
    users
}

/// The services whose containers wait for lost data, by the names of the volumes and their hosts.
pub fn users_of_lost(state: &State) -> BTreeMap<(&str, &str), BTreeSet<String>> {
    let mut users = BTreeMap::<_, BTreeSet<_>>::new();
    for project in state.assignments.keys() {
        for container in state.containers(project).filter(Placed::is_host_up) {
            if let Some(volume) = container.report.lost_volume() {
                let user = format!("{project}/{}", container.instance.service);
                users.entry((volume, container.host)).or_default().insert(user);
            }
        }
    }
    users
}

/// Lists the named volumes of all hosts, and the anonymous ones that are lost.
pub fn volumes(state: &State) -> Vec<VolumeView> {
    let lost = users_of_lost(state);
    let mut waiting = users_of_parked(state);
    for ((volume, host), users) in &lost {
        if let Some((host, _)) = state.hosts.get_key_value(*host) {
            waiting.insert(((*volume).to_owned(), host), users.clone());
        }
    }

    // Each host has its own volume for a global service, and reaches that of a file server.
    let mut users = BTreeMap::<String, Vec<(String, bool)>>::new();
    for (project, record) in &state.projects {
        for (name, service) in &record.services {
            for volume in service.all_volumes() {
                let is_remote =
                    record.volumes.get(&volume).is_some_and(|declared| declared.is_remote);
                let user = (format!("{project}/{name}"), service.is_global || is_remote);
                users.entry(volume).or_default().push(user);
            }
        }
    }
    let listed = state
        .hosts
        .iter()
        .flat_map(|(host, record)| record.volumes.keys().map(move |volume| (volume, host)));
    let awaited =
        state.volumes.iter().map(|(name, record)| (name, &record.host)).filter(|(name, host)| {
            state.standing(host) != Standing::Up || users.contains_key(name.as_str())
        });
    let view = |(name, host): (&String, &String)| {
        let users = users.get(name.as_str()).map_or(&[][..], Vec::as_slice);
        let is_recorded = state.volumes.get(name).is_some_and(|record| record.host == *host);
        let users = users.iter().filter(|(_, is_spread)| is_recorded || *is_spread);
        let waiting = waiting.get(&(name.clone(), host)).into_iter().flatten();
        let users: BTreeSet<_> = users.map(|(user, _)| user).chain(waiting).cloned().collect();
        let transfer = state.transfers.list.iter().rfind(|transfer| {
            transfer.volumes.contains(name)
                && (transfer.to == *host || transfer.from.as_ref() == Some(host))
        });
        let role = if is_recorded || !users.is_empty() {
            Role::Current
        } else if incoming_for(name).is_some() {
            Role::Incoming
        } else if state.transfers.is_leftover(host, name) || name.contains(".old-") {
            Role::Old
        } else {
            Role::Other
        };
        // A later host with the same name is not the one that has the data.
        let present = state.hosts.get(host).map(|record| &record.id);
        let is_replaced =
            is_recorded && state.volumes.get(name).map(|record| &record.id) != present;
        let is_host_up = state.standing(host) == Standing::Up && !is_replaced;
        let transfer = transfer.cloned();
        let data = if is_recorded { state.volumes[name].data } else { CopyData::default() };
        let backup = crate::backups::last_of_volume(state, name, &users);
        VolumeView {
            name: name.clone(),
            host: host.clone(),
            is_host_up,
            role,
            is_newest: data.primary_term > 0 && data.comeback.is_none(),
            is_empty: data.is_empty,
            is_behind: data.is_behind || data.comeback.is_some(),
            is_lost: lost.contains_key(&(name.as_str(), host.as_str())),
            users,
            transfer,
            backup,
            bytes: state.volume_bytes(host, name),
        }
    };
    let gone = waiting.keys().map(|(name, host)| (name, *host));
    let gone = gone.filter(|(name, host)| lost.contains_key(&(name.as_str(), host.as_str())));
    listed.chain(awaited).chain(gone).collect::<BTreeSet<_>>().into_iter().map(view).collect()
}

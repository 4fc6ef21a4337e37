//! Finds the volumes whose owners are translated for an Engine with `userns-remap` (pure).
//!
//! Such an Engine stores files under IDs from a range of its host. Moves and restores translate the first 65,536 user and group
//! IDs. An archive from such a host has the IDs of the disk, and names their range in a comment that other tar programs ignore. The
//! IDs of any other host or archive count from 0. IDs stay unchanged in three cases:
//!
//! - The data comes without a range, and a deployed service that mounts the volume has `userns_mode: host`, so it sees the IDs of
//!   the disk.
//! - The archive names no range, but the owner of its first entry is in the host's range. It was then made from that host's disk.
//! - A host or a server runs a release that can't translate IDs.
//!
//! A range must begin with 65,536 IDs in one line of `/etc/subuid` and `/etc/subgid`. Otherwise a move or a restore from or to
//! another range is refused, and an archive without a range keeps its IDs.

use std::collections::BTreeSet;

use fleet_types::State;
use fleet_types::template::Template;
use fleet_types::volumes::Transfer;
use record::{Raw, Record as _};

use crate::users;

/// Whether no user of a volume has `userns_mode: host`. `blob` returns a blob of any project.
pub fn is_remappable<'a>(
    state: &State,
    volume: &str,
    blob: impl Fn(&str, &str) -> Option<&'a Raw>,
) -> bool {
    let transfer = Transfer { volumes: [volume.to_owned()].into(), ..Transfer::default() };
    users(state, &transfer).iter().all(|user| is_remapped(state, user.project, user.service, &blob))
}

/// Those of a transfer's named and anonymous volumes of which no user has `userns_mode: host`.
pub fn remappable<'a>(
    state: &State,
    transfer: &Transfer,
    blob: impl Fn(&str, &str) -> Option<&'a Raw>,
) -> BTreeSet<String> {
    let named = transfer.volumes.iter().filter(|volume| is_remappable(state, volume, &blob));
    let replicas = transfer
        .replicas
        .iter()
        .filter(|replica| is_remapped(state, &replica.project, &replica.service, &blob));
    named.chain(replicas.flat_map(|replica| replica.volumes.values())).cloned().collect()
}

fn is_remapped<'a>(
    state: &State,
    project: &str,
    service: &str,
    blob: impl Fn(&str, &str) -> Option<&'a Raw>,
) -> bool {
    let service = state.projects.get(project).and_then(|record| record.services.get(service));
    let template =
        service.and_then(|service| Template::decode(&blob(project, &service.template)?.0).ok());
    template.is_some_and(|template| !has_host_ids(&template))
}

/// Whether the containers see the owners as they are on the disk.
pub(super) fn has_host_ids(template: &Template) -> bool {
    template.request.get("HostConfig").is_some_and(|host| host["UsernsMode"] == "host")
}

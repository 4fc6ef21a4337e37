//! The rules of a move that takes replicas along with their anonymous volumes (pure).

use std::collections::BTreeSet;

use fleet_types::volumes::{MovedReplica, Transfer};
use fleet_types::{State, Wanted};

use crate::plan::{Cargo, cargo_of};
use fleet_commands::{Refusal, refuse};

/// Maximum number of replicas in one move. All transfers share one record.
const REPLICAS_MAX: usize = 100;

/// What has to move if `names` is the name of one container. A volume with that name comes first.
pub(super) fn find(state: &State, names: &BTreeSet<String>) -> Result<Option<Cargo>, Refusal> {
    let Some(name) = names.first() else { return Ok(None) };
    let is_volume = state.volumes.contains_key(name)
        || state.hosts.values().any(|host| host.volumes.contains_key(name));
    if is_volume {
        return Ok(None);
    }

    let mut found = cargo_of(state, name);
    match (found.pop(), found.pop()) {
        (None, _) => Ok(None),
        _ if names.len() > 1 => {
            refuse(format!("{name} is a container; move one container at a time"))
        }
        (Some(_), Some(_)) => refuse(format!("two projects have a container {name}")),
        (Some(cargo), None) if cargo.volumes.is_empty() && cargo.replicas.is_empty() => {
            refuse(format!("{} reports no volume of {name} that can move", cargo.host))
        }
        (only, None) => Ok(only),
    }
}

/// Checks that a move can take its replicas along.
pub(super) fn check(state: &State, transfer: &Transfer) -> Result<(), Refusal> {
    let to = &transfer.to;
    if transfer.replicas.len() > REPLICAS_MAX {
        return refuse(format!(
            "a move takes at most {REPLICAS_MAX} replicas with anonymous volumes"
        ));
    }

    for replica in &transfer.replicas {
        let name = &replica.container;
        if !state.hosts.get(to).is_some_and(|host| host.takes_anonymous_volumes) {
            return refuse(format!(
                "{to} is too old to take the anonymous volumes along; upgrade it"
            ));
        }

        let open = state.transfers.open();
        let mut moving =
            open.flat_map(|other| other.replicas_of(&replica.project, &replica.service));
        if moving.any(|other| other.number == replica.number) {
            return refuse(format!("a move of {name} is under way; \"volume cancel\" gives it up"));
        }

        // After a failed move it would get no container, and a prune would delete the only copy of its data.
        if rests_with_content(state, transfer, replica) {
            return refuse(format!(
                "{name} is stopped, and its anonymous volumes move only while it runs; start it first"
            ));
        }
    }
    Ok(())
}

fn rests_with_content(state: &State, transfer: &Transfer, replica: &MovedReplica) -> bool {
    let MovedReplica { project, container, volumes, .. } = replica;
    let host = transfer.from.as_deref().unwrap_or_default();
    let assignment = state.assignments.get(project).and_then(|all| all.get(host));
    let instance = assignment.and_then(|assignment| assignment.instances.get(container));
    instance.is_some_and(|instance| instance.wanted != Wanted::Run)
        && !volumes.is_empty()
        && state.has_own_data(project, host, container)
}

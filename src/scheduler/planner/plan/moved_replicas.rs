//! The replicas that a move takes along, because of their anonymous volumes.

use std::collections::BTreeSet;

use fleet_types::volumes::{MovedReplica, Transfer};
use fleet_types::{Service, State, Wanted};

use super::anonymous::movable_volumes;
use super::pins::groups;
use super::view::{Placed, PlanningView};
use super::volumes::{is_spread, owners, units, views_of};

/// What has to move so that one container gets another host.
pub(crate) struct Cargo {
    /// The host that has it now.
    pub host: String,
    /// The named volumes that keep it there.
    pub volumes: BTreeSet<String>,
    /// If there are none: its own replica, and those that stay with it. Empty if none of them has a volume that can move.
    pub replicas: Vec<MovedReplica>,
}

/// The cargo of each container with this name. Two projects may have the same `container_name`.
pub(crate) fn cargo_of(state: &State, container: &str) -> Vec<Cargo> {
    let mut found = Vec::new();
    for (name, project) in &state.projects {
        let mut assignments = state.assignments.get(name).into_iter().flatten();
        if assignments.any(|(_, assignment)| assignment.instances.contains_key(container)) {
            let view = PlanningView::new(state, name, project);
            let named = view.staying.values().flatten().filter(|placed| placed.name == container);
            found.extend(named.map(|placed| cargo(&view, placed)));
        }
    }
    found
}

/// Whether the names of a container's anonymous volumes are known, and it has no other data of its own.
pub(crate) fn has_movable_volumes(state: &State, project: &str, container: &str) -> bool {
    let Some(record) = state.projects.get(project) else { return false };
    let view = PlanningView::new(state, project, record);
    let mut copies = view.staying.values().flatten();
    copies.any(|copy| copy.name == container && !movable_volumes(&view, copy).is_empty())
}

fn cargo<'a>(view: &PlanningView<'a>, placed: &Placed<'a>) -> Cargo {
    let number = placed.instance.number;
    let mut all = groups(view).into_iter();
    let group = all.find(|group| group.iter().any(|(name, _)| *name == placed.instance.service));
    let group = group.unwrap_or_default();

    let volumes: BTreeSet<_> = match group[..] {
        [(_, service)] if is_spread(view, &group) => service.volumes_of_copy(number).collect(),
        _ => units(view, &group).into_iter().flatten().collect(),
    };

    let copies = group.iter().flat_map(|(name, _)| view.copies(name));
    let moving = copies.filter(|copy| group.len() > 1 || copy.instance.number == number);
    let mut replicas = describe(view, moving, placed.host);
    if !volumes.is_empty() || replicas.iter().all(|replica| replica.volumes.is_empty()) {
        replicas.clear();
    }
    Cargo { host: placed.host.to_owned(), volumes, replicas }
}

/// The replicas that a move of named volumes has to take along. Services that stay together are taken together.
pub(crate) fn replicas_with(state: &State, transfer: &Transfer) -> Vec<MovedReplica> {
    let from = transfer.from.as_deref().unwrap_or_default();
    let mut replicas = Vec::new();
    for view in views_of(state, transfer) {
        for group in groups(&view) {
            let mut volumes = transfer.volumes.iter();
            if !volumes.any(|volume| group.iter().any(|(_, service)| service.uses_volume(volume))) {
                continue;
            }

            let (mut moving, mut is_needed) = (Vec::new(), false);
            for &(name, service) in &group {
                let numbers = owners(view.name, (name, service), transfer);
                let moves_all = !is_spread(&view, &group);
                let copies = view.copies(name).iter();
                for copy in
                    copies.filter(|copy| moves_all || numbers.contains(&copy.instance.number))
                {
                    is_needed |= may_have_content(&view, service, copy);
                    moving.push(copy);
                }
            }
            if is_needed {
                replicas.extend(describe(&view, moving.into_iter(), from));
            }
        }
    }
    replicas
}

/// A container that runs may still write to its empty volumes.
fn may_have_content<'a>(view: &PlanningView<'a>, service: &'a Service, copy: &Placed<'a>) -> bool {
    !movable_volumes(view, copy).is_empty()
        && (copy.report.phase.is_alive() || view.own_data(service, copy).is_some())
}

/// Leaves out the copies that have nothing on this host, and those with data that can't move. The latter refuse the move.
fn describe<'s, 'a: 's>(
    view: &PlanningView<'a>,
    copies: impl Iterator<Item = &'s Placed<'a>>,
    host: &str,
) -> Vec<MovedReplica> {
    let mut replicas = Vec::new();
    for copy in copies.filter(|copy| copy.host == host && copy.instance.run.is_none()) {
        let instance = copy.instance;
        let volumes = movable_volumes(view, copy);
        let service = view.project.services.get(&instance.service);
        let has_data = service.is_some_and(|service| view.own_data(service, copy).is_some());
        if instance.wanted == Wanted::Pull || has_data && volumes.is_empty() {
            continue;
        }

        replicas.push(MovedReplica {
            project: view.name.to_owned(),
            service: instance.service.clone(),
            number: instance.number,
            container: copy.name.to_owned(),
            volumes,
        });
    }
    replicas
}

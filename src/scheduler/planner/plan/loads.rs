//! Counts what the containers of all projects take of each host.

use std::collections::BTreeMap;

use fleet_types::{State, Wanted};

use crate::fit::Load;

/// The loads of all hosts. They are counted only if a plan needs them.
pub(super) struct Loads<'a> {
    state: &'a State,
    counted: Option<BTreeMap<&'a str, Load<'a>>>,
}

impl<'a> Loads<'a> {
    pub(super) fn new(state: &'a State) -> Self {
        Self { state, counted: None }
    }

    pub(super) fn of(&mut self, host: &'a str) -> &mut Load<'a> {
        self.counted.get_or_insert_with(|| count(self.state)).entry(host).or_default()
    }
}

fn count(state: &State) -> BTreeMap<&str, Load<'_>> {
    let mut loads = BTreeMap::<_, Load<'_>>::new();
    for (project, assignments) in &state.assignments {
        let Some(project) = state.projects.get(project) else { continue };
        for (host, assignment) in assignments {
            let load = loads.entry(host.as_str()).or_default();
            for instance in assignment.instances.values() {
                match project.services.get_key_value(&instance.service) {
                    Some((name, service))
                        if instance.wanted.is_active() || instance.wanted == Wanted::Retire =>
                    {
                        load.add(name, service);
                    }
                    _ => load.add_idle(),
                }
            }
        }
    }
    loads
}

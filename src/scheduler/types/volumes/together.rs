//! Finds copies that have data of their own, but share a host (pure).

use std::collections::BTreeMap;

use crate::problem::Problem;
use crate::state::State;

/// For each such service of a project, the first two copies.
pub(crate) fn copies_together(state: &State, project: &str) -> Vec<Problem> {
    let Some(record) = state.projects.get(project) else { return Vec::new() };
    let mut problems = BTreeMap::new();
    for (host, assignment) in state.assignments.get(project).into_iter().flatten() {
        let mut seen = BTreeMap::new();
        for (name, copy) in
            assignment.instances.iter().filter(|(_, copy)| !copy.wanted.is_leaving())
        {
            let Some(service) = record.services.get(&copy.service) else { continue };
            if service.has_copy_volumes()
                && let Some(first) = seen.insert(&copy.service, name)
            {
                problems.entry(&copy.service).or_insert_with(|| Problem::CopiesTogether {
                    project: project.to_owned(),
                    containers: [first.clone(), name.clone()],
                    host: host.clone(),
                    volumes: service.volumes_of_copy(copy.number).collect(),
                });
            }
        }
    }
    problems.into_values().collect()
}

//! Notices that a project begins to use a volume as its own while another project runs on it (pure).
//!
//! That happens when a project is renamed and keeps its volumes. Its former containers still run then, and nothing else would keep
//! two databases off one volume. A volume that is meant for sharing is declared as external.

use fleet_types::api::Deployment;
use fleet_types::harms::{Harm, Harms};
use fleet_types::{Goal, Project, State};

/// Adds each such volume of the deployment.
pub fn add_taken_volumes(state: &State, project: &str, deployment: &Deployment, harms: &mut Harms) {
    let present = state.projects.get(project);
    for (name, volume) in &deployment.volumes {
        if volume.is_external || present.is_some_and(|record| record.volumes.contains_key(name)) {
            continue;
        }
        for (other, record) in &state.projects {
            if other != project && runs_on(record, name) {
                harms.add(Harm::TakenVolume, name, other);
            }
        }
    }
}

fn runs_on(project: &Project, volume: &str) -> bool {
    let is_own = project.volumes.get(volume).is_some_and(|declared| !declared.is_external);
    let mut running = project.services.values().filter(|service| service.goal == Goal::Running);
    is_own
        && !project.is_ending
        && running.any(|service| service.placement.volumes.contains(volume))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_volume_is_taken_only_from_a_project_that_runs_on_it_as_its_own() {
        // The project that deploys, whether each side declares the volume as external, and the goal of `shop`.
        for (name, [is_external, was_external], goal, is_refused) in [
            ("store", [false, false], Goal::Running, true),
            ("store", [true, false], Goal::Running, false),
            ("store", [false, true], Goal::Running, false),
            ("store", [false, false], Goal::Stopped, false),
            ("shop", [false, false], Goal::Running, false),
        ] {
            let db = json!({"goal": goal, "placement": {"volumes": ["data"]}});
            let shop =
                json!({"volumes": {"data": {"is_external": was_external}}, "services": {"db": db}});
            let mut state = State::default();
            state.projects.insert("shop".to_owned(), serde_json::from_value(shop).unwrap());
            let deployment = json!({"volumes": {"data": {"is_external": is_external}}});

            let mut harms = Harms::default();
            add_taken_volumes(
                &state,
                name,
                &serde_json::from_value(deployment).unwrap(),
                &mut harms,
            );
            assert_eq!(
                harms.names().count() == 1,
                is_refused,
                "{name} {is_external} {was_external} {goal:?}"
            );
        }
    }
}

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

/// Adds the volumes that the planner would find by their names on another host than the project's own. They may be left of another
/// application. `after` is the project with the deployment.
pub fn add_stray_volumes(state: &State, (project, after): (&str, &Project), harms: &mut Harms) {
    let before = state.projects.get(project);
    for (name, volume) in &after.volumes {
        let is_known = state.volumes.contains_key(name)
            || before.is_some_and(|record| record.volumes.contains_key(name));
        let users =
            after.services.values().filter(|service| service.placement.volumes.contains(name));
        // A constraint that names the host says where the data is.
        let is_pinned_by_volume = users.clone().next().is_some()
            && users
                .clone()
                .all(|service| service.placement.constraints.is_empty() && !service.is_global);
        let mut own_hosts = after.taken_over.iter().chain([&after.home]);
        if volume.is_external
            || volume.is_remote
            || is_known
            || !is_pinned_by_volume
            || own_hosts.any(|host| state.has_volume(host, name))
        {
            continue;
        }
        for host in state.hosts.keys().filter(|host| state.has_volume(host, name)) {
            harms.add(Harm::StrayVolume, name, host);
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
    fn a_volume_of_another_host_is_adopted_only_with_consent() {
        for (home, is_recorded, is_refused) in
            [("h1", false, true), ("h1", true, false), ("h3", false, false)]
        {
            let mut state = State::default();
            state.hosts.entry("h3".to_owned()).or_default().volumes.insert("data".to_owned(), None);
            if is_recorded {
                state.volumes.entry("data".to_owned()).or_default();
            }
            let db = json!({"placement": {"volumes": ["data"]}});
            let after = json!({"home": home, "volumes": {"data": {}}, "services": {"db": db}});

            let mut harms = Harms::default();
            add_stray_volumes(&state, ("app", &serde_json::from_value(after).unwrap()), &mut harms);
            assert_eq!(harms.names().count() == 1, is_refused, "{home}, {is_recorded}");
        }
    }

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

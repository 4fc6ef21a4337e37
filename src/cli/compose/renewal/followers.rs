//! The services that have to stop while another one is removed (pure).
//!
//! The fleet replaces or restarts a running service as soon as the one that it follows leaves the project. That fails without
//! the other container, and would end the command between the removal and the deployment.

use std::collections::{BTreeMap, BTreeSet};

use fleet_types::api::{Definition, Deployment, ProjectView};
use fleet_types::{Goal, Project};

/// Why a service stops with another one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Tie {
    /// The service that it follows.
    pub(super) to: String,
    /// Whether it uses that one's namespaces or volumes. Otherwise it only restarts with it.
    pub(super) is_attached: bool,
}

/// The services that follow one of the `removed` ones, also through others.
pub(super) fn followers_of(
    view: &ProjectView,
    removed: &BTreeSet<String>,
    deployment: &Deployment,
    is_confined: bool,
) -> BTreeMap<String, Tie> {
    let mut followers = BTreeMap::new();
    let mut replaced = removed.clone();
    for name in view.project.in_order() {
        let service = &view.project.services[name];
        if removed.contains(name) || service.cron.is_some() || service.one_off_of.is_some() {
            continue;
        }

        let ties = service.depends_on.iter().filter(|(other, dependency)| {
            replaced.contains(*other) && (dependency.is_attached || dependency.restarts)
        });
        let Some((other, dependency)) = ties.max_by_key(|(_, dependency)| dependency.is_attached)
        else {
            continue;
        };
        if dependency.is_attached {
            replaced.insert(name.to_owned());
        }

        // A service that only restarts can run meanwhile, so it stops only if it is sure to start again. A token
        // for one project can't name a service without sending its definition.
        let mut replicas =
            view.containers.iter().filter(|replica| replica.instance.service == name);
        let can_restart = service.goal == Goal::Running
            && deployment.create_only.is_empty()
            && (!is_confined || deployment.services.contains_key(name))
            && replicas.all(|replica| replica.is_host_up);
        if can_restart || dependency.is_attached && service.goal != Goal::Stopped {
            followers.insert(
                name.to_owned(),
                Tie { to: other.clone(), is_attached: dependency.is_attached },
            );
        }
    }
    followers
}

/// Makes the deployment bring back the followers that the command doesn't select. They keep their deployed version.
pub(super) fn start_again(
    stored: &Project,
    followers: &BTreeMap<String, Tie>,
    deployment: &mut Deployment,
) {
    for (name, tie) in
        stored.in_order().into_iter().filter_map(|name| followers.get_key_value(name))
    {
        if deployment.services.contains_key(name) || deployment.orphans.contains(name) {
            continue;
        }

        let mut service = stored.services[name].clone();
        if service.goal == Goal::Created || deployment.create_only.contains(&tie.to) {
            deployment.create_only.insert(name.clone());
        }
        // Without this field, a server treats the sender as a release that can't read secrets.
        service.variables.get_or_insert_default();
        deployment.services.insert(name.clone(), Definition { service, ..Definition::default() });
        deployment.keep.insert(name.clone());
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    fn view() -> ProjectView {
        let project = json!({"services": {
            "vpn": {},
            "web": {"depends_on": {"vpn": {"is_attached": true}}},
            "side": {"depends_on": {"web": {"is_attached": true}}},
            "off": {"depends_on": {"vpn": {"is_attached": true}}},
            "run": {"depends_on": {"vpn": {"is_attached": true}}, "one_off_of": "web"},
            "app": {"depends_on": {"vpn": {"restarts": true}}},
            "plain": {"depends_on": {"vpn": {}}},
        }});
        let mut project: Project = from_value(project).unwrap();
        for (name, service) in &mut project.services {
            service.goal = if name == "off" { Goal::Stopped } else { Goal::Running };
        }
        ProjectView { project, ..ProjectView::default() }
    }

    /// The deployment of `vpn` and `side` with their followers, and the names of those.
    fn renew_vpn(is_started: bool, is_confined: bool) -> (Deployment, Vec<String>) {
        let mut deployment = Deployment::default();
        for name in ["vpn", "side"] {
            deployment.services.insert(name.to_owned(), Definition::default());
            if !is_started {
                deployment.create_only.insert(name.to_owned());
            }
        }

        let view = view();
        let followers = followers_of(&view, &["vpn".to_owned()].into(), &deployment, is_confined);
        start_again(&view.project, &followers, &mut deployment);
        (deployment, followers.into_keys().collect())
    }

    #[test]
    fn followers_stop_and_come_back_in_their_deployed_version() {
        let (deployment, followers) = renew_vpn(true, false);
        assert_eq!(followers, ["app", "side", "web"]);
        let names: Vec<_> = deployment.services.keys().collect();
        assert_eq!(names, ["app", "side", "vpn", "web"]);
        assert_eq!(Vec::from_iter(deployment.keep), ["app", "web"]);
        assert!(deployment.create_only.is_empty());
    }

    #[test]
    fn a_service_that_only_restarts_keeps_running_if_nothing_would_start_it() {
        assert_eq!(renew_vpn(true, true).1, ["side", "web"]);

        let (deployment, followers) = renew_vpn(false, false);
        assert_eq!(followers, ["side", "web"]);
        assert!(deployment.create_only.contains("web"));
    }
}

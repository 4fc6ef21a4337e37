//! Notices that a project takes over the volumes of another one, and lacks its secrets (pure).
//!
//! Secrets belong to the name of a project. A renamed project can keep its volumes, but the password that a database has in
//! its volume stays with the old name, and `.env` would silently take its place.

use std::collections::{BTreeMap, BTreeSet};

use fleet_types::State;
use fleet_types::api::Deployment;
use fleet_types::deployed_secrets::without_line_end;
use fleet_types::harms::{Harm, Harms};
use fleet_types::secrets::Secrets;

/// A sentence for each project whose volumes the deployment uses, and whose secrets `project` lacks.
///
/// The first deployment with a volume names all such secrets. Later ones name only those that a service asks for, and only
/// while the other project is down, because two running projects may share a volume for good. In the first deployment, a secret
/// that a service asks for is a harm too.
pub fn left_secret_warnings(
    state: &State,
    project: &str,
    deployment: &Deployment,
    secrets_of: &dyn Fn(&str) -> Secrets,
    harms: &mut Harms,
) -> Vec<String> {
    let mut by_owner = BTreeMap::<&str, BTreeSet<&str>>::new();
    for volume in deployment.volumes.keys() {
        for owner in owners(state, volume).filter(|owner| *owner != project) {
            by_owner.entry(owner).or_default().insert(volume);
        }
    }

    let present = state.projects.get(project);
    let mut warnings = Vec::new();
    for (owner, volumes) in by_owner {
        let is_first = volumes
            .iter()
            .any(|volume| present.is_none_or(|record| !record.volumes.contains_key(*volume)));
        if !is_first && state.projects.contains_key(owner) {
            continue;
        }

        let own = secrets_of(project).secrets;
        let mut left = secrets_of(owner).secrets;
        left.retain(|name, secret| match own.get(name) {
            Some(own) => {
                is_first && without_line_end(&own.value) != without_line_end(&secret.value)
            }
            None => is_first || asks_for(deployment, name),
        });
        if left.is_empty() {
            continue;
        }

        for name in left.keys().filter(|name| is_first && asks_for(deployment, name)) {
            harms.add(Harm::LeftSecret, name, owner);
        }

        let volumes = Vec::from_iter(volumes).join(", ");
        let names = left.into_keys().collect::<Vec<_>>().join(", ");
        warnings.push(format!(
            "{project} uses {volumes} of the project {owner}, but lacks its values of these secrets: {names}. If the \
             data needs them, run \"portolan secret cp --from {owner} --to {project}\", and then \"up\" again"
        ));
    }
    warnings
}

/// The project that has the volume in the records, and the one whose label it has on a host.
fn owners<'a>(state: &'a State, volume: &'a str) -> impl Iterator<Item = &'a str> {
    let recorded = state.volumes.get(volume).map(|record| record.project.as_str());
    let labelled = state.hosts.values().filter_map(|host| host.volumes.get(volume)?.as_deref());
    recorded.into_iter().chain(labelled).filter(|owner| !owner.is_empty())
}

/// Whether a service of the deployment has a variable with this name, set or not.
fn asks_for(deployment: &Deployment, name: &str) -> bool {
    let mut noted = deployment.services.values().filter_map(|sent| sent.service.variables.as_ref());
    let mut unset = deployment.unset.values();
    noted.any(|noted| noted.used.contains(name) || noted.from_files.contains(name))
        || unset.any(|unset| unset.emptied.contains(name) || unset.defaulted.contains(name))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use fleet_types::{Host, VolumeHost};

    /// The secrets that `store` is told of when it deploys the volume `data` of `shop`, and those for which it is refused.
    fn named(running: &[&str], own: &Value, is_recorded: bool) -> (String, String) {
        let mut state = State::default();
        if is_recorded {
            let record = VolumeHost { project: "shop".to_owned(), ..VolumeHost::default() };
            state.volumes.insert("data".to_owned(), record);
        } else {
            let volumes = [("data".to_owned(), Some("shop".to_owned()))].into();
            state.hosts.insert("h1".to_owned(), Host { volumes, ..Host::default() });
        }
        for name in running {
            let record = serde_json::from_value(json!({"volumes": {"data": {}}})).unwrap();
            state.projects.insert((*name).to_owned(), record);
        }

        let db = json!({"service": {"variables": {"used": ["PASSWORD"]}}});
        let deployment = json!({"volumes": {"data": {}}, "services": {"db": db}});
        let deployment = serde_json::from_value(deployment).unwrap();
        let of_shop = json!({"PASSWORD": {"value": "YQ=="}, "TOKEN": {}});
        let secrets_of = |project: &str| {
            let secrets = if project == "shop" { &of_shop } else { own };
            serde_json::from_value(json!({ "secrets": secrets })).unwrap()
        };
        let mut harms = Harms::default();
        assert_eq!(
            left_secret_warnings(&state, "shop", &deployment, &secrets_of, &mut harms),
            [""; 0]
        );

        let warning =
            left_secret_warnings(&state, "store", &deployment, &secrets_of, &mut harms).concat();
        let refused: Vec<_> = harms.names().map(|(_, name)| name).collect();
        (warning.split([':', '.']).nth(1).unwrap_or_default().trim().to_owned(), refused.concat())
    }

    #[test]
    fn secrets_that_stay_with_the_former_project_of_a_volume_are_named() {
        let copied = json!({"PASSWORD": {"value": "YQ=="}, "TOKEN": {}});
        let other = json!({"PASSWORD": {"value": "Yg=="}, "TOKEN": {}});
        for (case, running, own, warned, refused) in [
            ("renamed", &[][..], &json!({}), "PASSWORD, TOKEN", "PASSWORD"),
            ("copied", &[], &copied, "", ""),
            ("generated anew", &[], &other, "PASSWORD", "PASSWORD"),
            ("the next up", &["store"], &json!({}), "PASSWORD", ""),
            ("rotated since", &["store"], &other, "", ""),
            ("shared for good", &["shop", "store"], &json!({}), "", ""),
        ] {
            for is_recorded in [true, false] {
                assert_eq!(
                    named(running, own, is_recorded),
                    (warned.into(), refused.into()),
                    "{case}"
                );
            }
        }
    }
}

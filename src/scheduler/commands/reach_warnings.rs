//! Says what is surprising about a service with several replicas, when a command first makes it true (pure).
//!
//! Docker Compose resolves the name of a service to all of its containers, and Swarm balances a published port. Neither
//! difference causes an error: a monitor records the figures of random replicas as those of one target, and added
//! replicas stay idle. Most services are fine with both, so an unchanged `up` doesn't repeat the warnings.

use std::collections::BTreeSet;

use fleet_types::State;
use fleet_types::{Project, Service};

/// Maximum number of names or ports in one warning.
const LISTED_MAX: usize = 8;

/// The warnings for a command that leaves the project `name` as `after`. `state` has the project before the command.
pub fn reach_warnings(state: &State, name: &str, after: &Project) -> Vec<String> {
    let before = state.projects.get(name);
    let mut names = BTreeSet::new();
    let mut warnings = Vec::new();
    for (service, new) in &after.services {
        let old = before.and_then(|project| Some((project, project.services.get(service)?)));

        let known = old.map_or_default(|(project, old)| virtual_names(state, project, old));
        let added = &virtual_names(state, after, new) - &known;
        // The service's own name stands for its aliases.
        if added.contains(service.as_str()) {
            names.insert(service.as_str());
        } else {
            names.extend(added);
        }

        let had_idle = old.is_some_and(|(_, old)| has_idle_replicas(old));
        if has_idle_replicas(new) && !had_idle {
            warnings.push(port_warning(service, new));
        }
    }

    if !names.is_empty() {
        warnings.insert(0, name_warning(&names));
    }
    warnings
}

/// Whether several replicas could take connections, now or without a further command. With `x-primary`, only one can.
fn has_several_replicas(service: &Service) -> bool {
    let most = service.upkeep.autoscale.map_or(service.replicas, |autoscale| autoscale.max);
    (service.is_global || most > 1) && service.primary.is_none()
}

/// The names of a service that resolve to one address for several replicas.
fn virtual_names<'a>(state: &State, project: &Project, service: &'a Service) -> BTreeSet<&'a str> {
    let mut names = BTreeSet::new();
    if !has_several_replicas(service) {
        return names;
    }

    for (name, presence) in &service.reach.networks {
        let has_addresses = project.networks.get(name).is_none_or(|network| {
            // In a network that only one Engine has, Docker itself answers.
            let is_local = network.is_external
                && state.hosts.values().any(|host| host.local_networks.contains(name));
            network.has_service_addresses() && !is_local
        });
        if has_addresses && service.reach.wants_address(presence) {
            names.extend(presence.names.iter().map(String::as_str));
        }
    }
    names
}

/// Whether a published address leads to only one of several replicas.
fn has_idle_replicas(service: &Service) -> bool {
    has_several_replicas(service)
        && !service.reach.ports.is_empty()
        && !service.reach.balances_ports
}

fn name_warning(names: &BTreeSet<&str>) -> String {
    let (noun, verb) =
        if names.len() == 1 { ("name", "resolves") } else { ("names", "each resolve") };
    // An alias may have any characters.
    let tasks = listed(names.iter().map(|name| format!("tasks.{}", name.escape_debug())));
    let names = listed(names.iter().map(|name| name.escape_debug().to_string()));
    format!(
        "the {noun} {names} {verb} to one address for all replicas; to list them, as for monitoring, use {tasks} or \
         \"endpoint_mode: dnsrr\""
    )
}

fn port_warning(name: &str, service: &Service) -> String {
    let ports = listed(service.reach.ports.iter().map(ToString::to_string));
    let value = if service.reach.is_on_all_hosts { "[all, balanced]" } else { "balanced" };
    format!(
        "a host with a replica of {name} answers {ports} alone, so the other replicas only stand by at that address; \
         \"x-publish: {value}\" uses all of them, but hides the client's IP address"
    )
}

fn listed(all: impl ExactSizeIterator<Item = String>) -> String {
    let rest = if all.len() > LISTED_MAX { ", …" } else { "" };
    all.take(LISTED_MAX).collect::<Vec<_>>().join(", ") + rest
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// A project whose service `web` has a name and these fields.
    fn project(fields: &Value) -> Project {
        let mut web = json!({"replicas": 3, "reach": {"networks": {"net": {"names": ["web"]}}}});
        for (key, value) in fields.as_object().unwrap() {
            // Each record ignores the fields of the other.
            web[key] = value.clone();
            web["reach"][key] = value.clone();
        }

        let networks = json!({"small": {"subnet": "10.0.0.0/27"}, "lan": {"is_external": true}});
        let record = json!({"home": "h1", "services": {"web": web}, "networks": networks});
        serde_json::from_value(record).unwrap()
    }

    /// The warnings for a change of `web`. `null` stands for a new project.
    fn warnings(before: &Value, after: &Value) -> Vec<String> {
        let mut state = State::default();
        state.hosts.entry("h1".to_owned()).or_default().local_networks.insert("lan".to_owned());
        if !before.is_null() {
            state.projects.insert("p".to_owned(), project(before));
        }
        reach_warnings(&state, "p", &project(after))
    }

    #[test]
    fn a_name_is_explained_when_it_first_stands_for_several_replicas() {
        let one = json!({"replicas": 1});
        let dnsrr = json!({"is_dnsrr": true});
        let aliased = json!({"networks": {"net": {"names": ["web", "www"]}}});
        let fixed = json!({"networks": {"net": {"names": ["web"], "fixed": ["10.0.0.2"]}}});
        let scaling = json!({"replicas": 1, "upkeep": {"autoscale": {"min": 1, "max": 2}}});
        for (before, after, expected) in [
            (&Value::Null, &json!({}), Some("web")),
            (&Value::Null, &aliased, Some("web")),
            (&one, &json!({}), Some("web")),
            (&one, &json!({"replicas": 1, "is_global": true}), Some("web")),
            (&one, &scaling, Some("web")),
            (&dnsrr, &json!({}), Some("web")),
            (&json!({}), &aliased, Some("www")),
            (&json!({}), &json!({}), None),
            (&json!({}), &json!({"replicas": 5}), None),
            (&Value::Null, &one, None),
            (&one, &dnsrr, None),
            (&one, &fixed, None),
            (&one, &json!({"primary": {}}), None),
            (&one, &json!({"networks": {}}), None),
            (&one, &json!({"networks": {"small": {"names": ["web"]}}}), None),
            (&one, &json!({"networks": {"lan": {"names": ["web"]}}}), None),
        ] {
            let expected = Vec::from_iter(expected.map(|name| name_warning(&[name].into())));
            assert_eq!(warnings(before, after), expected, "{before} to {after}");
        }
    }

    #[test]
    fn several_services_share_one_line() {
        let mut after = project(&json!({}));
        let api = project(&json!({"networks": {"net": {"names": ["api"]}}})).services.remove("web");
        after.services.insert("api".to_owned(), api.unwrap());

        let expected = "the names api, web each resolve to one address for all replicas; to list them, as for \
            monitoring, use tasks.api, tasks.web or \"endpoint_mode: dnsrr\"";
        assert_eq!(reach_warnings(&State::default(), "p", &after), [expected]);
    }

    #[test]
    fn a_port_is_explained_when_replicas_first_stand_by() {
        let ports = json!([["tcp", 8080]]);
        let idle = json!({"ports": ports});
        let balanced = json!({"ports": ports, "balances_ports": true});
        let on_h2 = json!({"attribute": "hostname", "is_equal": true, "value": "h2"});
        let away = json!({"constraints": [on_h2]});
        for (before, after, expected) in [
            (&Value::Null, &idle, Some("balanced")),
            (&json!({"ports": ports, "replicas": 1}), &idle, Some("balanced")),
            (&json!({}), &idle, Some("balanced")),
            (&balanced, &idle, Some("balanced")),
            (
                &Value::Null,
                &json!({"ports": ports, "placement": away, "is_on_all_hosts": true}),
                Some("[all, balanced]"),
            ),
            (
                &idle,
                &json!({"ports": ports, "balances_ports": true, "is_on_all_hosts": true}),
                None,
            ),
            (&balanced, &json!({"ports": ports, "is_on_all_hosts": true}), Some("[all, balanced]")),
            (&idle, &idle, None),
            (&Value::Null, &balanced, None),
            (&Value::Null, &json!({"ports": ports, "replicas": 1}), None),
            (&Value::Null, &json!({"ports": ports, "primary": {}}), None),
            (&Value::Null, &json!({"ports": ports, "placement": away}), Some("balanced")),
        ] {
            let all = warnings(before, after);
            let advice =
                all.iter().find_map(|text| text.split_once("x-publish: ")?.1.split('"').next());
            assert_eq!(advice, expected, "{before} to {after}");
        }
    }
}

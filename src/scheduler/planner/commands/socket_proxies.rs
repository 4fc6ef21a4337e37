//! Warns of an update that can lose requests behind a proxy that reads Docker's socket, such as Traefik (pure).
//!
//! Such a proxy follows the containers of its own host, and late. A host hides the delay: it redirects the connections for a
//! replica that can't answer to a ready one. This module finds the updates in which that is not enough. The proxy may belong to
//! another project, so only the service's labels show that there is one.

use std::collections::BTreeMap;
use std::fmt;

use fleet_types::template::Template;
use fleet_types::{Goal, Network, Phase, Project, Report, Service, State, labels};
use record::{Raw, Record as _};
use serde_json::Value;

/// What the image names of the proxies themselves begin with. They often have labels for their own pages.
const PROXIES: [&str; 3] = ["traefik", "caddy-docker-proxy", "nginx-proxy"];
/// In a network with a longer prefix, services have no addresses.
const PREFIX_LENGTH_MAX: u8 = 26;

/// Why requests can be lost.
#[derive(Debug, PartialEq, Eq)]
enum Gap<'a> {
    /// All replicas of a host stop before their replacements start, for this reason.
    StopsFirst(&'a str),
    /// The proxy may reach the service outside of the overlay networks.
    LocalNetwork(Option<&'a str>),
    NoServiceAddress,
    /// Traefik drops a router, service or middleware while its containers disagree about it.
    ChangedLabels(String),
    NoHealthCheck,
}

impl fmt::Display for Gap<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::StopsFirst(why) => write!(
                f,
                "its old container stops before the new one starts, because {why}; if two can run at once, \
                 remove that cause and set deploy.update_config.order to start-first"
            ),
            Self::LocalNetwork(Some(name)) => write!(
                f,
                "the network {name} is not an overlay network; create it with \"portolan network create\", \
                 or use x-ingress"
            ),
            Self::LocalNetwork(None) => {
                f.write_str("it has a network_mode; put it and the proxy in a network of the file")
            }
            Self::NoServiceAddress => f.write_str(
                "it has no virtual IP address; remove endpoint_mode: dnsrr, and use a subnet of at least /26",
            ),
            Self::ChangedLabels(name) => write!(
                f,
                "Traefik drops {name:?} while old and new containers define it differently; give the new \
                 definition a new name, or use x-ingress"
            ),
            Self::NoHealthCheck => f.write_str(
                "the proxy uses a new container before that listens; add a healthcheck",
            ),
        }
    }
}

/// A service whose running containers a deployment replaces.
struct Update<'a> {
    name: &'a str,
    before: &'a Project,
    after: &'a Project,
    service: &'a Service,
    old: Template,
    new: Template,
    /// The reports on its running containers, for each host that has any.
    running: Vec<Vec<&'a Report>>,
}

/// A warning for each service of a project whose update can lose requests. `blob` has the templates before and after.
pub fn proxy_warnings<'a>(
    state: &State,
    (project, after): (&str, &Project),
    blob: &dyn Fn(&str) -> Option<&'a Raw>,
) -> Vec<String> {
    let Some(before) = state.projects.get(project) else { return Vec::new() };

    let mut warnings = Vec::new();
    for (name, service) in &after.services {
        let Some(old) = before.services.get(name).filter(|old| is_replaced(old, service)) else {
            continue;
        };
        let templates = [old, service].map(|own| Template::decode(&blob(&own.template)?.0).ok());
        let [Some(old), Some(new)] = templates else { continue };
        if !is_behind_proxy(&old) || !is_behind_proxy(&new) {
            continue;
        }

        let running = running_by_host(state, project, name);
        let update = Update { name, before, after, service, old, new, running };
        if let Some(gap) = update.gap() {
            warnings.push(format!(
                "behind a proxy that reads docker.sock, this update of {name} can lose requests: {gap}"
            ));
        }
    }
    warnings
}

fn is_replaced(old: &Service, new: &Service) -> bool {
    let is_changed = old.template != new.template
        || old.recreated != new.recreated
        || old.container_name != new.container_name;
    is_changed && new.goal == Goal::Running && new.one_off_of.is_none()
}

fn is_behind_proxy(template: &Template) -> bool {
    let program = template.image.name.rsplit('/').next().unwrap_or_default();
    let variables = template.request.get("Env").and_then(Value::as_array).into_iter().flatten();
    !PROXIES.iter().any(|proxy| program.starts_with(proxy))
        && labels::is_for_proxy(labels_of(template), variables.filter_map(Value::as_str))
}

fn labels_of(template: &Template) -> impl Iterator<Item = (&str, &str)> {
    let all = template.request.get("Labels").and_then(Value::as_object).into_iter().flatten();
    all.filter_map(|(name, value)| Some((name.as_str(), value.as_str()?)))
}

fn running_by_host<'a>(state: &'a State, project: &str, service: &str) -> Vec<Vec<&'a Report>> {
    let by_host = state.assignments.get(project).into_iter().flatten().map(|(host, assignment)| {
        let status = state.statuses.get(project).and_then(|statuses| statuses.get(host));
        let own = assignment.instances.iter().filter(|(_, instance)| instance.service == service);
        let reports = own.filter_map(|(name, _)| status?.reports.get(name));
        reports.filter(|report| report.phase == Phase::Running).collect::<Vec<_>>()
    });
    by_host.filter(|reports| !reports.is_empty()).collect()
}

impl Update<'_> {
    /// The gap that loses the most requests.
    fn gap(&self) -> Option<Gap<'_>> {
        let fewest = self.running.iter().map(Vec::len).min()?;
        let parallelism = self.service.update.parallelism as usize;
        if let Some(why) = self.why_stops_first()
            && (parallelism == 0 || fewest <= parallelism)
        {
            return Some(Gap::StopsFirst(why));
        }
        if let Some(name) = self.changed_definition() {
            return Some(Gap::ChangedLabels(name));
        }
        self.gap_of_network().or((!self.has_health_check()).then_some(Gap::NoHealthCheck))
    }

    fn why_stops_first(&self) -> Option<&str> {
        let service = self.service;
        let is_shared = self.after.services.values().any(|other| {
            other.depends_on.get(self.name).is_some_and(|dependency| dependency.is_attached)
        });
        let reasons = [
            (!service.placement.ports.is_empty(), "it publishes a fixed port"),
            (is_shared, "another service uses its namespaces or volumes"),
            (service.update.stops_first, "its order is stop-first"),
        ];
        let own = reasons.into_iter().find_map(|(holds, why)| holds.then_some(why));
        service.why_exclusive().or(own)
    }

    fn gap_of_network(&self) -> Option<Gap<'_>> {
        let reach = &self.service.reach;
        if reach.networks.is_empty() {
            return Some(Gap::LocalNetwork(None));
        }

        // Without this label, the proxy may choose any network.
        let chosen = labels_of(&self.new).find(|(name, _)| *name == "traefik.docker.network");
        let chosen = chosen.map(|(_, name)| name).filter(|name| reach.networks.contains_key(*name));
        let mut used = reach.networks.keys().filter(|name| chosen.is_none_or(|own| own == *name));
        if let Some(name) = used.clone().find(|name| self.before.local_networks.contains(*name)) {
            return Some(Gap::LocalNetwork(Some(name)));
        }

        let is_small = used.any(|name| self.after.networks.get(name).is_some_and(is_small));
        (reach.is_dnsrr || is_small).then_some(Gap::NoServiceAddress)
    }

    /// A router, service or middleware that the old and the new labels define differently.
    fn changed_definition(&self) -> Option<String> {
        let [old, new] = [&self.old, &self.new].map(definitions);
        let mut changed =
            new.into_iter().filter(|(name, new)| old.get(name).is_some_and(|old| old != new));
        changed.next().map(|(name, _)| name)
    }

    /// The image may have a health check too, which only the running containers show.
    fn has_health_check(&self) -> bool {
        let [old, new] = [&self.old, &self.new]
            .map(|template| template.request.get("Healthcheck")?.pointer("/Test/0")?.as_str());
        match new {
            Some(kind) => kind != "NONE",
            None => old.is_none() && self.running.iter().flatten().any(|own| own.health.is_some()),
        }
    }
}

fn is_small(network: &Network) -> bool {
    let range = network.options.range.or(network.subnet);
    range.is_some_and(|range| range.prefix_len() > PREFIX_LENGTH_MAX)
}

/// The settings of each of Traefik's objects, by a name such as `http.routers.web`.
fn definitions(template: &Template) -> BTreeMap<String, BTreeMap<String, &str>> {
    let mut all = BTreeMap::<_, BTreeMap<_, _>>::new();
    for (label, value) in labels_of(template) {
        let parts: Vec<_> = label.splitn(5, '.').collect();
        if let ["traefik", protocol, kind, name, setting] = parts[..] {
            let object = format!("{}.{}.{name}", protocol.to_lowercase(), kind.to_lowercase());
            all.entry(object).or_default().insert(setting.to_lowercase(), value);
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use fleet_types::api::Change;
    use serde_json::json;

    use super::super::{Given, apply};
    use super::*;
    use crate::testing::Fleet;

    const RULE: &str = "traefik.http.routers.web.rule";

    /// A version of `web`, with these changes to its usual record and to its usual request.
    fn version(number: u32, record: &Value, request: &Value) -> Change {
        let mut web = json!({"version": number, "reach": {"networks": {"edge": {}}}});
        web.as_object_mut().unwrap().extend(record.as_object().unwrap().clone());
        let mut change = Fleet::deployment(&json!({"web": web}));
        let Change::Up(deployment) = &mut change else { unreachable!() };
        let usual = json!({"Labels": {RULE: "a"}, "Healthcheck": {"Test": ["CMD", "true"]}});
        let whole = &mut deployment.services.get_mut("web").unwrap().template.request;
        for part in [&usual, request] {
            whole.extend(part.as_object().unwrap().clone());
        }
        change
    }

    fn warnings(fleet: &Fleet, change: &Change) -> String {
        let given =
            Given { first: Project::default(), now: 0, blob: &|id| fleet.blobs.get(id).cloned() };
        let changed = apply(&fleet.state, "p", change, &given).unwrap();
        let blob = |id: &str| changed.blobs.get(id).or(fleet.blobs.get(id));
        proxy_warnings(&fleet.state, ("p", &changed.project), &blob).join("\n")
    }

    #[test]
    fn up_warns_of_each_update_that_the_redirects_do_not_cover() {
        let none = json!({});
        let stop_first = json!({"stops_first": true, "parallelism": 1});
        let dnsrr = json!({"networks": {"edge": {}}, "is_dnsrr": true});
        for (record, request, expected) in [
            (json!({}), json!({}), ""),
            (json!({"replicas": 2, "update": stop_first}), json!({}), ""),
            (json!({"update": stop_first}), json!({}), "because its order is stop-first"),
            (json!({"container_name": "w"}), json!({}), "because it has a container_name"),
            (json!({"container_name": "w"}), json!({"Labels": {}}), ""),
            (json!({"reach": {}}), json!({}), "it has a network_mode"),
            (json!({"reach": dnsrr}), json!({}), "no virtual IP address"),
            (json!({}), json!({"Labels": {RULE: "b"}}), "drops \"http.routers.web\""),
            (json!({}), json!({"Labels": {"traefik.http.routers.next.rule": "b"}}), ""),
            (json!({}), json!({"Healthcheck": {}}), "add a healthcheck"),
            (json!({}), json!({"Healthcheck": {"Test": ["NONE"]}}), "add a healthcheck"),
        ] {
            let mut fleet = Fleet::new(1);
            let first = version(1, &record, &none);
            assert_eq!(warnings(&fleet, &first), "", "the first deployment: {record}");
            fleet.change(&first);
            assert_eq!(warnings(&fleet, &first), "", "no change: {record}");

            let found = warnings(&fleet, &version(2, &record, &request));
            let is_right = found.contains(expected) && found.is_empty() == expected.is_empty();
            assert!(is_right, "{record} {request}: {found}");
        }
    }

    #[test]
    fn a_health_check_of_the_image_counts_and_a_network_of_one_engine_does_not() {
        let none = json!({});
        let unchecked = json!({"Healthcheck": {}});
        let mut fleet = Fleet::new(1);
        fleet.change(&version(1, &none, &unchecked));
        let next = version(2, &none, &unchecked);
        assert_eq!(warnings(&fleet, &next), "");

        fleet.report("p-web-1").health = None;
        assert!(warnings(&fleet, &next).ends_with("add a healthcheck"));
        fleet.state.projects.get_mut("p").unwrap().local_networks.insert("edge".to_owned());
        assert!(warnings(&fleet, &next).contains("the network edge is not an overlay network"));
    }
}

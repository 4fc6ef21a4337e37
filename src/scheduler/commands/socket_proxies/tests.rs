use std::collections::BTreeMap;

use fleet_types::State;
use fleet_types::template::Template;
use fleet_types::{Goal, Health, Instance, Phase, Project, Report, Service, Version};
use record::Raw;
use serde_json::{Value, from_value, json};

use super::proxy_warnings;

const RULE: &str = "traefik.http.routers.web.rule";
const KEEP_ALIVE: &str = "reuses its connections";
const UNREACHABLE: &str = "can't reach";

/// The records of a cluster with the host h1, on which all replicas run and are healthy.
#[derive(Default)]
struct Cluster {
    state: State,
    blobs: BTreeMap<String, Raw>,
}

/// A service's name, record and template.
type Definition = (&'static str, Value, Value);

impl Cluster {
    /// Adds or replaces services of a project, and returns the warnings that contain `topic`.
    fn up(&mut self, project: &str, services: &[Definition], topic: &str) -> String {
        let mut after = self.state.projects.get(project).cloned().unwrap_or_default();
        let mut version = Version::default();
        for (name, record, template) in services {
            let mut service: Service = from_value(record.clone()).unwrap();
            service.template = template.to_string();
            let template: Template = from_value(template.clone()).unwrap();
            self.blobs.insert(service.template.clone(), Raw::of(&template));
            if after.services.insert((*name).to_owned(), service.clone()) != Some(service) {
                version.changes.insert((*name).to_owned(), None);
            }
        }
        after.history.push(version);

        let mut warnings =
            proxy_warnings(&self.state, (project, &after), &|_, id| self.blobs.get(id));
        warnings.retain(|warning| warning.contains(topic));
        self.start(project, after);
        warnings.join("\n")
    }

    fn start(&mut self, name: &str, project: Project) {
        let assignments = self.state.assignments.entry(name.to_owned()).or_default();
        let instances = &mut assignments.entry("h1".to_owned()).or_default().instances;
        let statuses = self.state.statuses.entry(name.to_owned()).or_default();
        let reports = &mut statuses.entry("h1".to_owned()).or_default().reports;
        let healthy =
            Report { phase: Phase::Running, health: Some(Health::Healthy), ..Report::default() };
        for (service, record) in &project.services {
            for number in 1..=record.replicas {
                let instance = Instance { service: service.clone(), ..Instance::default() };
                instances.insert(format!("{service}-{number}"), instance);
                reports.insert(format!("{service}-{number}"), healthy.clone());
            }
        }
        self.state.projects.insert(name.to_owned(), project);
    }

    fn project(&mut self, name: &str) -> &mut Project {
        self.state.projects.get_mut(name).unwrap()
    }
}

fn merged(mut usual: Value, changes: &Value) -> Value {
    usual.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
    usual
}

/// A version of `web`, with these changes to its usual record and to its usual request.
fn web_with(version: u32, record: &Value, request: &Value) -> Definition {
    let record = merged(json!({"replicas": 1, "reach": {"networks": {"edge": {}}}}), record);
    let usual = json!({"Labels": {RULE: "a"}, "Healthcheck": {"Test": ["CMD", "true"]}});
    (
        "web",
        record,
        json!({"image": {"id": version.to_string()}, "request": merged(usual, request)}),
    )
}

fn web(version: u32) -> Definition {
    web_with(version, &json!({}), &json!({}))
}

/// A service in the host's network that mounts the socket, with these changes to its request.
fn on_host(image: &str, request: &Value) -> Definition {
    let host = json!({"NetworkMode": "host", "Binds": ["/var/run/docker.sock:/s:ro"]});
    let request = merged(json!({"HostConfig": host}), request);
    ("proxy", json!({"replicas": 1}), json!({"image": {"name": image}, "request": request}))
}

fn traefik_on_host() -> Definition {
    on_host("traefik:v3", &json!({}))
}

#[test]
fn up_warns_of_each_update_that_the_redirects_do_not_cover() {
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
        let mut cluster = Cluster::default();
        let first = [web_with(1, &record, &json!({}))];
        assert_eq!(cluster.up("p", &first, "this update"), "", "the first deployment: {record}");
        assert_eq!(cluster.up("p", &first, ""), "", "no change: {record}");

        let found = cluster.up("p", &[web_with(2, &record, &request)], "this update");
        let is_right = found.contains(expected) && found.is_empty() == expected.is_empty();
        assert!(is_right, "{record} {request}: {found}");
    }
}

#[test]
fn a_health_check_of_the_image_counts_and_a_network_of_one_engine_does_not() {
    let [first, second, third, fourth] =
        [1, 2, 3, 4].map(|version| [web_with(version, &json!({}), &json!({"Healthcheck": {}}))]);
    let mut cluster = Cluster::default();
    cluster.up("p", &first, "");
    assert_eq!(cluster.up("p", &second, "this update"), "");

    let status = cluster.state.statuses.get_mut("p").unwrap().get_mut("h1").unwrap();
    status.reports.get_mut("web-1").unwrap().health = None;
    assert!(cluster.up("p", &third, "").ends_with("add a healthcheck"));

    cluster.project("p").local_networks.insert("edge".to_owned());
    assert!(cluster.up("p", &fourth, "").contains("the network edge is not an overlay network"));
}

#[test]
fn kept_connections_are_explained_at_the_first_deployment_and_the_first_update() {
    let mut cluster = Cluster::default();
    let warned = [1, 1, 2, 2, 3, 4].map(|version| cluster.up("p", &[web(version)], KEEP_ALIVE));
    assert!(warned[0].contains("restart of web can lose requests, unless the application"));
    assert_eq!(warned.map(|text| !text.is_empty()), [true, false, true, false, false, false]);
}

#[test]
fn kept_connections_are_explained_when_a_service_gets_its_labels() {
    let mut cluster = Cluster::default();
    for version in 1..=3 {
        let plain = web_with(version, &json!({}), &json!({"Labels": {}}));
        assert_eq!(cluster.up("p", &[plain], ""), "");
    }
    assert_ne!(cluster.up("p", &[web(4)], KEEP_ALIVE), "");

    // The labels of the proxy itself are for its dashboard.
    let proxy = on_host("box", &json!({"Cmd": ["--providers.docker"], "Labels": {RULE: "a"}}));
    assert_eq!(cluster.up("p", &[proxy], KEEP_ALIVE), "");
}

#[test]
fn a_version_that_does_not_name_all_its_changes_counts_as_an_update() {
    let mut cluster = Cluster::default();
    cluster.up("p", &[web(1)], "");
    cluster.project("p").history.push(Version { change_count: 30, ..Version::default() });
    assert_eq!(cluster.up("p", &[web(2)], ""), "");
}

#[test]
fn a_proxy_in_the_network_of_the_host_is_recognized() {
    let no_socket = json!({"NetworkMode": "host"});
    let long = json!({"NetworkMode": "host", "Mounts": [{"Source": "/run/docker.sock"}]});
    let remote = ["TRAEFIK_PROVIDERS_DOCKER_ENDPOINT=tcp://127.0.0.1:2375"];
    for (image, request, expected) in [
        ("traefik:v3", json!({}), true),
        ("shop-traefik", json!({"HostConfig": long}), true),
        ("nginxproxy/nginx-proxy", json!({}), true),
        ("box", json!({"Cmd": ["/traefik"]}), true),
        ("box", json!({"Cmd": ["--providers.docker=true"], "HostConfig": no_socket}), true),
        ("box", json!({"Env": remote, "HostConfig": no_socket}), true),
        ("box", json!({"Cmd": ["--providers.docker=false"]}), false),
        ("traefik:v3", json!({"HostConfig": no_socket}), false),
        ("traefik:v3", json!({"Cmd": ["--providers.docker"], "HostConfig": {}}), false),
        ("netdata/netdata", json!({}), false),
    ] {
        let found = Cluster::default().up("p", &[on_host(image, &request), web(1)], UNREACHABLE);
        assert_eq!(!found.is_empty(), expected, "{image} {request}");
    }
}

#[test]
fn each_up_of_either_project_names_the_proxy_that_cannot_reach_a_service() {
    let mut cluster = Cluster::default();
    assert_eq!(cluster.up("front", &[traefik_on_host()], ""), "");
    let expected = "proxy of project front can't reach web, because it has \"network_mode: host\" and a host has no \
        address in an overlay network; remove network_mode, publish the proxy's ports, and put it in the network edge";
    assert_eq!(cluster.up("p", &[web(1)], UNREACHABLE), expected);
    assert_eq!(cluster.up("p", &[web(1)], ""), expected);

    let found = cluster.up("front", &[traefik_on_host()], "");
    assert!(found.starts_with("proxy can't reach web of project p,"), "{found}");
    assert_eq!(cluster.up("other", &[], ""), "");

    cluster.project("front").services.get_mut("proxy").unwrap().goal = Goal::Stopped;
    assert_eq!(cluster.up("p", &[web(1)], ""), "");
}

#[test]
fn a_service_that_a_proxy_reaches_causes_no_warning() {
    let none = json!({});
    let (_, _, template) =
        on_host("traefik", &json!({"Cmd": ["--providers.docker"], "HostConfig": {}}));
    let inner = ("inner", json!({"reach": {"networks": {"edge": {}}}}), template);
    let both = json!({"reach": {"networks": {"edge": {}, "lan": {}}}});
    let by_lan = json!({"Labels": {"traefik.docker.network": "lan"}});
    let by_edge = json!({"Labels": {"traefik.docker.network": "edge"}});
    let by_url =
        json!({"Labels": {"traefik.http.services.web.loadbalancer.server.url": "http://h1"}});
    let by_port = on_host("traefik", &json!({"Cmd": ["--providers.docker.useBindPortIP=true"]}));
    let published = json!({"placement": {"ports": [{"number": 80, "protocol": "tcp"}]}});
    for (services, expected) in [
        (vec![web(1), inner], false),
        (vec![web_with(1, &json!({"reach": {}}), &none)], false),
        (vec![web_with(1, &none, &json!({"Labels": {}}))], false),
        (vec![web_with(1, &none, &by_url)], false),
        (vec![web_with(1, &both, &by_lan)], false),
        (vec![web_with(1, &both, &by_edge)], true),
        (vec![web_with(1, &published, &none), by_port.clone()], false),
        (vec![web_with(1, &published, &none)], true),
        (vec![web(1), by_port], true),
    ] {
        let mut cluster = Cluster::default();
        cluster.state.hosts.entry("h1".to_owned()).or_default().local_networks.insert("lan".into());
        cluster.up("p", &[traefik_on_host()], "");
        let found = cluster.up("p", &services, UNREACHABLE);
        assert_eq!(!found.is_empty(), expected, "{services:?}");
    }
}

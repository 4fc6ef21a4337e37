//! The line with which `up` ends if the loss of a single host would stop a service.

use fleet_types::api::Change;
use fleet_types::what_if::KnownRisks;
use fleet_types::{Health, Volume};
use planner::testing::{Fleet, database, on, shop};
use serde_json::{Value, json};

use crate::review;

const STANDBY: &str = "x-standby: {max_loss: 30s}, added with \"up -d --convert\"";
const SERVERS: &str = "three servers (portolan node promote HOST, or node add USER@HOST)";

/// A fleet whose first three hosts are servers.
fn fleet(hosts: usize, services: &Value) -> Fleet {
    let mut fleet = Fleet::new(hosts);
    fleet.state.servers = fleet.state.hosts.keys().take(3).cloned().collect();
    fleet.up(services);
    fleet
}

fn with_volume(name: &str) -> Value {
    json!({"image": {"name": name}, "placement": {"volumes": [name]}})
}

/// `SERVICE@HOST ...: REMEDY; ...` of the new risks.
fn told(fleet: &Fleet, known: &mut KnownRisks) -> String {
    let result = review(fleet.state.clone(), "p", known);
    *known = result.known;
    let mut names = Vec::new();
    for (host, services) in &result.new.hosts {
        names.extend(services.iter().map(|name| format!("{name}@{host}")));
    }

    let text = format!("{}: {}", names.join(" "), result.new.remedies.join("; "));
    text.trim_matches([':', ' ']).to_owned()
}

fn first_time(fleet: &Fleet) -> String {
    told(fleet, &mut KnownRisks::default())
}

#[test]
fn the_advice_fits_the_service() {
    let uploads = json!({"replicas": 3, "placement": {"volumes": ["uploads"]}});
    let socket = json!({"placement": {"home": "mounts /var/run/docker.sock"}});
    let mut beside_database = database(3);
    beside_database["files"] = with_volume("files");
    let pinned = json!({"placement": {"volumes": ["data"], "constraints": on("h2")}});
    for (services, expected) in [
        (json!({"web": {}, "api": {"replicas": 2}, "agent": {"is_global": true}}), String::new()),
        (database(3), String::new()),
        (json!({"db": with_volume("db"), "web": {}}), format!("db@h1: {STANDBY}")),
        (json!({"app": uploads}), format!("app@h1: {STANDBY}")),
        (json!({"proxy": socket}), "proxy@h1".to_owned()),
        (json!({"proxy": socket, "db": with_volume("db")}), format!("db@h1 proxy@h1: {STANDBY}")),
        (
            json!({"db": pinned}),
            "db@h2: deploy.placement.constraints that a second host meets".into(),
        ),
        (
            beside_database,
            "files@h1: x-standby: {max_loss: 30s}, in a project without x-per-replica".into(),
        ),
    ] {
        assert_eq!(first_time(&fleet(3, &services)), expected, "{services}");
    }
}

#[test]
fn a_volume_that_no_standby_can_keep_gets_other_advice() {
    for (volume, expected) in [
        (Volume { is_external: true, ..Volume::default() }, "db@h1: an NFS volume"),
        (Volume { has_plugin: true, ..Volume::default() }, "db@h1: x-shared: true"),
    ] {
        let mut fleet = fleet(3, &json!({"db": with_volume("db")}));
        fleet.state.projects.get_mut("p").unwrap().volumes.insert("db".into(), volume);
        let text = first_time(&fleet);
        assert!(text.starts_with(expected), "{text}");
    }
}

#[test]
fn a_risk_is_named_once_and_again_after_it_was_gone() {
    let known = &mut KnownRisks::default();
    let mut fleet = fleet(3, &json!({"db": with_volume("db")}));
    assert_eq!(told(&fleet, known), format!("db@h1: {STANDBY}"));
    assert_eq!(told(&fleet, known), "");

    fleet.change(&Change::Stop([].into()));
    assert_eq!(told(&fleet, known), "");
    fleet.up(&json!({"db": with_volume("db"), "files": with_volume("files")}));
    assert_eq!(told(&fleet, known), format!("files@h1: {STANDBY}"));

    fleet.up(&json!({"db": with_volume("db"), "files": {"version": 2}}));
    assert_eq!(told(&fleet, known), "");
    fleet.up(&json!({"db": with_volume("db"), "files": with_volume("files")}));
    assert_eq!(told(&fleet, known), format!("files@h1: {STANDBY}"));
}

#[test]
fn a_cluster_of_one_host_hears_of_it_when_it_has_grown() {
    let (services, known) = (json!({"db": with_volume("db")}), &mut KnownRisks::default());
    assert_eq!(told(&fleet(1, &services), known), "");
    assert_eq!(told(&fleet(3, &services), known), format!("db@h1: {STANDBY}"));
}

#[test]
fn a_service_counts_before_it_is_healthy_and_a_job_never() {
    let mut services = shop();
    services["migrate"]["placement"] = json!({"constraints": on("h3")});
    let mut fleet = fleet(3, &services);
    fleet.report("p-db-1").health = Some(Health::Starting);
    assert_eq!(first_time(&fleet), format!("db@h1: {STANDBY}"));
}

#[test]
fn nothing_fails_over_from_the_only_server() {
    let mut fleet = fleet(3, &json!({"web": {}, "api": {"replicas": 3}}));
    fleet.state.servers = ["h1".to_owned()].into();
    assert_eq!(first_time(&fleet), format!("web@h1: {SERVERS}"));

    fleet.up(&json!({"db": with_volume("db"), "web": {"replicas": 3}, "api": {"replicas": 3}}));
    assert_eq!(first_time(&fleet), format!("db@h1: {STANDBY}; {SERVERS}"));
}

#[test]
fn a_standby_counts_before_its_first_snapshot_if_it_takes_over_by_itself() {
    for (max_loss_ms, expected) in [(Some(30_000), ""), (None, "db@h1: x-standby: {max_loss: 30s}")]
    {
        let mut fleet = fleet(3, &json!({"db": {"placement": {"volumes": ["data"]}}}));
        fleet.up_with_ready_standby(max_loss_ms);
        fleet.state.standby_reports.clear();
        assert_eq!(first_time(&fleet), expected);
    }
}

#[test]
fn peers_are_safe_while_a_majority_is_left() {
    for (hosts, expected) in [
        (&["h1", "h2", "h3"][..], ""),
        (&["h1", "h1", "h3"], "db1@h1 db2@h1: a host for each peer"),
        (&["h1", "h2"], "db1@h1 db2@h2: a third peer"),
    ] {
        let mut services = json!({});
        for (number, host) in (1..).zip(hosts) {
            let placement = json!({"volumes": [format!("db{number}")], "constraints": on(host)});
            services[format!("db{number}")] =
                json!({"image": {"name": "db"}, "placement": placement});
        }
        let text = first_time(&fleet(3, &services));
        assert!(text.starts_with(expected) && text.is_empty() == expected.is_empty(), "{text}");
    }
}

#[test]
fn the_risks_of_several_hosts_are_one_line() {
    let pinned = json!({"placement": {"constraints": on("h2")}});
    let fleet = fleet(3, &json!({"a": with_volume("a"), "b": with_volume("b"), "c": pinned}));
    let result = review(fleet.state.clone(), "p", &KnownRisks::default());
    assert_eq!(
        result.new.line().unwrap(),
        format!(
            "The loss of h1 would stop a and b; the loss of h2 would stop c. Prevented by: {STANDBY}; and by: \
             deploy.placement.constraints that a second host meets. See \"portolan status --what-if\"."
        )
    );
    assert_eq!(review(fleet.state, "p", &result.known).new.line(), None);
}

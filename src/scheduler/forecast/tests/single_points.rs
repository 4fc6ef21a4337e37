//! The line with which `up` ends if the loss of a single host would stop a service.

use fleet_types::Health;
use fleet_types::api::Change;
use fleet_types::what_if::KnownRisks;
use planner::testing::{database, on, shop};
use serde_json::json;

use super::fleet::{STANDBY, blobs, first_time, fleet, told, up, with_volume};
use crate::{Site, fingerprint, needs_room, review};

const SERVERS: &str = "three servers (portolan node promote HOST, or node add USER@HOST)";

#[test]
fn the_advice_fits_the_service() {
    let uploads = json!({"replicas": 3, "placement": {"volumes": ["uploads"]}});
    let socket = json!({"placement": {"home": "mounts /var/run/docker.sock"}});
    let in_memory =
        json!({"placement": {"volumes": ["a"]}, "volume": {"options": {"type": "tmpfs"}}});
    let mut named = database(1);
    named["db"]["container_name"] = "db".into();
    for (services, expected) in [
        (json!({"web": {}, "api": {"replicas": 2}, "agent": {"is_global": true}}), String::new()),
        (database(3), String::new()),
        (json!({"db": with_volume("db"), "web": {}}), format!("db@h1: {STANDBY}")),
        (json!({"app": uploads}), format!("app@h1: {STANDBY}")),
        (json!({"proxy": socket}), "proxy@h1".to_owned()),
        (json!({"proxy": socket, "db": with_volume("db")}), format!("db@h1 proxy@h1: {STANDBY}")),
        (json!({"cache": in_memory}), "cache@h1".to_owned()),
        (named, "db@h1".to_owned()),
    ] {
        assert_eq!(first_time(&fleet(3, &services)), expected, "{services}");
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
    up(&mut fleet, &json!({"db": with_volume("db"), "files": with_volume("files")}));
    assert_eq!(told(&fleet, known), format!("files@h1: {STANDBY}"));

    up(&mut fleet, &json!({"db": with_volume("db"), "files": {"version": 2}}));
    assert_eq!(told(&fleet, known), "");
    up(&mut fleet, &json!({"db": with_volume("db"), "files": with_volume("files")}));
    assert_eq!(told(&fleet, known), format!("files@h1: {STANDBY}"));
}

#[test]
fn the_line_for_a_new_risk_says_whether_an_earlier_one_remains() {
    for (db, remains) in [(with_volume("db"), true), (json!({"version": 2}), false)] {
        let known = &mut KnownRisks::default();
        let mut fleet = fleet(3, &json!({"db": with_volume("db")}));
        told(&fleet, known);
        up(&mut fleet, &json!({"db": db, "files": with_volume("files")}));

        let line = review(fleet.state.clone(), "p", known, &[], &blobs(&fleet)).new.line().unwrap();
        assert_eq!(line.contains("named earlier remain"), remains, "{line}");
    }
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

    up(
        &mut fleet,
        &json!({"db": with_volume("db"), "web": {"replicas": 3}, "api": {"replicas": 3}}),
    );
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
    let result = review(fleet.state.clone(), "p", &KnownRisks::default(), &[], &blobs(&fleet));
    assert_eq!(
        result.new.line().unwrap(),
        format!(
            "The loss of h1 would stop a and b; the loss of h2 would stop c. Prevented by: {STANDBY}; and by: \
             deploy.placement.constraints that a second host meets. See \"portolan status --what-if\"."
        )
    );
    assert_eq!(told(&fleet, &mut result.known.clone()), "");
}

#[test]
fn each_of_fifty_hosts_is_examined() {
    let mut services = json!({});
    for number in 1..=50 {
        let host = format!("h{number}");
        let volumes = if number % 2 == 0 { vec![host.as_str()] } else { Vec::new() };
        services[format!("s{number}")] =
            json!({"placement": {"constraints": on(&host), "volumes": volumes}});
    }
    assert_eq!(first_time(&fleet(50, &services)).matches("@h").count(), 50);
}

#[test]
fn the_room_that_other_projects_take_counts() {
    let port = json!({"number": 80, "protocol": "tcp"});
    for placement in [json!({"reserved": {"memory": 5_u64 << 30}}), json!({"ports": [port]})] {
        let services = json!({"web": {"placement": placement}});
        let mut ours = fleet(3, &services);
        assert!(needs_room(&ours.state.projects["p"]));
        assert_eq!(first_time(&ours), "");
        let before = fingerprint(&ours.state, "p", &[]);

        let mut theirs = fleet(3, &json!({"api": {"replicas": 3, "placement": placement}})).state;
        theirs.assignments.get_mut("p").unwrap().remove("h1");
        ours.state.projects.insert("q".to_owned(), theirs.projects["p"].clone());
        assert_ne!(fingerprint(&ours.state, "p", &[]), before);
        ours.state.assignments.insert("q".to_owned(), theirs.assignments["p"].clone());
        assert_eq!(first_time(&ours), "web@h1: portolan node add USER@HOST");
    }
}

#[test]
fn an_unchanged_up_needs_no_review() {
    let anonymous = json!({"stays": "has one", "stays_for": "anonymous"});
    let services = json!({"db": with_volume("db"), "cache": {"placement": anonymous}});
    let mut fleet = fleet(3, &services);
    let mut known = KnownRisks::default();
    told(&fleet, &mut known);
    up(&mut fleet, &services);
    let mut last = fingerprint(&fleet.state, "p", &[]);
    assert_eq!(known.fingerprint, Some(last));

    let changes: [fn(&mut planner::testing::Fleet); 5] = [
        |fleet| fleet.state.servers.clear(),
        |fleet| fleet.label("h2", "east"),
        |fleet| fleet.cut(&["h3"], 1),
        |fleet| fleet.report("p-cache-1").anonymous.entry("/d".into()).or_default().is_empty = true,
        |fleet| up(fleet, &json!({"db": with_volume("other")})),
    ];
    for (at, change) in changes.into_iter().enumerate() {
        change(&mut fleet);
        let next = fingerprint(&fleet.state, "p", &[]);
        assert_ne!(std::mem::replace(&mut last, next), next, "change {at}");
    }
}

#[test]
fn a_site_with_one_entry_host_is_named_once_and_a_published_port_never() {
    let fleet = fleet(3, &json!({"web": {"reach": {"ports": [["tcp", 8080]]}}}));
    let site = Site { name: "a.example".to_owned(), host: "h2".to_owned(), remedy: "a label" };
    let one = std::slice::from_ref(&site);
    let line = "The loss of h2 would stop a.example. Prevented by: a label. See \"portolan status --what-if\".";

    let mut known = KnownRisks::default();
    for (sites, expected) in [(one, Some(line)), (one, None), (&[][..], None), (one, Some(line))] {
        let result = review(fleet.state.clone(), "p", &known, sites, &blobs(&fleet));
        assert_eq!(result.new.line().as_deref(), expected);
        known = result.known;
    }
}

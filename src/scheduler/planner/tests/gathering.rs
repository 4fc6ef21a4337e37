//! A project stays together, at home.

use serde_json::{Value, json};

use crate::testing::{Fleet, on};

/// A database, a cache and an application, each of which reserves a processor.
fn small() -> Value {
    let reserved = json!({"millicpus": 1000});
    json!({
        "db": {"placement": {"volumes": ["data"], "reserved": reserved}},
        "cache": {"placement": {"volumes": ["cache"], "reserved": reserved}},
        "app": {"placement": {"reserved": reserved}},
    })
}

fn hosts(fleet: &Fleet) -> [String; 3] {
    ["db", "cache", "app"].map(|service| fleet.hosts(service))
}

fn reason(fleet: &Fleet, service: &str) -> String {
    let instances = &fleet.state.assignments["p"][&fleet.hosts(service)].instances;
    instances[&format!("p-{service}-1")].history.reason.to_string()
}

fn limit_home(fleet: &mut Fleet, millicpus: u64) {
    fleet.state.settings.entry("h1".to_owned()).or_default().capacity.millicpus = millicpus;
}

#[test]
fn volumes_and_single_copies_go_home_although_it_has_other_work() {
    let mut fleet = Fleet::new(3);
    fleet.up(&json!({"busy": {"replicas": 5, "placement": {"constraints": on("h1")}}}));
    let mut project = small();
    project["web"] = json!({"replicas": 2});
    project["far"] = json!({"placement": {"constraints": on("h3")}});
    project["free"] = json!({"placement": {"spreads": true}});
    project["store"] = json!({"placement": {"spreads": true, "volumes": ["files"]}});
    fleet.up(&project);
    assert_eq!(hosts(&fleet), ["h1"; 3]);
    assert!(["h1 h2", "h1 h3"].contains(&&*fleet.hosts("web")));
    assert!(fleet.hosts("free") != "h1" && fleet.hosts("store") != "h1");
    assert_eq!(
        ["app", "far"].map(|service| reason(&fleet, service)),
        ["the project's home host", "node.hostname == h3"]
    );
}

#[test]
fn a_project_without_room_at_home_goes_to_one_other_host() {
    type Prepare = fn(&mut Fleet);
    let cases: [(Prepare, &str); 3] = [
        (|fleet| limit_home(fleet, 2000), "has too little room for the whole project"),
        (|fleet| fleet.drain("h1"), "is drained"),
        (
            |fleet| fleet.state.hosts.get_mut("h1").unwrap().used.memory = 7 << 30,
            "uses most of its memory",
        ),
    ];
    for (seed, (prepare, why)) in (0..12).zip(cases.iter().cycle()) {
        let mut fleet = Fleet { seed: seed * 1000, ..Fleet::new(5) };
        prepare(&mut fleet);
        fleet.up(&small());
        let host = fleet.hosts("db");
        assert!(host != "h1" && hosts(&fleet) == [&*host; 3], "{:?}", hosts(&fleet));
        assert_eq!(
            ["db", "app"].map(|service| reason(&fleet, service)),
            ["volume data is created here", "the project stays together here"]
                .map(|start| format!("{start}; the home host h1 {why}"))
        );
        fleet.up(&json!({"later": {}}));
        assert_eq!(fleet.hosts("later"), host);
    }
}

#[test]
fn what_no_longer_fits_at_home_stays_together_elsewhere() {
    for seed in 0..5 {
        let mut fleet = Fleet { seed: seed * 1000, ..Fleet::new(5) };
        limit_home(&mut fleet, 1000);
        for service in ["db", "cache", "app"] {
            fleet.up(&json!({service: small()[service]}));
        }
        let [db, cache, app] = hosts(&fleet);
        assert!(db == "h1" && cache != "h1" && cache == app, "{db} {cache} {app}");
    }
}

#[test]
fn services_without_data_fail_over_together() {
    for seed in 0..5 {
        let mut fleet = Fleet { seed: seed * 1000, ..Fleet::new(5) };
        fleet.up(&json!({"db": {"placement": {"volumes": ["data"]}}, "cache": {}, "app": {}}));
        fleet.cut(&["h1"], 5);
        let [db, cache, app] = hosts(&fleet);
        assert!(db == "h1" && cache != "h1" && cache == app, "{db} {cache} {app}");
    }
}

#[test]
fn a_copy_away_from_home_stays_there_until_it_gets_its_first_volume() {
    let mut fleet = Fleet::new(2);
    fleet.up(&json!({"app": {"placement": {"constraints": on("h2")}}}));
    fleet.up(&json!({"app": {"version": 2}}));
    assert_eq!(fleet.hosts("app"), "h2");
    fleet.up(&json!({"app": {"version": 3, "placement": {"volumes": ["data"]}}}));
    assert_eq!([&*fleet.hosts("app"), &fleet.state.volumes["data"].host], ["h1"; 2]);
}

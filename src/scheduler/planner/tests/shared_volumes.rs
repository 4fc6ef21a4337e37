//! One writer on a volume that all hosts reach.

use fleet_types::api::Change;
use fleet_types::template::NamedVolume;
use fleet_types::{Phase, Service, Summary, Wanted};
use serde_json::{Value, json};

use crate::testing::Fleet;
use fleet_commands::with_implied_singletons;

/// Deploys `db` with these fields and mounts. Its volume `data` belongs to a plugin.
fn deployment(mut fields: Value, mounts: &Value, is_remote: bool) -> Change {
    fields["placement"] = json!({"volumes": ["data"]});
    let mut change = Fleet::deployment(&json!({"db": fields}));
    let Change::Up(deployment) = &mut change else { unreachable!() };
    deployment.volumes.get_mut("data").unwrap().is_remote = is_remote;

    let template = &mut deployment.services.get_mut("db").unwrap().template;
    let volume = NamedVolume { driver: "nas".to_owned(), ..NamedVolume::default() };
    template.volumes.insert("data".to_owned(), volume);
    template.request.insert("HostConfig".to_owned(), mounts.clone());
    change
}

fn writable() -> Value {
    json!({"Binds": ["data:/data:rw"]})
}

fn writer(fields: Value) -> Change {
    deployment(fields, &writable(), true)
}

fn fleet_with(change: &Change) -> Fleet {
    let mut fleet = Fleet::new(3);
    fleet.change(change);
    fleet
}

fn db(fleet: &Fleet) -> &Service {
    &fleet.state.projects["p"].services["db"]
}

/// For each container, whether its host stops it without a quorum.
fn fenced(fleet: &Fleet) -> Vec<bool> {
    let instances = fleet.state.assignments["p"].values().flat_map(|own| own.instances.values());
    instances.map(|instance| instance.spec.is_singleton).collect()
}

/// The problems as `status` prints them.
fn problems(fleet: &Fleet) -> String {
    let (_, problems) = Summary::count(&fleet.state);
    problems.iter().map(ToString::to_string).collect()
}

fn scale(replicas: u32) -> Change {
    Change::Scale([("db".to_owned(), replicas)].into())
}

/// A fleet with the record that an earlier release has stored for a writer.
fn upgraded_fleet() -> Fleet {
    let mut fleet = fleet_with(&writer(json!({"allows_several_writers": true})));
    let project = fleet.state.projects.get_mut("p").unwrap();
    project.services.get_mut("db").unwrap().allows_several_writers = false;
    fleet
}

/// Does what the leader does for a stored project. Returns whether the record has changed.
fn correct_record(fleet: &mut Fleet) -> bool {
    let blob = |id: &str| fleet.blobs.get(id).cloned();
    let Some(record) = with_implied_singletons(&fleet.state, "p", blob) else { return false };
    fleet.state.projects.insert("p".to_owned(), record);
    fleet.steps.clear();
    fleet.settle();
    true
}

#[test]
fn only_a_single_writer_of_a_remote_volume_becomes_a_singleton() {
    let long = json!({"Mounts": [{"Type": "volume", "Source": "data", "Target": "/d"}]});
    let mut long_read_only = long.clone();
    long_read_only["Mounts"][0]["ReadOnly"] = true.into();
    let autoscale = json!({"upkeep": {"autoscale": {"min": 1, "max": 2}}});

    for (case, change, expected) in [
        ("writer", writer(json!({})), true),
        ("long form", deployment(json!({}), &long, true), true),
        ("read-only", deployment(json!({}), &json!({"Binds": ["data:/d:ro"]}), true), false),
        ("read-only, long form", deployment(json!({}), &long_read_only, true), false),
        ("local volume", deployment(json!({}), &writable(), false), false),
        ("opt-out", writer(json!({"allows_several_writers": true})), false),
        ("two replicas", writer(json!({"replicas": 2})), false),
        ("global", writer(json!({"is_global": true})), false),
        ("one-off", writer(json!({"one_off_of": "app"})), false),
        ("autoscale", writer(autoscale), false),
    ] {
        let mut fleet = Fleet::new(3);
        fleet.submit(&change);
        assert_eq!(db(&fleet).is_singleton, expected, "{case}");
        assert_eq!(db(&fleet).is_singleton_implied, expected, "{case}");
    }
}

#[test]
fn a_writer_by_volumes_from_becomes_a_singleton_too() {
    for (access, is_remote, expected) in
        [("rw", true, true), ("ro", true, false), ("rw", false, false)]
    {
        let mut change = deployment(json!({}), &writable(), is_remote);
        let Change::Up(deployment) = &mut change else { unreachable!() };
        // `app` comes before its source, so one pass over the services would miss it.
        for (name, source, access) in [("app", "middle", "rw"), ("middle", "db", access)] {
            let mut definition = deployment.services["db"].clone();
            definition.service.placement.volumes.clear();
            definition.service.placement.with.insert(source.to_owned(), String::new());
            let host = json!({"VolumesFrom": [format!("p-{source}-1:{access}")]});
            definition.template.request.insert("HostConfig".to_owned(), host);
            deployment.services.insert(name.to_owned(), definition);
        }

        let mut fleet = fleet_with(&change);
        fleet.change(&change);
        for name in ["app", "middle"] {
            let service = &fleet.state.projects["p"].services[name];
            assert_eq!(service.is_singleton, expected, "{name}, {access}, {is_remote}");
            assert_eq!(service.previous, None, "an unchanged deployment is no new version");
        }
    }
}

#[test]
fn a_declared_singleton_stays_declared() {
    let fleet = fleet_with(&writer(json!({"is_singleton": true})));
    assert!(db(&fleet).is_declared_singleton());
}

#[test]
fn the_writer_of_a_cut_off_host_moves_only_after_the_singleton_delay() {
    for (opts_out, moves_early) in [(false, false), (true, true)] {
        let fields = json!({"stop_seconds": 10, "allows_several_writers": opts_out});
        let mut fleet = fleet_with(&writer(fields));
        let host = fleet.hosts("db");

        fleet.cut(&[&host], 29);
        assert_eq!(fleet.hosts("db") != host, moves_early);
        fleet.cut(&[&host], 30);
        assert_ne!(fleet.hosts("db"), host);
    }
}

#[test]
fn a_writer_never_starts_beside_its_predecessor() {
    for opts_out in [false, true] {
        let mut fields = json!({"shares_storage": true, "allows_several_writers": opts_out});
        let mut fleet = fleet_with(&writer(fields.clone()));
        fields["version"] = 2.into();
        fleet.submit(&writer(fields));

        let mut overlaps = false;
        while fleet.step() {
            let assignments = fleet.state.assignments["p"].values();
            let mut instances = assignments.flat_map(|own| own.instances.values());
            overlaps |= instances.any(|instance| instance.rollout.predecessor.is_some());
        }
        assert_eq!(overlaps, opts_out);
    }
}

#[test]
fn an_unchanged_up_replaces_nothing_and_makes_no_version() {
    let mut fleet = fleet_with(&writer(json!({})));
    let before = fleet.report("p-db-1").id.clone();

    fleet.submit(&writer(json!({})));
    assert!(db(&fleet).previous.is_none() && db(&fleet).release.is_none());
    fleet.settle();
    assert_eq!(fleet.report("p-db-1").id, before);
    assert_eq!(fleet.state.projects["p"].history.len(), 1);
}

#[test]
fn scale_ends_and_restores_the_singleton_also_across_a_rollback() {
    let mut fleet = fleet_with(&writer(json!({"version": 1})));
    fleet.change(&writer(json!({"version": 2})));

    fleet.change(&scale(2));
    assert_eq!(fenced(&fleet), [false, false]);
    assert!(!fleet.progress().is_busy && fleet.progress().stuck.is_empty());
    fleet.change(&Change::Rollback(None));
    assert_eq!(fenced(&fleet), [false, false]);

    fleet.change(&scale(1));
    assert_eq!(fenced(&fleet), [true]);
    fleet.change(&Change::Rollback(Some(2)));
    assert_eq!(fenced(&fleet), [true]);
}

#[test]
fn scale_during_an_update_also_changes_the_version_to_go_back_to() {
    let mut fleet = fleet_with(&writer(json!({"version": 1})));
    fleet.submit(&writer(json!({"version": 2})));
    fleet.submit(&scale(2));

    let previous = db(&fleet).previous.as_deref().unwrap();
    assert_eq!((previous.replicas, previous.is_singleton), (2, false));
}

#[test]
fn the_record_of_an_earlier_release_is_corrected_once() {
    let mut fleet = upgraded_fleet();
    assert_eq!(fenced(&fleet), [false]);

    assert!(correct_record(&mut fleet));
    assert_eq!(fenced(&fleet), [true]);
    assert_eq!(fleet.ordered(Wanted::Run), ["db-1"]);
    assert!(!correct_record(&mut fleet));
}

#[test]
fn an_upgrade_does_not_run_a_finished_job_again() {
    let mut fleet = upgraded_fleet();
    fleet.report("p-db-1").phase = Phase::Exited;
    fleet.settle();
    assert!(!correct_record(&mut fleet));

    fleet.change(&Change::Start(["db".to_owned()].into()));
    assert_eq!(fenced(&fleet), [true]);
}

#[test]
fn a_service_that_waits_for_the_volume_of_a_plugin_names_the_key() {
    let mut fleet = fleet_with(&deployment(json!({}), &writable(), false));
    let host = fleet.hosts("db");
    fleet.cut(&[&host], 100);
    let why = problems(&fleet);
    assert!(why.contains("\"x-shared: true\"") && why.contains("is really off"), "{why}");

    fleet.change(&writer(json!({})));
    assert_ne!(fleet.hosts("db"), host);
    assert_eq!(fenced(&fleet), [true]);
}

#[test]
fn a_service_that_waits_for_a_local_volume_does_not_name_the_key() {
    let mut fleet = Fleet::new(3);
    fleet.up(&json!({"db": {"placement": {"volumes": ["data"]}}}));
    fleet.cut(&[&fleet.hosts("db")], 100);
    let why = problems(&fleet);
    assert!(why.contains("waits for its host") && !why.contains("x-shared"), "{why}");
}

//! Which version `rollback` chooses, and what it says.

use fleet_types::Project;
use fleet_types::api::Change;
use fleet_types::deployed_secrets::{BLOB_ID_PREFIX, note_older_secrets};
use fleet_types::outcome::{DeploymentState, Obstacle, Outcome};
use fleet_types::secrets::Secrets;
use serde_json::{Value, json};

use crate::testing::Fleet;
use fleet_commands::rollback_effects;

fn web(version: u32) -> Value {
    json!({"web": {"version": version}})
}

/// Runs `rollback` without a number, and returns what it says.
fn roll_back(fleet: &mut Fleet) -> Vec<String> {
    let before = fleet.project().clone();
    fleet.change(&Change::Rollback(None));
    let effects = rollback_effects("p", &before, fleet.project()).into_iter();
    effects.map(|effect| format!("{} {}: {}", effect.action, effect.name, effect.reason)).collect()
}

#[test]
fn after_an_automatic_rollback_the_last_good_version_is_not_skipped() {
    let mut fleet = Fleet::new(1);
    fleet.up(&web(1));
    fleet.up(&web(2));
    let good = fleet.project().services["web"].template.clone();
    fleet.submit(&Fleet::deployment(&web(3)));
    fleet.fail("p-web-1");
    fleet.settle();
    assert_eq!(roll_back(&mut fleet), ["roll back p: it goes back to version 2"]);
    assert_eq!((&fleet.project().services["web"].template, fleet.steps.len()), (&good, 0));
    assert_ne!(fleet.project().last_deployment().unwrap().state, DeploymentState::Failed);
    assert_eq!(roll_back(&mut fleet), ["roll back p: it goes back to version 1"]);
}

#[test]
fn a_version_whose_deployment_has_failed_is_chosen_only_if_it_has_recovered() {
    for (has_recovered, chosen) in [(false, 1), (true, 2)] {
        let mut fleet = Fleet::new(1);
        fleet.up(&web(1));
        fleet.up(&web(2));
        let project = fleet.state.projects.get_mut("p").unwrap();
        project.conclude_deployment(Outcome::failed([Obstacle::TimedOut]));
        if has_recovered {
            project.note_recovery();
        }
        fleet.up(&web(3));
        assert_eq!(
            roll_back(&mut fleet),
            [format!("roll back p: it goes back to version {chosen}")]
        );
    }
}

#[test]
fn a_failed_migration_keeps_its_outcome_through_a_rollback() {
    let waits = json!({"depends_on": {"migrate": {"condition": "completed"}}});
    let mut fleet = Fleet::new(1);
    for version in [1, 2] {
        fleet.up(&json!({"migrate": {"version": version}, "web": waits}));
    }
    let failure = Outcome::failed([Obstacle::TimedOut]);
    fleet.state.projects.get_mut("p").unwrap().conclude_deployment(failure);
    assert_eq!(roll_back(&mut fleet), ["roll back p: it goes back to version 1"]);
    let failed: Vec<_> =
        fleet.project().history.iter().map(fleet_types::Version::has_failed).collect();
    assert_eq!(failed, [false, true, false]);
}

#[test]
fn a_rollback_names_all_that_it_removes() {
    let mut fleet = Fleet::new(1);
    fleet.up(&web(1));
    let route = json!({"host": "a.b", "network": "n", "target": "web.n", "port": 80});
    let ports = json!([{"address": null, "number": 8080, "protocol": "tcp"}]);
    fleet.up(&json!({
        "web": {"routes": [route], "placement": {"ports": ports, "volumes": ["data"]}},
        "cache": {},
        "report": {"cron": {"schedule": "0 3 * * *"}},
    }));
    let expected = [
        "roll back p: it goes back to version 1",
        "remove cache: version 1 doesn't have this service",
        "remove report: version 1 doesn't have this job",
        "remove https://a.b: version 1 doesn't have this route of web",
        "remove 8080/tcp: version 1 doesn't publish this port of web",
        "remove mount of data: version 1 doesn't mount this volume in web; its data stays",
    ];
    assert_eq!(roll_back(&mut fleet), expected);
}

#[test]
fn a_failed_update_names_the_secrets_that_go_back_with_it() {
    let mut fleet = Fleet::new(1);
    for (version, value) in [(1, "YQ=="), (2, "Yg==")] {
        let mut change = json!(Fleet::deployment(&web(version)));
        change["up"]["secrets"] =
            json!({"web": {"secrets": {"KEY": {"value": value}, "SAME": {}}}});
        fleet.settle();
        fleet.submit(&serde_json::from_value(change).unwrap());
    }
    let project = fleet.state.projects.get_mut("p").unwrap();
    note_older_secrets(project, &Secrets::default(), &|id| fleet.blobs.get(id));
    fleet.fail("p-web-1");
    fleet.settle();

    let Project { history, services, kept_blobs, .. } = fleet.project();
    let failure = history[1].failure.as_ref().unwrap();
    assert!(failure.ends_with("; the secret KEY goes back to an older value in web"), "{failure}");
    assert!(services["web"].setback.as_ref().unwrap().older_secrets.iter().eq(["KEY"]));
    assert_eq!(kept_blobs.iter().filter(|id| id.starts_with(BLOB_ID_PREFIX)).count(), 2);
}

#[test]
fn the_first_mark_of_a_pre_stop_is_no_new_version() {
    let mut fleet = Fleet::new(1);
    fleet.up(&serde_json::json!({"web": {}}));
    fleet.up(&serde_json::json!({"web": {"has_pre_stop": true}}));
    assert!(fleet.project().services["web"].has_pre_stop);
    assert_eq!(fleet.project().history.len(), 1);
}

#[test]
fn a_version_that_has_run_well_stays_good_when_its_recreation_fails() {
    for has_third in [false, true] {
        let mut fleet = Fleet::new(1);
        fleet.up(&web(1));
        fleet.up(&web(2));
        fleet.state.projects.get_mut("p").unwrap().note_good_run();
        let Change::Up(mut again) = Fleet::deployment(&web(2)) else { unreachable!() };
        again.recreate.insert("web".to_owned());
        fleet.submit(&Change::Up(again));
        fleet.fail("p-web-1");
        fleet.settle();
        assert_eq!(fleet.project().last_deployment().unwrap().state, DeploymentState::Failed);
        assert_eq!(fleet.project().history[1].own_failure_text(), None);

        if has_third {
            fleet.up(&web(3));
        }
        roll_back(&mut fleet);
        let last = fleet.project().history.last().unwrap();
        assert_eq!((last.restores.unwrap_or(last.number), &last.failure), (2, &None));
    }
}

#[test]
fn a_failed_update_names_its_service_also_in_the_next_version() {
    let both = |app: u32, web: u32| json!({"app": {"version": app}, "web": {"version": web}});
    let mut fleet = Fleet::new(1);
    fleet.up(&both(1, 1));
    for app in [2, 3] {
        fleet.submit(&Fleet::deployment(&both(app, 2)));
        fleet.fail("p-web-1");
        fleet.settle();
        let last = fleet.project().history.last().unwrap();
        assert_eq!(last.failed_services(), ["web"]);
        assert_eq!(Vec::from_iter(last.changes.keys()), ["app", "web"]);
    }
}

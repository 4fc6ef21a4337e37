//! A dry run says what the real command does.

use fleet_types::api::{Action, Change};
use serde_json::{Value, json};

use crate::dry_run;
use crate::testing::{Fleet, on};
use fleet_commands::assume_brought_home;

fn up(placement: &Value, template: Value) -> Change {
    let mut change = Fleet::deployment(&json!({"app": {"placement": placement}}));
    let Change::Up(deployment) = &mut change else { panic!("it is a deployment") };
    deployment.services.get_mut("app").unwrap().template =
        serde_json::from_value(template).unwrap();
    change
}

#[test]
fn a_changed_file_that_up_brings_home_does_not_hold_its_container() {
    for (bind, expected) in [("/srv/db:/db", false), ("/srv/other:/other", true)] {
        let mut fleet = Fleet::new(2);
        let travels =
            json!({"deliveries": [{"name": "./db", "target": "/db", "kind": "writable"}]});
        fleet.change(&up(&json!({"constraints": on("h2")}), travels));
        fleet.report("p-app-1").keeps_data = Some("has changed ./db".to_owned());
        let mounts = json!({"request": {"HostConfig": {"Binds": [bind]}}});
        let change = up(&json!({"home": "mounts a path"}), mounts);
        fleet.submit(&change);
        assume_brought_home(&mut fleet.state, "p", &change, |id| fleet.blobs.get(id).cloned());
        assert_eq!(fleet.report("p-app-1").keeps_data.is_some(), expected, "{bind}");
        let decisions = dry_run(&mut fleet.state, "p", 100);
        let is_stuck = decisions.iter().any(|decision| decision.action == Action::Stuck);
        assert_eq!(is_stuck, expected, "{decisions:?}");
    }
}

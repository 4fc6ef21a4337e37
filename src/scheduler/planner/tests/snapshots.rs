//! Which projects the restore of a snapshot leaves as they are.

use fleet_types::State;
use fleet_types::api::Change;
use serde_json::json;

use super::conversions::{convert, single};
use super::newest::{deployed, replicating};
use crate::snapshots::kept;
use crate::testing::Fleet;

fn stays(fleet: &Fleet, saved: &State) -> bool {
    kept(&fleet.state, saved).projects.contains("p")
}

#[test]
fn a_replicating_project_stays_for_as_long_as_it_has_volumes() {
    let mut fleet = deployed();
    let saved = fleet.state.clone();
    let keys = kept(&fleet.state, &State::default()).keys;
    for key in ["store/", "sched/project/p", "sched/assign/h2/p", "sched/volume/data-3"] {
        assert!(keys.contains(key), "{key}");
    }

    fleet.change(&Change::Down { volumes: false, only: None });
    assert!(stays(&fleet, &saved));
    fleet.change(&Change::Down { volumes: true, only: None });
    assert!(!stays(&fleet, &saved));
}

#[test]
fn a_project_goes_back_if_its_replicating_services_are_as_they_were() {
    let mut fleet = deployed();
    let saved = fleet.state.clone();
    let mut file = replicating(3);
    file["web"] = json!({});
    fleet.up(&file);
    assert!(!stays(&fleet, &saved));
    let keys = kept(&fleet.state, &saved).keys;
    assert!(keys.contains("sched/volume/data-3") && keys.contains("sched/status/h2/p"));

    fleet.up(&replicating(4));
    assert!(stays(&fleet, &saved));

    fleet.change(&Change::Down { volumes: false, only: None });
    fleet.up(&replicating(3));
    assert!(stays(&fleet, &saved));
}

#[test]
fn another_project_goes_back_unless_its_data_has_moved_or_has_another_name() {
    let mut fleet = Fleet::new(3);
    fleet.up(&single());
    let saved = fleet.state.clone();
    fleet.up(&json!({"web": {"placement": {"volumes": ["pages"]}}}));
    assert!(!stays(&fleet, &saved));
    assert!(kept(&fleet.state, &saved).keys.contains("sched/volume/pages"));

    let mut before_move = saved.clone();
    before_move.volumes.get_mut("data").unwrap().id = "another machine".to_owned();
    assert!(stays(&fleet, &before_move));

    convert(&mut fleet, &replicating(3), Ok(()));
    assert!(stays(&fleet, &saved));
}

#[test]
fn a_project_that_is_newer_than_the_snapshot_stays() {
    let mut fleet = Fleet::new(2);
    let saved = fleet.state.clone();
    fleet.up(&json!({"web": {}}));
    assert!(kept(&fleet.state, &saved).keys.contains("sched/assign/h1/p"));

    fleet.change(&Change::Down { volumes: false, only: None });
    assert!(!stays(&fleet, &saved));
}

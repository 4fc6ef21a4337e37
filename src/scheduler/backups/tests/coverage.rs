//! No backup is reported for data that has none.

use fleet_types::State;
use fleet_types::backups::{
    Machine, Part, Place, Saved, ServiceRecord, jobs, last_of_volume, notes,
};
use planner::testing::Fleet;
use serde_json::json;

/// A service on h1 with two volumes, of which h2 keeps a backup of one.
fn backed_up() -> State {
    let mut fleet = Fleet::new(2);
    fleet.up(&json!({"db": {"placement": {"volumes": ["data", "added"]}, "upkeep": {"backup": {"every": 3600}}}}));
    let mut state = fleet.state;
    let place = Place {
        owner: Machine::named(&state, "h1").unwrap(),
        keeper: Machine::named(&state, "h2"),
        generation: 0,
    };
    let last =
        Saved { time: 5, place, parts: vec![(Part::Volume("data".into()), 7)], ..Saved::default() };
    state
        .backups
        .services
        .insert("p/db".into(), ServiceRecord { last, ..ServiceRecord::default() });
    state
}

#[test]
fn a_volume_that_was_added_after_the_last_backup_is_named() {
    assert_eq!(notes(&backed_up()).last().unwrap(), "This data has no backup: added.");
}

#[test]
fn a_backup_that_has_left_with_its_keeper_is_made_again() {
    let (mut state, users) = (backed_up(), ["p/db".to_owned()].into());
    let before = jobs(&state);
    assert_eq!(last_of_volume(&state, "data", &users), Some((5, 7)));
    state.hosts.remove("h2");
    assert_eq!(last_of_volume(&state, "data", &users), None);
    assert_ne!(jobs(&state)["service/p/db"].basis, before["service/p/db"].basis);
}

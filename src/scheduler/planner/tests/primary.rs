//! The order in which the copies of a service with `x-primary` change. The first copy is the primary at first.

use fleet_types::api::Change;
use fleet_types::{Role, Wanted};
use serde_json::{Value, json};

use crate::testing::{Fleet, database, places};

const ONE_HANDOVER: [&str; 3] = ["0 primary p-db-1", "0 hand_over p-db-1", "0 primary p-db-2"];

fn version(number: u32) -> Value {
    let mut services = database(3);
    services["db"]["primary"] = json!({"has_handover": true});
    services["db"]["version"] = number.into();
    services
}

fn deployed() -> Fleet {
    let mut fleet = Fleet::new(3);
    fleet.up(&version(1));
    fleet
}

fn elect(fleet: &mut Fleet, primary: u32) {
    for number in 1..=3 {
        let role = if number == primary { Role::Primary { term: 2 } } else { Role::Replica };
        fleet.report(&format!("p-db-{number}")).role = Some(role);
    }
}

#[test]
fn an_update_and_a_restart_change_the_primary_once() {
    for change in [Fleet::deployment(&version(2)), Change::Restart([].into())] {
        let mut fleet = deployed();
        fleet.change(&change);
        assert_eq!(fleet.ordered(Wanted::Run), ["db-2", "db-3", "db-1"]);
        assert_eq!(fleet.journal(), ONE_HANDOVER);
        assert!(!fleet.progress().is_busy);
    }
}

#[test]
fn a_failed_handover_leaves_the_primary_alone_until_the_next_command() {
    let mut fleet = deployed();
    fleet.submit(&Fleet::deployment(&version(2)));
    while fleet.report("p-db-1").handover.is_none() {
        assert!(fleet.step());
    }
    fleet.report("p-db-1").handover.as_mut().unwrap().error = Some("no candidate".to_owned());
    elect(&mut fleet, 1);
    fleet.settle();
    assert_eq!(fleet.ordered(Wanted::Run), ["db-2", "db-3"]);
    assert!(fleet.progress().blocked["db"].ends_with("no candidate"));
    fleet.up(&version(2));
    assert_eq!(fleet.ordered(Wanted::Run), ["db-1"]);
}

#[test]
fn a_drain_takes_the_role_and_leaves_the_data() {
    let mut fleet = deployed();
    fleet.drain(&places(&fleet)[&1]);
    assert_eq!(fleet.journal(), ONE_HANDOVER);
    assert!(fleet.steps.is_empty(), "{:?}", fleet.steps);
}

#[test]
fn the_primary_ends_last() {
    for (change, order, expected, hands_over) in [
        (Change::Stop([].into()), Wanted::Stop, ["db-1 db-3", "db-2"], false),
        (Change::Down { volumes: false, only: None }, Wanted::Remove, ["db-1 db-3", "db-2"], false),
        (Change::Scale([("db".to_owned(), 1)].into()), Wanted::Remove, ["db-3", "db-2"], true),
    ] {
        let mut fleet = deployed();
        elect(&mut fleet, 2);
        fleet.change(&change);
        assert_eq!(fleet.ordered(order), expected);
        assert_eq!(fleet.journal().contains(&"0 hand_over p-db-2".to_owned()), hands_over);
    }
}

#[test]
fn a_dependent_is_deployed_while_a_replica_is_lost() {
    let mut fleet = deployed();
    fleet.cut(&[&places(&fleet)[&3]], 600);
    let mut services = version(1);
    services["web"] = json!({"depends_on": {"db": {"condition": "healthy"}}});
    fleet.up(&services);
    assert_eq!(fleet.ordered(Wanted::Run), ["web-1"]);
}

#[test]
fn the_restored_copy_starts_alone() {
    let mut fleet = deployed();
    fleet.change(&Change::Stop([].into()));
    fleet.state.projects.get_mut("p").unwrap().services.get_mut("db").unwrap().restored_copy =
        Some(2);
    fleet.up(&version(1));
    assert_eq!(fleet.ordered(Wanted::Run), ["db-2", "db-1 db-3"]);
}

#[test]
fn scaling_keeps_the_primary_while_no_other_copy_works() {
    let mut fleet = deployed();
    elect(&mut fleet, 3);
    let host = places(&fleet)[&1].clone();
    fleet.submit(&Change::Scale([("db".to_owned(), 1)].into()));
    fleet.cut(&[&host], 600);
    assert_eq!(fleet.ordered(Wanted::Remove), ["db-2"]);
}

#[test]
fn a_version_that_never_takes_over_is_rolled_back() {
    let mut fleet = deployed();
    fleet.submit(&Fleet::deployment(&version(2)));
    while fleet.report("p-db-1").handover.is_none() {
        assert!(fleet.step());
    }
    for seconds in [0, 59, 1] {
        assert!(!fleet.state.projects["p"].services["db"].is_restoring);
        elect(&mut fleet, 0);
        fleet.state.now += seconds;
        fleet.step();
    }
    assert!(fleet.state.projects["p"].services["db"].is_restoring);
    assert_eq!(fleet.ordered(Wanted::Run), ["db-2", "db-3"]);
}

#[test]
fn a_former_primary_that_still_passes_changes_before_the_true_one() {
    let mut fleet = deployed();
    fleet.report("p-db-2").role = Some(Role::Primary { term: 0 });
    fleet.up(&version(2));
    assert_eq!(fleet.ordered(Wanted::Run), ["db-3", "db-2", "db-1"]);
    assert_eq!(fleet.journal(), ONE_HANDOVER);
}

//! `x-heal`.

use fleet_types::Health;
use serde_json::json;

use crate::testing::Fleet;

fn sicken(fleet: &mut Fleet, names: &[&str]) {
    for name in names {
        fleet.report(&format!("p-{name}")).health = Some(Health::Unhealthy);
    }
    fleet.settle();
}

#[test]
fn a_container_that_stays_unhealthy_is_replaced_after_growing_pauses() {
    let mut fleet = Fleet::new(2);
    fleet.up(&json!({"web": {"upkeep": {"heals": true}}, "other": {}}));
    sicken(&mut fleet, &["web-1", "other-1"]);
    fleet.wait(9);
    fleet.report("p-web-1").health = Some(Health::Healthy);
    fleet.wait(1);
    let first = fleet.report("p-web-1").id.clone();
    for _ in 0..200 {
        sicken(&mut fleet, &["web-1"]);
        fleet.wait(10);
    }
    assert_ne!(fleet.report("p-web-1").id, first);
    let expected = [20, 40, 80, 160, 320, 640, 1240, 1840].map(|at| format!("{at} heal p-web-1"));
    assert_eq!(fleet.journal(), expected);
    fleet.report("p-web-1").health = Some(Health::Healthy);
    fleet.wait(1990);
    sicken(&mut fleet, &["web-1"]);
    fleet.wait(10);
    assert_eq!(fleet.journal().last().unwrap(), "4010 heal p-web-1");
}

#[test]
fn copies_are_healed_one_at_a_time_and_not_while_their_database_is_unhealthy() {
    let mut fleet = Fleet::new(2);
    let needs = json!({"db": {"condition": "healthy"}});
    fleet.up(
        &json!({"db": {}, "web": {"replicas": 2, "upkeep": {"heals": true}, "depends_on": needs}}),
    );
    sicken(&mut fleet, &["db-1", "web-1", "web-2"]);
    fleet.wait(60);
    assert_eq!(fleet.journal(), [""; 0]);
    fleet.report("p-db-1").health = Some(Health::Healthy);
    fleet.step();
    fleet.report("p-web-1").health = Some(Health::Starting);
    fleet.wait(60);
    assert_eq!(fleet.journal(), ["60 heal p-web-1"]);
    fleet.report("p-web-1").health = Some(Health::Healthy);
    fleet.settle();
    assert_eq!(fleet.journal(), ["60 heal p-web-1", "120 heal p-web-2"]);
}

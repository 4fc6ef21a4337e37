//! No command bypasses the volume of the last primary, and a former primary gets no clients by itself.

use fleet_types::api::Change;
use fleet_types::volumes::VolumeChange;
use fleet_types::{Health, Phase, Role, Wanted};
use serde_json::{Value, json};

use crate::plan::plan;
use crate::testing::{Fleet, database, places};

const DOWN: Change = Change::Down { volumes: false, only: None };

pub(super) fn replicating(copies: u32) -> Value {
    let mut services = database(copies);
    services["db"]["primary"] = json!({"has_handover": true});
    services
}

/// Three copies on four hosts. The third is the primary.
pub(super) fn deployed() -> Fleet {
    let mut fleet = Fleet::new(4);
    fleet.up(&replicating(3));
    fleet.report("p-db-1").role = Some(Role::Replica);
    fleet.report("p-db-3").role = Some(Role::Primary { term: 10 });
    fleet.settle();
    fleet
}

/// One plan, after which no host does anything. Returns the copies that it orders to run.
fn plan_only(fleet: &mut Fleet) -> Vec<u32> {
    fleet.seed += 1;
    let plan = plan(&fleet.state, ["p"], fleet.seed).remove(0);
    plan.apply_to(&mut fleet.state);
    let instances = plan.assignments.values().flat_map(|own| own.instances.values());
    let mut running: Vec<_> =
        instances.filter(|copy| copy.wanted == Wanted::Run).map(|copy| copy.number).collect();
    running.sort_unstable();
    running
}

fn newest(fleet: &Fleet) -> Option<u32> {
    fleet.state.data_of(&fleet.state.projects["p"].services["db"]).newest()
}

fn is_superseded(fleet: &Fleet, number: u32) -> bool {
    let assignment = &fleet.state.assignments["p"][&places(fleet)[&number]];
    assignment.instances[&format!("p-db-{number}")].is_superseded
}

fn scale(copies: u32) -> Change {
    Change::Scale([("db".to_owned(), copies)].into())
}

#[test]
fn the_last_primary_starts_first_after_stop_and_down() {
    for change in [Change::Stop([].into()), DOWN] {
        let mut fleet = deployed();
        fleet.change(&change);
        fleet.up(&replicating(4));
        assert_eq!(fleet.ordered(Wanted::Run), ["db-3", "db-1 db-2 db-4"]);
    }
}

#[test]
fn an_old_report_of_the_stopped_primary_starts_no_replica() {
    let mut fleet = deployed();
    let old = fleet.report("p-db-3").clone();
    fleet.change(&Change::Stop([].into()));
    *fleet.report("p-db-3") = old;

    fleet.submit(&Change::Start([].into()));
    assert_eq!(plan_only(&mut fleet), [0; 0]);
    assert!(fleet.progress().waiting["db"].contains("replica 3"));
}

#[test]
fn after_the_head_start_only_the_empty_copies_wait() {
    let mut fleet = deployed();
    fleet.change(&DOWN);
    fleet.submit(&Fleet::deployment(&replicating(4)));
    fleet.step();
    fleet.report("p-db-3").role = Some(Role::Replica);

    for (seconds, started) in [(0, &[][..]), (19, &[]), (1, &[1, 2])] {
        fleet.state.now += seconds;
        assert_eq!(plan_only(&mut fleet), started);
    }
    assert!(fleet.progress().waiting["db"].contains("before the empty ones start"));
}

#[test]
fn the_others_never_start_without_a_newest_copy_that_keeps_crashing() {
    let mut fleet = deployed();
    fleet.change(&DOWN);
    fleet.submit(&Fleet::deployment(&replicating(3)));
    fleet.step();
    fleet.report("p-db-3").role = None;

    for phase in [Phase::Running, Phase::Restarting, Phase::Running, Phase::Restarting] {
        fleet.report("p-db-3").phase = phase;
        assert_eq!(plan_only(&mut fleet), [0; 0]);
        fleet.state.now += 30;
    }
}

#[test]
fn a_copy_that_is_still_filling_gets_no_clients() {
    let mut fleet = deployed();
    fleet.submit(&scale(4));
    fleet.step();
    let host = places(&fleet)[&3].clone();
    fleet.state.live.remove(&host);
    let report = fleet.report("p-db-4");
    report.role = None;
    report.claims_primary = true;

    plan_only(&mut fleet);
    assert!(is_superseded(&fleet, 4));
    assert!(fleet.progress().blocked["db"].contains("volume trust data-4"));
}

#[test]
fn without_the_newest_volume_nothing_starts_until_another_is_trusted() {
    let mut fleet = deployed();
    let host = places(&fleet)[&3].clone();
    assert!(fleet.command(&VolumeChange::Trust("data-1".into())).unwrap_err().contains("primary"));
    fleet.change(&DOWN);
    fleet.state.live.remove(&host);

    fleet.up(&replicating(3));
    assert_eq!(fleet.hosts("db"), "");
    assert!(fleet.progress().blocked["db"].contains("data-3, whose host is down or gone"));

    fleet.command(&VolumeChange::Trust("data-2".into())).unwrap();
    fleet.settle();
    assert_eq!(fleet.ordered(Wanted::Run), ["db-2", "db-1"]);
}

#[test]
fn a_copy_that_has_missed_writes_is_not_trusted_before_one_that_has_not() {
    let mut fleet = deployed();
    let [behind, newest] = [1, 3].map(|number| places(&fleet)[&number].clone());
    fleet.state.live.remove(&behind);
    plan_only(&mut fleet);
    fleet.state.live.remove(&newest);
    fleet.state.live.insert(behind);
    plan_only(&mut fleet);

    let trust = |name: &str| VolumeChange::Trust(name.to_owned());
    assert!(fleet.command(&trust("data-1")).unwrap_err().contains("data-2 has not"));
    fleet.command(&trust("data-2")).unwrap();
    fleet.command(&trust("data-1")).unwrap();
}

fn delete_volume(fleet: &mut Fleet, name: &str) {
    for host in fleet.state.hosts.values_mut() {
        host.volumes.remove(name);
    }
}

#[test]
fn a_deleted_volume_is_created_anew_only_when_another_copy_leads() {
    let mut fleet = deployed();
    let host = places(&fleet)[&3].clone();
    let is_needed = |fleet: &Fleet| {
        fleet.state.assignments["p"][&host].instances["p-db-3"].needed_volumes.contains("data-3")
    };
    assert!(is_needed(&fleet));

    // The last report of the copy is still there.
    delete_volume(&mut fleet, "data-3");
    plan_only(&mut fleet);
    plan_only(&mut fleet);
    assert!(is_needed(&fleet) && is_superseded(&fleet, 3));

    fleet.report("p-db-1").role = Some(Role::Primary { term: 20 });
    plan_only(&mut fleet);
    plan_only(&mut fleet);
    assert!(!is_needed(&fleet) && is_superseded(&fleet, 3));
    assert!(fleet.state.volumes["data-3"].data.is_empty);
}

#[test]
fn nothing_starts_after_the_newest_volume_was_pruned() {
    let mut fleet = deployed();
    fleet.change(&DOWN);
    delete_volume(&mut fleet, "data-3");
    fleet.submit(&Fleet::deployment(&replicating(3)));
    assert_eq!(plan_only(&mut fleet), [0; 0]);
    assert!(fleet.progress().blocked["db"].contains("data-3, which its host no longer has"));

    fleet.command(&VolumeChange::Trust("data-2".into())).unwrap();
    assert_eq!(plan_only(&mut fleet), [2]);
}

#[test]
fn a_scale_is_refused_if_no_copy_that_stays_could_take_over() {
    let mut fleet = deployed();
    fleet.report("p-db-1").health = Some(Health::Unhealthy);
    plan_only(&mut fleet);
    assert!(fleet.refusal(&scale(1)).contains("a working replica that stays"));
    fleet.submit(&scale(2));
}

#[test]
fn no_scale_and_no_file_leaves_the_newest_volume_out() {
    let mut without_roles = database(1);
    without_roles["db"]["version"] = 2.into();
    let mut other_volume = replicating(3);
    other_volume["db"]["placement"] = json!({"copy_volumes": {"new-{{.Task.Slot}}": {}}});

    let mut fleet = deployed();
    for file in [&without_roles, &other_volume] {
        assert!(fleet.refusal(&Fleet::deployment(file)).contains("data-3"));
    }
    fleet.change(&Change::Stop([].into()));
    assert!(fleet.refusal(&scale(2)).contains("needs 3 replicas"));
    fleet.change(&DOWN);
    assert!(fleet.refusal(&Fleet::deployment(&replicating(1))).contains("needs 3 replicas"));
}

#[test]
fn a_stop_that_overtakes_a_handover_starts_no_replica_alone() {
    let mut fleet = deployed();
    fleet.submit(&scale(1));
    fleet.change(&Change::Stop([].into()));
    fleet.change(&Change::Start([].into()));
    assert_eq!(fleet.ordered(Wanted::Run), [""; 0]);
    assert!(fleet.progress().blocked["db"].contains("needs 3 replicas"));
}

#[test]
fn a_second_server_never_gets_the_volumes_of_the_first() {
    let renamed = json!({"pg": replicating(3)["db"]});
    let mut fleet = deployed();
    assert!(fleet.refusal(&Fleet::deployment(&renamed)).contains("volumes of p/db"));

    let Change::Up(mut deployment) = Fleet::deployment(&renamed) else { unreachable!() };
    deployment.orphans.insert("db".to_owned());
    fleet.change(&Change::Up(deployment));
    assert_eq!(fleet.ordered(Wanted::Run), ["pg-3", "pg-1 pg-2"]);
}

#[test]
fn an_update_waits_while_a_copy_is_down() {
    let mut fleet = deployed();
    let host = places(&fleet)[&1].clone();
    fleet.cut(&[&host], 600);
    let mut file = replicating(3);
    file["db"]["version"] = 2.into();

    fleet.up(&file);
    assert_eq!(fleet.ordered(Wanted::Run), [""; 0]);
    assert!(fleet.progress().blocked["db"].contains("is down with data-1"));
    fleet.bring_back(&host);
    assert_eq!(fleet.ordered(Wanted::Run), ["db-1", "db-2", "db-3"]);
}

#[test]
fn a_replica_on_a_living_host_is_refilled_and_the_primary_never() {
    let mut fleet = deployed();
    let host = places(&fleet)[&2].clone();
    let replace = |name: &str| VolumeChange::Replace(name.to_owned());
    assert!(fleet.command(&replace("data-3")).unwrap_err().contains("may be the last"));

    fleet.steps.clear();
    fleet.command(&replace("data-2")).unwrap();
    fleet.settle();
    assert_eq!(fleet.ordered(Wanted::Stop), ["db-2"]);
    assert!(fleet.report("p-db-2").id.is_empty() && is_superseded(&fleet, 2));

    // The host has renamed the volume.
    fleet.state.transfers.leftovers.clear();
    fleet.settle();
    assert_eq!(fleet.ordered(Wanted::Run), ["db-2"]);
    assert!(places(&fleet)[&2] == host && !is_superseded(&fleet, 2));
}

/// Copy 3 was away while copy 1 took over, and is back. Each word is a change, and a plan follows it.
fn comes_back(has_health_check: bool, changes: &str) -> Fleet {
    let mut fleet = deployed();
    let [new_host, old_host] = [1, 3].map(|number| places(&fleet)[&number].clone());
    fleet.state.live.remove(&old_host);
    fleet.report("p-db-1").role = Some(Role::Primary { term: 20 });
    plan_only(&mut fleet);
    fleet.state.live.insert(old_host);
    fleet.report("p-db-3").role = None;

    for change in changes.split(' ') {
        match change {
            "loads" | "follows" | "passes" => {
                let report = fleet.report("p-db-3");
                report.role = (change != "passes").then_some(Role::Replica);
                report.claims_primary = change == "passes";
                report.is_serving = true;
                let health = if change == "loads" { Health::Starting } else { Health::Healthy };
                report.health = has_health_check.then_some(health);
            }
            "primary-dies" => drop(fleet.state.live.remove(&new_host)),
            "primary-follows" => fleet.report("p-db-1").role = Some(Role::Replica),
            seconds => fleet.state.now += seconds.parse::<u64>().unwrap(),
        }
        plan_only(&mut fleet);
    }
    fleet
}

#[test]
fn a_former_primary_gets_clients_only_after_it_has_followed() {
    for (has_health_check, changes, stays_superseded) in [
        (true, "passes", true),
        (true, "loads passes primary-dies", true),
        (true, "primary-dies follows passes", true),
        (true, "follows", false),
        (true, "passes primary-follows", false),
        (false, "follows passes", true),
        (false, "follows passes 15 primary-dies", true),
        (false, "primary-dies follows passes", true),
        (false, "follows primary-dies passes", false),
        (false, "follows passes 10 primary-dies", false),
    ] {
        let fleet = comes_back(has_health_check, changes);
        assert_eq!(is_superseded(&fleet, 3), stays_superseded, "{has_health_check} {changes}");
    }
}

#[test]
fn a_primary_that_is_still_loading_has_not_seen_the_takeover() {
    let mut fleet = deployed();
    let report = fleet.report("p-db-3");
    report.role = Some(Role::Replica);
    report.health = Some(Health::Starting);
    fleet.report("p-db-1").role = Some(Role::Primary { term: 20 });
    plan_only(&mut fleet);
    assert!(is_superseded(&fleet, 3));
}

#[test]
fn the_operator_decides_if_only_a_former_primary_is_left() {
    let mut fleet = comes_back(true, "primary-dies passes");
    assert!(fleet.progress().blocked["db"].contains("volume trust data-3"));

    for volume in ["data-2", "data-3"] {
        fleet.command(&VolumeChange::Trust(volume.into())).unwrap();
    }
    plan_only(&mut fleet);
    assert!(!is_superseded(&fleet, 3) && is_superseded(&fleet, 1));
}

#[test]
fn the_last_report_of_a_dead_primary_counts() {
    let mut fleet = deployed();
    let host = places(&fleet)[&1].clone();
    fleet.report("p-db-3").role = Some(Role::Replica);
    fleet.report("p-db-1").role = Some(Role::Primary { term: 20 });
    fleet.state.live.remove(&host);
    plan_only(&mut fleet);
    assert_eq!(newest(&fleet), Some(1));
}

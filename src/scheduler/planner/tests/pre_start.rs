//! Which copy gets the steps of `pre_start`, and when.

use std::collections::BTreeSet;

use fleet_types::Wanted;
use fleet_types::api::Change;
use serde_json::{Value, json};

use crate::testing::Fleet;

fn web(version: u32, replicas: u32) -> Value {
    json!({"web": {"has_pre_start": true, "version": version, "replicas": replicas}})
}

/// Carries a command out, and returns how many new orders have had the steps.
fn runs(fleet: &mut Fleet, change: &Change) -> usize {
    let orders = |fleet: &Fleet| -> BTreeSet<u64> {
        let all =
            fleet.state.assignments.values().flatten().flat_map(|(_, own)| own.instances.values());
        all.filter(|copy| copy.wanted == Wanted::Run && copy.options.runs_pre_start)
            .map(|copy| copy.order)
            .collect()
    };
    let before = orders(fleet);
    let mut seen = BTreeSet::new();
    fleet.submit(change);
    while fleet.step() {
        seen.extend(orders(fleet));
    }
    seen.difference(&before).count()
}

#[test]
fn the_steps_run_once_for_a_version_and_after_a_stop() {
    let mut fleet = Fleet::new(3);
    assert_eq!(runs(&mut fleet, &Fleet::deployment(&web(1, 3))), 1);
    assert_eq!(fleet.ordered(Wanted::Run), ["web-1", "web-2 web-3"]);
    assert_eq!(runs(&mut fleet, &Fleet::deployment(&web(1, 3))), 0);
    assert_eq!(runs(&mut fleet, &Fleet::deployment(&web(1, 4))), 0);
    assert_eq!(runs(&mut fleet, &Change::Restart([].into())), 0);
    assert_eq!(runs(&mut fleet, &Fleet::deployment(&web(2, 4))), 1);

    fleet.change(&Change::Stop([].into()));
    assert_eq!(runs(&mut fleet, &Change::Start([].into())), 1);
    assert_eq!(fleet.ordered(Wanted::Run), ["web-1", "web-2 web-3 web-4"]);
}

#[test]
fn a_rollback_runs_no_step_of_the_old_version() {
    let mut fleet = Fleet::new(2);
    fleet.up(&web(1, 2));
    let first = fleet.project().services["web"].template.clone();
    fleet.up(&web(2, 2));
    assert_eq!(runs(&mut fleet, &Change::Rollback(None)), 0);
    assert_eq!(fleet.project().services["web"].template, first);

    fleet.change(&Change::Stop([].into()));
    assert_eq!(runs(&mut fleet, &Change::Start([].into())), 0);
    assert_eq!(runs(&mut fleet, &Fleet::deployment(&web(3, 2))), 1);
}

#[test]
fn no_other_copy_starts_after_a_step_has_failed() {
    let mut fleet = Fleet::new(1);
    fleet.submit(&Fleet::deployment(&web(1, 2)));
    fleet.step();
    let order = fleet.report("p-web-1").order;
    for _ in 0..3 {
        let error = Some("pre_start[0] exited with code 1".to_owned());
        *fleet.report("p-web-1") =
            fleet_types::Report { error, failed_order: Some(order), ..Default::default() };
        fleet.step();
    }
    assert_eq!(fleet.ordered(Wanted::Run), ["web-1"]);
    assert!(fleet.progress().blocked["web"].contains("pre_start"));
}

#[test]
fn the_loss_of_a_host_runs_no_step_again() {
    let mut fleet = Fleet::new(2);
    fleet.up(&web(1, 1));
    let lost = fleet.hosts("web");
    fleet.cut(&[&lost], 600);
    fleet.settle();

    let assignments = fleet.state.assignments.values().flatten().filter(|(host, _)| **host != lost);
    let copies = assignments.flat_map(|(_, own)| own.instances.values());
    assert_eq!(
        copies.map(|copy| (copy.wanted, copy.options.runs_pre_start)).collect::<Vec<_>>(),
        [(Wanted::Run, false)]
    );
}

#[test]
fn a_host_of_an_earlier_release_gets_no_copy() {
    let mut fleet = Fleet::new(2);
    fleet.state.hosts.get_mut("h1").unwrap().knows_pre_start = false;
    fleet.up(&web(1, 2));
    assert_eq!(fleet.hosts("web"), "h2 h2");
}

//! Backups and restores of a service whose copies have their own volumes.

use fleet_types::api::Change;
use fleet_types::backups::{
    Machine, Method, NoCopy, Part, RestorePlan, RestoreRequest, Saved, copies_to_save,
    last_of_volume,
};
use fleet_types::template::Template;
use fleet_types::{Health, Role, Service, State};
use planner::testing::Fleet;
use serde_json::json;

use crate::{NoRestore, Recovery, Restorer, losses, start_from_copy};

const PATTERN: &str = "data-{{.Task.Slot}}";

/// Three healthy copies on four hosts. The third is the primary.
fn replicating() -> Fleet {
    let mut fleet = Fleet::new(4);
    fleet.state.hosts.values_mut().for_each(|host| host.knows_replication = true);
    fleet.up(&json!({"db": {
        "replicas": 3, "primary": {}, "uses_store": true,
        "placement": {"copy_volumes": {PATTERN: {}}}, "upkeep": {"backup": {"every": 3600}},
    }}));
    for (number, role) in [(1, Role::Replica), (2, Role::Replica), (3, Role::Primary { term: 1 })] {
        let report = fleet.report(&format!("p-db-{number}"));
        report.role = Some(role);
        report.health = Some(Health::Healthy);
    }
    fleet
}

fn db(state: &mut State) -> &mut Service {
    state.projects.get_mut("p").unwrap().services.get_mut("db").unwrap()
}

fn hosts(state: &State) -> [String; 3] {
    [1, 2, 3].map(|number| state.volumes[&format!("data-{number}")].host.clone())
}

fn template() -> Template {
    serde_json::from_value(json!({"volumes": {PATTERN: {}}})).unwrap()
}

fn backup() -> Saved {
    Saved {
        service: "p/db".into(),
        time: 5,
        parts: vec![(Part::Volume(PATTERN.into()), 7)],
        ..Saved::default()
    }
}

fn saved_copy(fleet: &Fleet) -> Result<u32, NoCopy> {
    copies_to_save(&fleet.state, "p/db").map(|all| all[0].number)
}

fn plan(state: &State, path: Option<&str>) -> Result<RestorePlan, NoRestore> {
    let request = &RestoreRequest {
        name: "p/db".into(),
        path: path.map(Into::into),
        ..RestoreRequest::default()
    };
    Restorer { state, templates: &[("p/db".into(), template())].into(), request }.plan(&[backup()])
}

#[test]
fn only_a_full_replica_is_paused_while_another_copy_could_take_over() {
    let mut fleet = replicating();
    assert_eq!(saved_copy(&fleet), Ok(2));
    fleet.report("p-db-2").health = Some(Health::Starting);
    assert_eq!(saved_copy(&fleet), Ok(1));
    fleet.report("p-db-1").health = None;
    assert_eq!(saved_copy(&fleet), Err(NoCopy::NoReplica));
    let [.., third] = hosts(&fleet.state);
    fleet.state.live.retain(|host| *host == third);
    assert_eq!(saved_copy(&fleet), Ok(3));
    fleet.report("p-db-3").role = Some(Role::Replica);
    assert_eq!(saved_copy(&fleet), Err(NoCopy::NoPrimary));
}

#[test]
fn a_command_runs_in_the_latest_primary() {
    let mut fleet = replicating();
    db(&mut fleet.state).upkeep.backup.as_mut().unwrap().method = Method::Command(Vec::new());
    fleet.report("p-db-2").role = Some(Role::Primary { term: 2 });
    fleet.report("p-db-1").role = Some(Role::Primary { term: 0 });
    assert_eq!(saved_copy(&fleet), Ok(2));
}

#[test]
fn backups_stay_with_their_copy_and_count_for_all() {
    let mut fleet = replicating();
    let mut last = backup();
    last.place.owner = Machine::named(&fleet.state, &hosts(&fleet.state)[0]).unwrap();
    fleet.state.backups.services.entry("p/db".into()).or_default().last = last;
    assert_eq!(saved_copy(&fleet), Ok(1));
    assert_eq!(last_of_volume(&fleet.state, "data-3", &["p/db".into()].into()), Some((5, 7)));
}

#[test]
fn a_restore_outdates_the_copies_that_are_down_or_above_the_scale() {
    let mut state = replicating().state;
    let [first, _, third] = hosts(&state);
    assert_eq!(plan(&state, None).unwrap().steps[0].copy, Some(3));
    state.live.remove(&first);
    db(&mut state).replicas = 2;
    assert_eq!(plan(&state, None).unwrap().steps[0].copy, Some(2));
    start_from_copy(&mut state, "p/db", 2);
    assert_eq!(
        state.transfers.leftovers,
        [(first, ["data-1".into()].into()), (third, ["data-3".into()].into())].into()
    );
    assert_eq!(db(&mut state).restored_copy, Some(2));
}

#[test]
fn a_restore_that_would_harm_other_data_is_refused() {
    let mut state = replicating().state;
    assert_eq!(plan(&state, Some("file")), Err(NoRestore::PathOfCopy("p/db".into())));
    let other = Service { uses_store: true, ..Service::default() };
    state.projects.get_mut("p").unwrap().services.insert("other".into(), other);
    assert_eq!(plan(&state, None), Err(NoRestore::SharedKeys("p/db".into())));
    db(&mut state).primary = None;
    assert_eq!(plan(&state, None), Err(NoRestore::MayBeShards("p/db".into())));
}

#[test]
fn a_service_is_recovered_only_when_its_last_copy_is_lost() {
    let mut state = replicating().state;
    let lost = |state: &State| {
        losses(state, |_, _| Some(template())).into_iter().find(|loss| !loss.services.is_empty())
    };
    state.live.clear();
    for host in hosts(&state) {
        assert!(lost(&state).is_none() && !plan(&state, None).unwrap().is_lost);
        state.hosts.remove(&host);
    }
    let loss = lost(&state).unwrap();
    let spare = Machine::named(&state, state.hosts.keys().next().unwrap()).unwrap();
    Recovery::new(&loss, &[("p/db".into(), vec![backup()])].into()).apply(&mut state, &spare);
    assert_eq!(state.volumes.keys().collect::<Vec<_>>(), ["data-1"]);
    assert_eq!(state.transfers.leftovers.len(), 3);
    assert_eq!(db(&mut state).restored_copy, Some(1));
    assert!(lost(&state).is_none());
}

#[test]
fn the_restored_copy_is_the_newest() {
    let mut fleet = replicating();
    fleet.report("p-db-3").role = Some(Role::Primary { term: 10 });
    fleet.settle();
    fleet.change(&Change::Stop([].into()));
    let service = db(&mut fleet.state).clone();
    assert_eq!(fleet.state.data_of(&service).newest(), Some(3));

    start_from_copy(&mut fleet.state, "p/db", 1);
    let service = db(&mut fleet.state).clone();
    assert_eq!(fleet.state.data_of(&service).newest(), Some(1));
}

//! Copies that have volumes of their own.

use fleet_types::api::Change;
use fleet_types::volumes::{Intent, VolumeChange};
use fleet_types::{Health, Summary, Wanted};

use crate::check::check;
use crate::plan::plan;
use crate::testing::{Fleet, database, places};
use crate::transfers::{Facts, advance};

fn deployed(hosts: usize) -> Fleet {
    let mut fleet = Fleet::new(hosts);
    fleet.up(&database(3));
    fleet
}

fn lose(fleet: &mut Fleet, number: u32) {
    let host = places(fleet)[&number].clone();
    fleet.state.hosts.remove(&host);
    fleet.cut(&[&host], 600);
}

fn refill(fleet: &mut Fleet, volume: &str) -> Result<(), String> {
    fleet.command(&VolumeChange::Refill(volume.to_owned())).map(|()| fleet.settle())
}

#[test]
fn each_copy_returns_to_its_volume() {
    let mut fleet = deployed(9);
    let first = places(&fleet);
    fleet.change(&Change::Scale([("db".to_owned(), 1)].into()));
    fleet.change(&Change::Down { volumes: false, only: None });
    fleet.up(&database(9));
    assert!(first.iter().eq(places(&fleet).iter().take(3)));
    assert_eq!(fleet.hosts("db"), "h1 h2 h3 h4 h5 h6 h7 h8 h9");
    fleet.up(&database(2));
    fleet.change(&Change::Down { volumes: true, only: None });
    assert_eq!(fleet.state.volumes, [].into());
}

#[test]
fn a_copy_waits_for_its_host_and_the_others_dont() {
    let mut fleet = deployed(4);
    let first = places(&fleet);
    fleet.cut(&[&first[&1]], 600);
    assert_eq!(places(&fleet), first);
    fleet.change(&Change::Down { volumes: false, only: None });
    fleet.up(&database(3));
    assert_eq!(places(&fleet).into_keys().collect::<Vec<_>>(), [2, 3]);
    fleet.bring_back(&first[&1]);
    assert_eq!(places(&fleet), first);
}

#[test]
fn a_lost_copy_starts_empty_only_on_request_and_never_as_the_last() {
    let mut fleet = deployed(4);
    assert!(refill(&mut fleet, "data-2").unwrap_err().contains("is up"));
    lose(&mut fleet, 2);
    lose(&mut fleet, 3);
    assert!(fleet.progress().unplaced["p-db-2"].contains("volume refill data-2"));
    fleet.report("p-db-1").health = Some(Health::Unhealthy);
    assert!(refill(&mut fleet, "data-2").unwrap_err().contains("may be the last"));
    fleet.report("p-db-1").health = Some(Health::Healthy);
    refill(&mut fleet, "data-2").unwrap();
    let now = places(&fleet);
    assert!(now.len() == 2 && now[&1] != now[&2], "{now:?}");
}

#[test]
fn a_move_stops_only_the_copy_with_the_volume() {
    let mut fleet = deployed(2);
    assert!(Summary::of(&fleet.state).warnings[0].contains("volume move data-3"));
    let to = if places(&fleet)[&3] == "h1" { "h2" } else { "h1" };
    let intent = Intent {
        volumes: ["data-3".to_owned()].into(),
        host: Some(to.to_owned()),
        ..Intent::default()
    };
    fleet.command(&VolumeChange::Begin(intent)).unwrap();
    fleet.state.hosts.get_mut(to).unwrap().volumes.insert("data-3".to_owned(), None);
    let facts = Facts { results: [(7, Ok(()))].into(), ..Facts::default() };
    fleet.settle();
    while let Some(update) = advance(&fleet.state, &facts) {
        fleet.write(update);
        fleet.settle();
    }
    assert_eq!(fleet.ordered(Wanted::Stop), ["db-3"]);
    assert_eq!(places(&fleet)[&3], to);
}

#[test]
fn the_checker_refuses_a_copy_away_from_its_volume() {
    let mut fleet = deployed(3);
    fleet.change(&Change::Down { volumes: false, only: None });
    fleet.submit(&Fleet::deployment(&database(3)));
    let mut wrong = plan(&fleet.state, ["p"], 1).remove(0);
    for copy in wrong.assignments.values_mut().flat_map(|all| all.instances.values_mut()) {
        copy.number = copy.number % 3 + 1;
    }
    let rules: Vec<_> = check(&fleet.state, &wrong).iter().map(|found| found.rule).collect();
    assert_eq!(rules, ["its volume is on another host"; 3]);
}

#[test]
fn no_empty_copy_starts_while_all_data_is_away() {
    let mut fleet = Fleet::new(3);
    fleet.up(&database(1));
    fleet.cut(&["h1"], 600);
    fleet.up(&database(2));
    assert_eq!(fleet.hosts("db"), "h1");
}

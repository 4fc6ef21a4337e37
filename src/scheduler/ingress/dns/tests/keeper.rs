//! What the store remembers of DNS, and what `status` says of it.

use std::collections::BTreeSet;

use fleet_types::State;
use fleet_types::ingress::{Conflict, Entrance, Entry, Identity, Reach, RecordState, Tls, Zone};

use super::{addresses, claimant, host_names, wish};
use crate::dns::commands::check_prune;
use crate::dns::keeper::own_addresses;
use crate::dns::listing::Listing;
use crate::dns::plan::Plan;
use crate::dns::update::Update;
use crate::entries::is_kept;
use crate::identity::identity;
use crate::tests::{NOW, project, put, route, serve, servers, settle};
use crate::view::{outages, problems, view};

fn with_zone() -> State {
    let mut state = servers();
    state.ingress.zones.insert("a.b".to_owned(), Zone { keeps_addresses: true, ..Zone::default() });
    serve(&mut state);
    state
}

/// The name has records as the release 0.6.0 has noted them, and no route any more.
fn with_former_name() -> State {
    let mut state = with_zone();
    let published = [("h2".to_owned(), vec![[1, 2, 3, 2].into()])].into();
    put(&mut state, "ingress/entrance/a.b", &Entrance { published, ..Entrance::default() });
    put(&mut state, "project/shop", &project(&[]));
    settle(&mut state);
    state
}

fn sentences(state: &State) -> String {
    problems(state, NOW).iter().map(ToString::to_string).collect()
}

#[test]
fn a_drill_keeps_no_records() {
    let mut state = with_former_name();
    assert!(is_kept(&state, "a.b") && !is_kept(&state, "c.d"));
    state.backups.settings.is_drill = true;
    state.hosts.clear();
    assert!(!is_kept(&state, "a.b"));
    assert_eq!(sentences(&state), "");
}

#[test]
fn a_shorter_ttl_counts_only_when_the_longer_one_has_run_out() {
    let (mut entrance, zone) = (Entrance::default(), Zone { ttl: 5, ..Zone::default() });
    entrance.note_ttl(60, 0);
    assert_eq!(entrance.cache_seconds(&zone, 1000), 60);
    entrance.note_ttl(5, 1000);
    assert_eq!([1010, 1060].map(|now| entrance.cache_seconds(&zone, now)), [50, 5]);
}

#[test]
fn a_restore_raises_the_rank_and_nothing_else_does() {
    let mut state = State::default();
    let source = identity(&state, "source", NOW);
    assert_eq!(source.rank, 0);
    state.ingress.identity = Some(source.clone());
    assert_eq!(identity(&state, "source", NOW), source);

    let restored = identity(&state, "restored", NOW);
    assert!(restored.cluster != source.cluster && restored.rank == NOW);
    state.ingress.identity = Some(restored);
    assert_eq!(identity(&state, "with a slow clock", 5).rank, NOW + 1);

    // A backup of 0.6.0 has no identity.
    state.ingress.identity = None;
    state.backups.settings.target = Some(fleet_types::backups::Target::default());
    state.backups.settings.change_history(fleet_types::backups::History::fork);
    assert_eq!(identity(&state, "restored", NOW).rank, NOW);
}

#[test]
fn each_entry_host_learns_its_cluster_and_tests_others_only_if_records_depend_on_that() {
    let entry = |state: &State| -> Entry {
        client::Record::decode(&state.ingress.entries["h1/routes"].0).unwrap()
    };
    let mut state = with_zone();
    put(&mut state, "ingress/identity", &Identity { cluster: "abc".to_owned(), rank: 0 });
    settle(&mut state);
    assert_eq!((entry(&state).cluster.as_str(), entry(&state).tested_addresses.len()), ("abc", 3));

    state.ingress.zones.clear();
    settle(&mut state);
    assert_eq!(entry(&state).tested_addresses, BTreeSet::new());
}

#[test]
fn a_record_is_remembered_without_its_route_and_without_its_zone() {
    let mut state = with_former_name();
    let states = |state: &State| {
        Vec::from_iter(view(state, NOW).records.unwrap().iter().map(|record| record.state))
    };
    assert_eq!((states(&state), sentences(&state)), (vec![RecordState::NoRoute], String::new()));

    state.ingress.zones.clear();
    state.hosts.remove("h2");
    assert_eq!(states(&state), [RecordState::Unmanaged]);
    assert!(sentences(&state).starts_with("the DNS record of a.b leads to 1.2.3.2, which no host"));

    state.ingress.entrances.insert("a.b".to_owned(), Entrance::default());
    settle(&mut state);
    assert!(state.ingress.entrances.is_empty());
}

#[test]
fn only_the_records_of_a_known_name_without_a_route_are_pruned() {
    let names = |name: &str| BTreeSet::from([name.to_owned()]);
    assert!(check_prune(&with_former_name(), &names("a.b")).is_ok());
    assert!(check_prune(&with_former_name(), &names("c.d")).is_err());
    assert!(
        check_prune(&with_zone(), &names("a.b")).unwrap_err().to_string().contains("has a route")
    );
}

#[test]
fn status_names_an_address_that_is_left_out() {
    let mut state = with_zone();
    state.ingress.entrances.get_mut("a.b").unwrap().unreached =
        [([1, 2, 3, 3].into(), Reach::Closed)].into();
    assert!(
        sentences(&state).contains("1.2.3.3 of h3 is left out of DNS"),
        "{}",
        sentences(&state)
    );
    assert_eq!(outages(&state, NOW).len(), 1, "the name has no other address");
}

#[test]
fn a_route_keeps_the_former_address_of_a_present_host() {
    let made =
        [(super::address(1), "h1".to_owned()), (super::address(9), "removed".to_owned())].into();
    let entrance = Entrance { made, ..Entrance::default() };
    assert_eq!(own_addresses(&servers(), &[].into(), &entrance, true), addresses(&[1]));
    assert_eq!(own_addresses(&servers(), &[].into(), &entrance, false), addresses(&[]));
}

#[test]
fn a_record_that_the_cname_of_a_route_needs_is_not_pruned() {
    let mut state = with_former_name();
    put(&mut state, "project/shop", &project(&[route("www.a.b", "", Tls::Off)]));
    put(
        &mut state,
        "ingress/entrance/www.a.b",
        &Entrance { alias: Some("a.b".to_owned()), ..Entrance::default() },
    );
    assert_eq!(view(&state, NOW).records.unwrap()[0].state, RecordState::InUse);
    assert!(
        check_prune(&state, &["a.b".to_owned()].into())
            .unwrap_err()
            .to_string()
            .contains("CNAME of www.a.b")
    );
}

#[test]
fn a_cluster_that_has_lost_a_name_forgets_its_records_and_names_the_owner() {
    let listing = Listing {
        published: [("h1".to_owned(), Vec::from_iter(addresses(&[1])))].into(),
        ..Listing::default()
    };
    let update = Update {
        zone_name: String::new(),
        zone: Zone::default(),
        claimant: claimant("own", 1, 0),
        wish: wish(&[1]),
        listing: Some(listing),
        hosts: host_names(&addresses(&[1])),
        has_new_ttl: false,
        is_check: false,
        slowdown: 1,
    };
    let mut entrance = Entrance::default();
    update.note_result(&mut entrance, &Plan { addresses: addresses(&[1]), ..Plan::default() }, NOW);
    assert_eq!((entrance.made.len(), entrance.published.len()), (1, 1));

    let conflict = Some(Conflict::Cluster { owner: "00000002".to_owned(), is_related: false });
    update.note_result(&mut entrance, &Plan { conflict, ..Plan::default() }, NOW);
    assert_eq!((entrance.made.len(), entrance.published.len()), (0, 0));
    let advice = entrance.problem.unwrap();
    assert!(advice.starts_with("another cluster (id 00000002) keeps the name."), "{advice}");
    assert!(advice.contains(&update.claimant.hand_over(Some("00000002"))), "{advice}");
}

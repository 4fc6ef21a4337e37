//! What `status` and `status --what-if` say of a standby.

use fleet_types::api::FleetView;
use fleet_types::confinement::{Access, Scope};
use fleet_types::standby::{Contact, Failover, Lag};
use fleet_types::{Loss, Summary};
use serde_json::json;

use fleet_types::template::Blobs;
use forecast::{Advisor, effects_of_loss};
use planner::testing::Fleet;

fn deployed(max_loss_ms: Option<u64>) -> Fleet {
    let mut fleet = Fleet::new(3);
    fleet.up_with_ready_standby(max_loss_ms);
    fleet
}

fn forecast(fleet: &mut Fleet, host: &str, has_quorum: bool) -> Vec<String> {
    let before = format!("{:?}", fleet.state);
    let blobs = Blobs::default();
    let effects = effects_of_loss(&mut fleet.state, host, has_quorum, &mut Advisor::new(&blobs));
    assert_eq!(format!("{:?}", fleet.state), before);
    effects.iter().map(|effect| format!("{}: {}", effect.harm, effect.text)).collect()
}

#[test]
fn status_shows_the_lag_that_the_active_host_reports() {
    let mut fleet = deployed(None);
    for (host, millis) in [("h1", 2500), ("h3", 9000)] {
        let lag = Lag { behind_ms: Some(millis), sent_bytes: 7 };
        fleet.state.lags.insert(host.to_owned(), [("p".to_owned(), lag)].into());
    }
    let summary = Summary::of(&fleet.state);
    assert_eq!(summary.standbys[0].text, "the standby of p is on h2, 3 s behind");
    assert!(summary.standbys[0].is_ready && summary.problems.is_empty());

    fleet.standby_report("h1").is_late = true;
    let summary = Summary::of(&fleet.state);
    assert_eq!(summary.problems, ["the standby of p on h2 is late: it is 3 s behind"]);
    assert_eq!(summary.warnings, summary.problems);
    assert!(!summary.standbys[0].is_ready);
}

#[test]
fn status_advises_a_failover_and_not_another_home_host() {
    let mut fleet = deployed(None);
    fleet.state.live.remove("h1");
    fleet.state.losses.insert("h1".to_owned(), Loss { version: 1 });
    fleet.standby_report("h2").contact = Contact::Gone;

    let Summary { problems, warnings, .. } = Summary::of(&fleet.state);
    assert!(problems[0].contains("compose -p p failover") && warnings.is_empty(), "{problems:?}");
    assert!(!problems.concat().contains("home HOST"), "{problems:?}");
}

#[test]
fn status_names_lost_writes_until_they_are_deleted() {
    let mut fleet = deployed(None);
    let failover = Failover { from: "h3".to_owned(), as_of_ms: 61_000, ..Failover::default() };
    fleet.state.standbys.get_mut("p").unwrap().failover = Some(failover);
    assert_eq!(Summary::of(&fleet.state).problems, [""; 0]);

    fleet.standby_report("h3").old_data.insert("data.old-1".to_owned());
    let warning = Summary::of(&fleet.state).warnings.concat();
    let expected = "after 1970-01-01 00:01:01 UTC. h3 keeps them as old data: data.old-1.";
    assert!(warning.contains(expected), "{warning}");
    assert!(warning.contains("\"portolan volume backup\""), "{warning}");
}

#[test]
fn a_token_sees_only_the_standbys_of_its_projects() {
    let standbys = deployed(None).state.standbys;
    for (project, count) in [("p", 1), ("other", 0)] {
        let recent_standbys = ["p".to_owned()].into();
        let all = FleetView { standbys: standbys.clone(), recent_standbys, ..FleetView::default() };
        let seen = Scope([(project.to_owned(), Access::Read)].into()).fleet(all);
        assert_eq!((seen.standbys.len(), seen.recent_standbys.len()), (count, count));
    }
}

#[test]
fn the_forecast_for_the_active_host_depends_on_max_loss_and_the_quorum() {
    let mut fleet = deployed(Some(30_000));
    assert_eq!(
        forecast(&mut fleet, "h1", true),
        [
            "loss: p loses at most the last 30 s of writes; its standby on h2 has the rest",
            "pause: p/db is down until it fails over to h2, after 60 s",
        ]
    );
    assert!(forecast(&mut fleet, "h1", false)[1].ends_with("a failover needs a quorum"));

    fleet.standby_report("h2").armed = None;
    assert!(forecast(&mut fleet, "h1", true)[1].ends_with("more than max_loss behind"));

    fleet.standby_report("h2").has_snapshot = false;
    assert!(forecast(&mut fleet, "h1", true)[0].starts_with("loss: p/db loses volume data"));

    let by_command = forecast(&mut deployed(None), "h1", true);
    assert!(
        by_command[1].starts_with("outage: p/db is down until \"portolan compose -p p failover\"")
    );
}

#[test]
fn the_forecast_counts_the_room_that_a_failover_takes() {
    for (millicpus, expected) in [(4000, "pause: p/web"), (2500, "outage: p/web")] {
        let mut fleet = Fleet::new(2);
        fleet.up(&json!({
            "db": {"placement": {"volumes": ["data"], "reserved": {"millicpus": 2000}}},
            "web": {"placement": {"reserved": {"millicpus": 1000}}},
        }));
        fleet.up_with_ready_standby(Some(30_000));
        fleet.state.hosts.get_mut("h2").unwrap().capacity.millicpus = millicpus;

        let effects = forecast(&mut fleet, "h1", true);
        assert!(effects.iter().any(|effect| effect.starts_with(expected)), "{effects:?}");
    }
}

#[test]
fn the_forecast_for_the_standby_host_includes_fencing() {
    for (max_loss_ms, has_quorum, expected) in [
        (Some(30_000), true, "fewer: p has no standby until another host"),
        (Some(30_000), false, "outage: p is down until h2 is back"),
        (None, false, "fewer: p has no standby until h2 is back"),
    ] {
        let effects = forecast(&mut deployed(max_loss_ms), "h2", has_quorum);
        assert!(effects[0].starts_with(expected), "{effects:?}");
    }
}

#[test]
fn status_never_advises_to_delete_the_volume_of_a_former_active_host() {
    let mut fleet = deployed(None);
    fleet.state.hosts.get_mut("h3").unwrap().volumes.insert("data".to_owned(), None);
    assert!(Summary::of(&fleet.state).problems.concat().contains("volume rm --host h3"));

    let former = fleet_types::standby::Machine { name: "h3".to_owned(), id: "h3".to_owned() };
    fleet.state.standbys.get_mut("p").unwrap().released.push(former);
    assert_eq!(Summary::of(&fleet.state).problems, [""; 0]);
}

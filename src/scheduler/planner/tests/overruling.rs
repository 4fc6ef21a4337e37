//! The owner can overrule each guess, and the message names how.

use serde_json::json;

use crate::plan::dry_run;
use crate::testing::{Fleet, on};

#[test]
fn a_drain_gives_up_anonymous_volumes_only_if_it_is_told_to() {
    let mut fleet = Fleet::new(2);
    let stays = |kind| json!({"placement": {"stays": "has data", "stays_for": kind}});
    fleet.up(&json!({"cache": stays("anonymous"), "files": stays("named")}));
    fleet.drain("h1");
    let flag = "\"portolan node drain --discard-anonymous h1\"";
    assert_eq!(
        ["p-cache-1", "p-files-1"].map(|name| fleet.progress().stuck[name].contains(flag)),
        [true, false]
    );
    fleet.state.settings.get_mut("h1").unwrap().discards_anonymous = true;
    fleet.settle();
    assert_eq!([fleet.hosts("cache"), fleet.hosts("files")], ["h2", "h1"]);
}

#[test]
fn a_dry_run_says_how_a_service_with_storage_can_start_first() {
    let mut fleet = Fleet::new(1);
    let web = |version| json!({"web": {"version": version, "placement": {"volumes": ["data"]}}});
    fleet.up(&web(1));
    fleet.submit(&Fleet::deployment(&web(2)));
    assert!(dry_run(&mut fleet.state, "p", 1)[0].reason.contains("order: start-first"));
}

#[test]
fn a_local_port_away_from_the_volume_blocks_the_dependents_and_names_the_ways_out() {
    let mut fleet = Fleet::new(2);
    let project = |version, mut placement: serde_json::Value| {
        placement["volumes"] = json!(["data"]);
        json!({
            "db": {"version": version, "placement": placement},
            "app": {"version": version, "depends_on": {"db": {}}},
        })
    };
    fleet.up(&project(1, json!({"constraints": on("h2")})));
    fleet.up(&project(2, json!({"home": "publishes a port on 127.0.0.1"})));
    let (progress, why) = (fleet.progress(), &fleet.progress().stuck["p-db-1"]);
    assert!(fleet.steps.is_empty() && !progress.is_busy && progress.blocked.contains_key("app"));
    let texts = ["127.0.0.1", "portolan volume move data h1", "node.hostname == h2"];
    assert_eq!(texts.map(|text| why.matches(text).count()), [1; 3], "{why}");
}

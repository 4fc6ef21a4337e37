//! What the loss of a host would do.

use fleet_types::what_if::Effect;
use planner::testing::{Fleet, database, on, places, shop};
use serde_json::{Value, json};

use crate::effects_of_loss;

/// `HARM: REMEDY` for each effect. The fleet must be as before afterwards.
fn effects(fleet: &mut Fleet, host: &str, has_quorum: bool) -> Vec<String> {
    let before = format!("{:?}", fleet.state);
    let effects = effects_of_loss(&mut fleet.state, host, has_quorum);
    assert_eq!(format!("{:?}", fleet.state), before);

    let line = |Effect { harm, remedy, .. }| format!("{harm}: {}", remedy.unwrap_or_default());
    effects.into_iter().map(line).collect()
}

fn deployed(service: &Value) -> (Fleet, String) {
    let mut fleet = Fleet::new(3);
    fleet.up(&json!({ "s": service }));
    let host = fleet.hosts("s").split(' ').next().unwrap().to_owned();
    (fleet, host)
}

#[test]
fn each_effect_has_the_line_that_prevents_it() {
    let standby = "outage: x-standby: {max_loss: 30s}, added with \"up -d --convert\"";
    for (service, expected) in [
        (json!({}), &["pause: deploy: {replicas: 2}"][..]),
        (json!({"replicas": 2}), &[]),
        (json!({"is_global": true}), &[]),
        (json!({"is_singleton": true}), &["pause: "]),
        (
            json!({"replicas": 2, "placement": {"constraints": on("h2")}}),
            &["outage: deploy.placement.constraints that a second host meets"],
        ),
        (json!({"placement": {"volumes": ["data"]}}), &["loss: x-backup: true", standby]),
    ] {
        let (mut fleet, host) = deployed(&service);
        assert_eq!(effects(&mut fleet, &host, true), expected, "{service}");
    }
}

#[test]
fn without_a_quorum_or_without_room_nothing_is_replaced() {
    let (mut fleet, host) = deployed(&json!({}));
    assert_eq!(effects(&mut fleet, &host, false), ["outage: "]);

    let mut alone = Fleet::new(1);
    alone.up(&json!({"s": {}}));
    assert_eq!(effects(&mut alone, "h1", true), ["outage: portolan node add USER@HOST"]);
}

#[test]
fn a_replicating_database_loses_no_data_and_pauses_only_with_its_primary() {
    let (mut fleet, mut services) = (Fleet::new(3), database(3));
    services["db"]["primary"] = json!({"has_handover": true});
    fleet.up(&services);

    let hosts = places(&fleet);
    assert_eq!(effects(&mut fleet, &hosts[&1], true), ["pause: "]);
    assert_eq!(effects(&mut fleet, &hosts[&2], true), ["fewer: "]);
}

#[test]
fn an_empty_anonymous_volume_is_no_data_that_a_host_would_take_with_it() {
    let mut plain = Fleet::new(3);
    plain.up(&json!({"cache": {}}));
    let without_volume = effects(&mut plain, "h1", true);

    for is_empty in [true, false] {
        let mut fleet = Fleet::new(3);
        fleet.up(&json!({"cache": {"placement": {"stays": "has one", "stays_for": "anonymous"}}}));
        let volumes = &mut fleet.report("p-cache-1").anonymous;
        volumes.entry("/data".to_owned()).or_default().is_empty = is_empty;
        assert_eq!(effects(&mut fleet, "h1", true) == without_volume, is_empty);
    }
}

#[test]
fn a_migration_with_an_anonymous_volume_holds_the_next_deployment_up() {
    let (mut fleet, mut services) = (Fleet::new(3), shop());
    services["migrate"]["placement"] =
        json!({"stays": "has one", "stays_for": "anonymous", "constraints": on("h3")});
    fleet.up(&services);
    assert_eq!(
        effects(&mut fleet, "h3", true),
        ["outage: tmpfs: PATH, at the path of that volume"]
    );

    fleet.cut(&["h3"], 60);
    fleet.up(&services);
    assert_eq!(fleet.hosts("migrate"), "h3");
}

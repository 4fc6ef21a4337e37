//! What the loss of a host would do.

use fleet_types::what_if::Effect;
use planner::testing::{Fleet, database, on, places, shop};
use serde_json::{Value, json};

use super::fleet::{blobs, fleet, up};
use crate::{Advisor, effects_of_loss};

/// `HARM: REMEDY` for each effect. The fleet must be as before afterwards.
fn effects(fleet: &mut Fleet, host: &str, has_quorum: bool) -> Vec<String> {
    let before = format!("{:?}", fleet.state);
    let blobs = blobs(fleet);
    let effects = effects_of_loss(&mut fleet.state, host, has_quorum, &mut Advisor::new(&blobs));
    assert_eq!(format!("{:?}", fleet.state), before);

    let line = |Effect { harm, remedy, .. }| format!("{harm}: {}", remedy.unwrap_or_default());
    effects.into_iter().map(line).collect()
}

fn deployed(service: &Value) -> (Fleet, String) {
    let fleet = fleet(3, &json!({ "s": service }));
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
        (json!({"reach": {"networks": {"net": {"fixed": ["10.0.0.2"]}}}}), &["pause: "]),
        (
            json!({"upkeep": {"autoscale": {"min": 1, "max": 4}}}),
            &["pause: min: 2 in x-autoscale, and a max of at least that"],
        ),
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
fn a_backup_is_advised_in_the_form_that_up_accepts() {
    let dump = "loss: x-backup: {command: COMMAND}, which prints a dump";
    let data = json!({"volumes": ["data"]});
    let of_replicas = &database(1)["db"]["placement"];
    let anonymous = json!({"stays": "has one", "stays_for": "anonymous"});
    for (service, expected) in [
        (json!({"placement": data, "volume": {"options": {"o": "bind"}}}), "loss: x-backup: true"),
        (json!({"placement": data, "volume": {"options": {"type": "ext4"}}}), dump),
        (json!({"placement": data, "volume": {"driver": "plugin"}}), dump),
        (json!({"placement": of_replicas}), dump),
        (json!({"placement": of_replicas, "primary": {}}), "loss: x-backup: true"),
        (json!({"placement": anonymous, "replicas": 2}), "loss: "),
    ] {
        let (mut fleet, host) = deployed(&service);
        assert_eq!(effects(&mut fleet, &host, true)[0], expected, "{service}");
    }
}

#[test]
fn ports_on_all_hosts_stay_balanced_and_are_not_advised_if_another_project_has_them() {
    for (balances_ports, value) in [(false, "all"), (true, "[all, balanced]")] {
        let reach = json!({"ports": [["tcp", 8080]], "balances_ports": balances_ports});
        let mut services = json!({"web": {"replicas": 3, "reach": reach}});
        let mut fleet = fleet(3, &services);
        let advice = format!("outage: x-publish: {value}, and clients that know several hosts");
        assert_eq!(effects(&mut fleet, "h1", true), [advice]);

        let mut other = fleet.state.projects["p"].clone();
        other.home = "h2".to_owned();
        fleet.state.projects.insert("other".to_owned(), other);
        assert_eq!(effects(&mut fleet, "h1", true), ["outage: "]);

        fleet.state.projects.remove("other");
        services["web"]["reach"]["is_on_all_hosts"] = true.into();
        up(&mut fleet, &services);
        assert!(effects(&mut fleet, "h1", true).is_empty());
    }
}

#[test]
fn a_home_host_that_the_constraints_exclude_has_no_port_to_lose() {
    let reach = json!({"ports": [["tcp", 8080]]});
    let (mut fleet, _) = deployed(&json!({"reach": reach, "placement": {"constraints": on("h2")}}));
    assert!(effects(&mut fleet, "h1", true).is_empty());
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
    for is_empty in [true, false] {
        let mut fleet = Fleet::new(3);
        fleet.up(&json!({"cache": {"placement": {"stays": "has one", "stays_for": "anonymous"}}}));
        let volumes = &mut fleet.report("p-cache-1").anonymous;
        volumes.entry("/data".to_owned()).or_default().is_empty = is_empty;
        // A second replica would split the cache, so that is not advised.
        assert_eq!(effects(&mut fleet, "h1", true) == ["pause: "], is_empty);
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

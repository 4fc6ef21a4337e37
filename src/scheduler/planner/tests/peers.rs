//! Members of one cluster get different hosts.

use std::collections::BTreeSet;

use fleet_types::api::Change;
use fleet_types::standby::{Machine, Part, Standby};
use fleet_types::volumes::{Intent, Kind, VolumeChange};
use fleet_types::{Project, Strain, Summary};
use serde_json::{Value, json};

use crate::testing::{Fleet, on};
use crate::transfers;
use fleet_commands::{Given, apply};

/// `db1` to `dbN`, each with a named volume of the same name, and with these other settings of its placement.
fn named(count: usize, placement: &Value) -> Value {
    let mut services = members(count, placement);
    for (name, service) in services.as_object_mut().unwrap() {
        service["placement"]["volumes"] = json!([name]);
    }
    services
}

fn members(count: usize, placement: &Value) -> Value {
    let member = json!({"image": {"name": "db:1"}, "restart": "always", "placement": placement});
    (1..=count).map(|number| (format!("db{number}"), member.clone())).collect()
}

fn anonymous(count: usize) -> Value {
    members(count, &json!({"stays": "its image keeps data in /data", "stays_for": "anonymous"}))
}

/// The hosts of the members, in their order.
fn hosts(fleet: &Fleet) -> Vec<String> {
    let names = fleet.state.projects["p"].services.keys().filter(|name| name.starts_with("db"));
    names.map(|name| fleet.hosts(name)).collect()
}

fn sorted_hosts(fleet: &Fleet) -> String {
    let mut hosts = hosts(fleet);
    hosts.sort();
    hosts.join(" ")
}

fn warning(fleet: &Fleet) -> String {
    Summary::of(&fleet.state).warnings.concat()
}

/// The arguments of each `volume move` in the warning. The servers must accept them.
fn advised_moves(fleet: &Fleet) -> Vec<String> {
    moves_in(fleet, &warning(fleet))
}

fn moves_in(fleet: &Fleet, text: &str) -> Vec<String> {
    let moves = text.split('"').filter_map(|part| part.strip_prefix("portolan volume move "));
    for words in moves.clone() {
        let (volumes, host) = words.rsplit_once(' ').unwrap();
        let volumes = volumes.split(' ').map(str::to_owned).collect();
        let intent = Intent { kind: Kind::Move, volumes, host: Some(host.into()), replaces: false };
        transfers::apply(&fleet.state, &VolumeChange::Try(intent), (0, 0)).unwrap();
    }
    moves.map(str::to_owned).collect()
}

/// The services are deployed on h1, and then h2 and h3 join.
fn grown(services: &Value) -> Fleet {
    let mut fleet = Fleet::new(1);
    fleet.up(services);
    assert_eq!(warning(&fleet), "", "a single host can't keep them apart");

    let larger = Fleet::new(3).state;
    for host in ["h2", "h3"] {
        fleet.state.hosts.insert(host.to_owned(), larger.hosts[host].clone());
        fleet.state.host_versions.insert(host.to_owned(), 1);
        fleet.bring_back(host);
    }
    fleet
}

#[test]
fn new_members_get_different_hosts_and_say_why() {
    let mut chained = named(3, &json!({}));
    chained["db2"]["depends_on"] = json!({"db1": {"condition": "healthy"}});
    chained["db3"]["depends_on"] = json!({"db2": {"condition": "healthy"}});
    let mut with_ports = anonymous(3);
    for (service, number) in with_ports.as_object_mut().unwrap().values_mut().zip(81..) {
        service["placement"]["ports"] = json!([{"number": number, "protocol": "tcp"}]);
    }

    for mut services in [named(3, &json!({})), chained, anonymous(3), with_ports] {
        services["web"] = json!({"placement": {"volumes": ["uploads"]}});
        let mut fleet = Fleet::new(3);
        fleet.up(&services);
        assert_eq!(sorted_hosts(&fleet), "h1 h2 h3", "{services}");
        assert_eq!(["db1", "web"].map(|name| fleet.hosts(name)), ["h1", "h1"]);
        assert_eq!(warning(&fleet), "");

        let reason = &fleet.state.assignments["p"][&fleet.hosts("db2")].instances["p-db2-1"];
        assert!(reason.history.reason.contains("db1, db2 and db3 have the same image"));
    }
}

#[test]
fn spread_keeps_peers_off_the_emptiest_host() {
    let mut fleet = Fleet::new(3);
    for host in ["h1", "h2"] {
        fleet.state.hosts.get_mut(host).unwrap().used.millicpus = 2000;
    }
    fleet.up(&named(3, &json!({"spreads": true})));
    assert_eq!(sorted_hosts(&fleet), "h1 h2 h3");
    assert_eq!(fleet.hosts("db1"), "h3");
}

#[test]
fn a_later_member_takes_the_free_host() {
    for all in [named(3, &json!({})), anonymous(3)] {
        let mut fleet = Fleet::new(3);
        fleet.up(&json!({"db2": all["db2"]}));
        fleet.up(&json!({"db3": all["db3"]}));
        fleet.up(&all);
        assert_eq!(sorted_hosts(&fleet), "h1 h2 h3");
        assert_eq!(fleet.hosts("db2"), "h1");
    }
}

#[test]
fn members_that_get_their_first_volumes_are_spread() {
    let mut fleet = Fleet::new(3);
    fleet.up(&members(3, &json!({})));
    assert_eq!(sorted_hosts(&fleet), "h1 h1 h1");

    fleet.up(&named(3, &json!({})));
    assert_eq!(sorted_hosts(&fleet), "h1 h2 h3");
}

#[test]
fn a_member_without_a_choice_is_counted_first() {
    for (key, value) in [("constraints", on("h1")), ("home", json!("mounts ./key"))] {
        for mut services in [named(3, &json!({})), anonymous(3)] {
            services["db3"]["placement"][key] = value.clone();
            let mut fleet = Fleet::new(3);
            fleet.up(&services);
            assert_eq!(sorted_hosts(&fleet), "h1 h2 h3", "{services}");
        }
    }
}

#[test]
fn more_members_than_hosts_are_spread_evenly_and_a_majority_at_risk_is_a_warning() {
    for (count, host_count, most, is_at_risk) in
        [(6, 3, 2, false), (5, 3, 2, false), (3, 2, 2, true)]
    {
        let mut fleet = Fleet::new(host_count);
        fleet.up(&named(count, &json!({})));

        let hosts = hosts(&fleet);
        let counts = hosts.iter().map(|host| hosts.iter().filter(|other| *other == host).count());
        assert_eq!(counts.max(), Some(most));
        assert_eq!(warning(&fleet).contains("add a host"), is_at_risk, "{}", warning(&fleet));
    }
}

#[test]
fn a_host_that_is_drained_or_down_is_named_in_place_of_a_new_one() {
    let mut fleet = Fleet::new(3);
    fleet.cut(&["h2"], 60);
    fleet.drain("h3");
    fleet.up(&named(3, &json!({})));
    assert!(warning(&fleet).contains("\"portolan node activate h3\""), "{}", warning(&fleet));

    fleet.cut(&["h3"], 60);
    assert!(warning(&fleet).contains("when h2 is up"), "{}", warning(&fleet));
}

#[test]
fn deployed_members_stay_and_the_advised_moves_separate_them() {
    let mut services = named(3, &json!({}));
    services["exporter"] = json!({"placement": {"volumes": ["db3", "metrics"]}});
    let mut fleet = grown(&services);
    fleet.up(&services);
    assert_eq!(sorted_hosts(&fleet), "h1 h1 h1");

    let text = warning(&fleet);
    assert!(text.starts_with("in p, db1, db2 and db3 look like members of one cluster"), "{text}");
    assert_eq!(advised_moves(&fleet), ["db3 metrics h2", "db2 h3"]);

    for service in services.as_object_mut().unwrap().values_mut() {
        service["has_no_peers"] = true.into();
    }
    fleet.up(&services);
    assert_eq!(warning(&fleet), "");
}

#[test]
fn members_with_anonymous_volumes_are_named_only_if_these_have_content() {
    let mut fleet = grown(&anonymous(2));
    fleet.state.hosts.values_mut().for_each(|host| host.takes_anonymous_volumes = true);
    assert!(warning(&fleet).contains("db2 has data that can't move"), "{}", warning(&fleet));

    for (is_empty, moves) in [(true, &[][..]), (false, &["p-db2-1 h2"][..])] {
        for container in ["p-db1-1", "p-db2-1"] {
            fleet.report_volume(container, is_empty);
        }
        fleet.up(&anonymous(2));
        assert_eq!(sorted_hosts(&fleet), "h1 h1");
        assert_eq!(warning(&fleet).is_empty(), is_empty);
        assert_eq!(advised_moves(&fleet), moves);
    }
}

#[test]
fn members_stay_together_for_a_service_that_is_not_deployed() {
    let mut services = named(3, &json!({}));
    for name in ["db2", "db3"] {
        services[name]["peer_traits"] = json!({"data": {"/d": name}, "tied_by": ["backup"]});
    }
    let mut fleet = Fleet::new(3);
    fleet.up(&services);
    assert_eq!(hosts(&fleet)[1..], ["h1", "h1"]);
    assert_ne!(hosts(&fleet)[0], "h1");
    assert!(warning(&fleet).contains("while backup mounts"), "{}", warning(&fleet));
}

#[test]
fn a_new_user_of_separated_volumes_names_a_move_that_is_accepted() {
    let mut services = named(2, &json!({}));
    let mut fleet = Fleet::new(2);
    fleet.up(&services);
    services["backup"] = json!({"placement": {"volumes": ["db1", "db2"]}});
    fleet.up(&services);

    let why = &fleet.progress().unplaced["p-backup-1"];
    assert_eq!(moves_in(&fleet, why), ["db2 h1"]);
}

#[test]
fn the_warning_names_what_keeps_members_together() {
    let mut with_certificates = named(3, &json!({}));
    for (name, service) in with_certificates.as_object_mut().unwrap() {
        service["placement"]["volumes"] = json!([name, "certs"]);
    }

    for (services, expected) in [
        (
            named(3, &json!({"home": "mounts ./key"})),
            "db3 mounts ./key, which keeps it on the home",
        ),
        (named(3, &json!({"constraints": on("h2")})), "h1 doesn't meet node.hostname == h2"),
        (named(3, &json!({"packs": true})), "portolan volume move db3"),
        (with_certificates, "while volume certs is shared"),
    ] {
        let mut fleet = Fleet::new(3);
        fleet.up(&services);
        assert_eq!(hosts(&fleet).into_iter().collect::<BTreeSet<_>>().len(), 1, "{services}");
        assert!(warning(&fleet).contains(expected), "{}", warning(&fleet));
    }
}

#[test]
fn a_standby_keeps_members_together_without_a_warning() {
    let mut fleet = grown(&named(2, &json!({})));
    let parts = ["db1", "db2"].map(|name| Part::Volume(name.to_owned()));
    let users = ["db1", "db2"].map(str::to_owned).into_iter().zip(parts.clone());
    let standby = Standby {
        active: Machine { name: "h1".into(), id: "h1".into() },
        users: users.map(|(name, part)| (name, [part].into())).collect(),
        parts: parts.into(),
        ..Standby::default()
    };
    fleet.state.standbys.insert("p".to_owned(), standby);
    fleet.settle();
    assert_eq!(sorted_hosts(&fleet), "h1 h1");
    assert!(fleet.progress().peers_together.is_empty());
}

/// Members whose volumes are on a file server can run anywhere.
fn on_file_server(services: &Value) -> Change {
    let Change::Up(mut deployment) = Fleet::deployment(services) else { unreachable!() };
    deployment.volumes.values_mut().for_each(|volume| volume.is_remote = true);
    Change::Up(deployment)
}

#[test]
fn a_member_that_loses_its_host_avoids_its_peers() {
    let mut fleet = Fleet::new(4);
    fleet.change(&on_file_server(&named(3, &json!({}))));
    fleet.drain(&fleet.hosts("db2"));
    assert_eq!(hosts(&fleet).into_iter().collect::<BTreeSet<_>>().len(), 3);
    assert!(!hosts(&fleet).iter().any(|host| fleet.state.is_drained(host)));
}

#[test]
fn neither_ports_nor_rebalancing_bring_members_together() {
    let mut services = named(2, &json!({}));
    for (service, number) in services.as_object_mut().unwrap().values_mut().zip(81..) {
        service["placement"]["ports"] = json!([{"number": number, "protocol": "tcp"}]);
        service["upkeep"] = json!({"rebalances": true});
        service["allows_several_writers"] = true.into();
        service["shares_storage"] = true.into();
    }
    let mut fleet = Fleet::new(2);
    fleet.change(&on_file_server(&services));
    fleet.change(&on_file_server(&services));
    assert_eq!(hosts(&fleet), ["h1", "h2"]);
    assert!(fleet.steps.concat().iter().all(|order| !order.starts_with("Re")), "{:?}", fleet.steps);

    // Rebalancing returns the only replica of a service to the home host, if it had to leave that.
    let assignment = fleet.state.assignments.get_mut("p").unwrap().get_mut("h2").unwrap();
    assignment.instances.get_mut("p-db2-1").unwrap().history.has_left_home = true;
    fleet.state.occasion.projects.insert("p".to_owned());
    fleet.state.occasion.hosts = ["h1", "h2"].map(|host| (host.into(), Strain::default())).into();
    fleet.settle();
    assert_eq!(hosts(&fleet), ["h1", "h2"]);
}

#[test]
fn a_new_home_host_gets_no_second_member() {
    let mut fleet = Fleet::new(3);
    fleet.up(&named(2, &json!({})));
    let taken = fleet.hosts("db2");
    let free = if taken == "h2" { "h3" } else { "h2" };

    for (home, moves) in [(taken.as_str(), 0), (free, 1)] {
        let blob = |id: &str| fleet.blobs.get(id).cloned();
        let given = Given { first: Project::default(), now: 0, blob: &blob };
        let changed = apply(&fleet.state, "p", &Change::Home(home.to_owned()), &given).unwrap();
        let found = transfers::relocation(&fleet.state, ("p", &changed.project), &given).unwrap();
        assert_eq!((found.moves.len(), found.unmoved.len()), (moves, 1 - moves));
    }
}

#[test]
fn the_traits_that_a_release_lacked_make_no_version_and_no_order() {
    let mut services = named(3, &json!({}));
    let mut fleet = grown(&services);
    let before = fleet.state.assignments["p"]["h1"].instances.clone();

    for (name, service) in services.as_object_mut().unwrap() {
        service["peer_traits"] = json!({"command": 1, "data": {"/data": name}});
    }
    fleet.up(&services);
    assert_eq!(fleet.state.projects["p"].history.len(), 1);
    for (name, old) in before {
        assert_eq!(
            fleet.state.assignments["p"]["h1"].instances[&name].incarnation,
            old.incarnation
        );
    }
}

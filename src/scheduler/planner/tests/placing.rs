//! Order, placement, data and lost hosts.

use std::collections::BTreeMap;

use fleet_types::api::{Action, Change};
use fleet_types::reasons::{Blocker, DependencyFailure, Reason};
use fleet_types::{Health, Host, Phase, Wanted};
use serde_json::json;

use crate::check::check;
use crate::plan::{dry_run, plan};
use crate::testing::{Fleet, on, shop};

#[test]
fn services_start_after_their_dependencies_and_stop_before_them() {
    let mut fleet = Fleet::new(3);
    fleet.up(&shop());
    assert_eq!(fleet.ordered(Wanted::Run), ["db-1", "migrate-1", "web-1 web-2 web-3"]);
    assert_eq!(fleet.hosts("web"), "h1 h2 h3");
    fleet.up(&shop());
    assert_eq!(
        fleet.steps.concat().len(),
        1,
        "as in Docker Compose, only what has ended starts again"
    );
    assert_eq!(fleet.ordered(Wanted::Run), ["migrate-1"]);
    fleet.change(&Change::Stop([].into()));
    assert_eq!(fleet.ordered(Wanted::Stop), ["web-1 web-2 web-3", "db-1"]);
    fleet.change(&Change::Start(["web".to_owned()].into()));
    assert_eq!(fleet.ordered(Wanted::Run), ["db-1", "migrate-1", "web-1 web-2 web-3"]);
    fleet.change(&Change::Down { volumes: false, only: None });
    assert_eq!(fleet.ordered(Wanted::Remove), ["web-1 web-2 web-3", "db-1 migrate-1"]);
    assert!(fleet.state.projects.is_empty() && fleet.state.volumes.contains_key("data"));
    fleet.change(&Change::Down { volumes: true, only: None });
    assert!(fleet.state.projects.is_empty() && fleet.state.volumes.is_empty());
}

#[test]
fn a_failed_dependency_blocks_unless_it_is_optional() {
    let mut fleet = Fleet::new(1);
    let needs = |is_optional| json!({"depends_on": {"db": {"condition": "healthy", "is_optional": is_optional}}});
    fleet.submit(&Fleet::deployment(
        &json!({"db": {}, "strict": needs(false), "lenient": needs(true)}),
    ));
    fleet.step();
    fleet.report("p-db-1").health = Some(Health::Unhealthy);
    fleet.settle();
    assert_eq!(fleet.ordered(Wanted::Run), ["db-1", "lenient-1"]);
    assert_eq!(
        fleet.progress().blocked,
        BTreeMap::from([(
            "strict".into(),
            Reason::of(Blocker::Dependency(DependencyFailure::Unhealthy {
                container: "p-db-1".into()
            }))
        )])
    );
    assert!(!fleet.progress().is_busy);
}

#[test]
fn dependents_restart_or_are_replaced_only_if_they_ask_for_it() {
    let mut fleet = Fleet::new(3);
    let project = |version| {
        json!({
            "vpn": {"version": version},
            "plain": {"depends_on": {"vpn": {}}},
            "restarts": {"depends_on": {"vpn": {"restarts": true}}},
            "shares": {"depends_on": {"vpn": {"is_attached": true}}, "placement": {"with": {"vpn": "network"}}},
        })
    };
    fleet.up(&project(1));
    assert_eq!(fleet.hosts("vpn"), fleet.hosts("shares"));
    let ids = |fleet: &mut Fleet| {
        ["p-restarts-1", "p-shares-1"].map(|name| fleet.report(name).id.clone())
    };
    let before = ids(&mut fleet);
    fleet.up(&project(2));
    assert_eq!(fleet.ordered(Wanted::Run), ["vpn-1", "restarts-1 shares-1"]);
    let after = ids(&mut fleet);
    assert_eq!([before[0] == after[0], before[1] == after[1]], [true, false]);
    let host = fleet.hosts("vpn");
    fleet.cut(&[&host], 5);
    assert!(fleet.hosts("vpn") != host && fleet.hosts("vpn") == fleet.hosts("shares"));
}

#[test]
fn only_containers_without_data_leave_a_lost_host_and_a_migration_stays_done() {
    for seed in 0..10 {
        let mut fleet = Fleet { seed: seed * 1000, ..Fleet::new(3) };
        let mut project = shop();
        project["backup"] = json!({"replicas": 2, "placement": {"volumes": ["data", "dumps"]}});
        project["upload"] = json!({"placement": {"volumes": ["dumps"]}});
        project["cache"] = json!({"placement": {"stays": "its image keeps data"}});
        fleet.up(&project);
        let [db, cache] = ["db", "cache"].map(|service| fleet.hosts(service));
        assert_eq!(
            [fleet.hosts("backup"), fleet.hosts("upload")],
            [format!("{db} {db}"), db.clone()]
        );
        let lost = fleet.hosts(["db", "cache", "migrate"][usize::try_from(seed % 3).unwrap()]);
        fleet.cut(&[&lost], 1);
        assert_eq!(fleet.steps.len(), 0, "a host may come back at once");
        fleet.cut(&[&lost], 5);
        assert!(
            matches!(&fleet.ordered(Wanted::Run)[..], [only] if only.starts_with("web-") && only.len() == 5)
        );
        assert!(!fleet.hosts("web").contains(&lost));
        assert_eq!([fleet.hosts("db"), fleet.hosts("cache")], [db, cache]);
    }
}

#[test]
fn a_volume_keeps_its_host_through_down_and_is_never_created_anew_by_mistake() {
    let mut fleet = Fleet::new(3);
    let db = json!({"db": {"placement": {"volumes": ["data"]}}});
    fleet.state.hosts.get_mut("h3").unwrap().volumes.insert("data".to_owned(), None);
    fleet.up(&db);
    fleet.drain("h3");
    assert_eq!(fleet.progress().stuck["p-db-1"], "h3 is drained, but volume data is on h3");
    fleet.up(
        &json!({"db": {"version": 2, "placement": {"volumes": ["data"], "home": "it mounts ./a"}}}),
    );
    assert!(fleet.steps.is_empty() && fleet.progress().held_back.contains("p-db-1"));
    fleet.change(&Change::Down { volumes: false, only: None });
    fleet.cut(&["h3"], 5);
    fleet.up(&db);
    assert_eq!(fleet.progress().unplaced["p-db-1"], "volume data is on h3, but h3 is down");
    // Another machine takes the name.
    fleet.state.hosts.insert("h3".to_owned(), Host { id: "new".to_owned(), ..Host::default() });
    fleet.state.live.insert("h3".to_owned());
    fleet.settle();
    assert!(fleet.progress().unplaced["p-db-1"].contains("which has left the fleet"));
    fleet.state.hosts.get_mut("h2").unwrap().volumes.insert("data".to_owned(), Some("p".into()));
    fleet.settle();
    assert_eq!(fleet.hosts("db"), "h2");
}

#[test]
fn a_renamed_service_gets_its_volume_when_the_old_container_is_gone() {
    let mut fleet = Fleet::new(2);
    fleet.up(&json!({"old": {"placement": {"volumes": ["data"]}}}));
    let new = Fleet::deployment(&json!({"new": {"placement": {"volumes": ["data"]}}}));
    let Change::Up(mut deployment) = new else { unreachable!() };
    deployment.orphans.insert("old".to_owned());
    fleet.change(&Change::Up(deployment));
    let host = fleet.hosts("new");
    assert_eq!(
        fleet.steps,
        [
            vec![format!("Prepare p-new-1@{host}"), format!("Remove p-old-1@{host}")],
            vec![format!("Run p-new-1@{host}")]
        ]
    );
}

#[test]
fn down_deletes_only_the_volumes_that_the_files_own() {
    let mut fleet = Fleet::new(1);
    fleet.up(&json!({"db": {"placement": {"volumes": ["given-up", "old"]}}}));
    let Change::Up(mut deployment) =
        Fleet::deployment(&json!({"db": {"placement": {"volumes": ["given-up", "new"]}}}))
    else {
        unreachable!()
    };
    deployment.volumes.get_mut("given-up").unwrap().is_external = true;
    fleet.change(&Change::Up(deployment));
    fleet.change(&Change::Down { volumes: false, only: None });
    fleet.change(&Change::Down { volumes: true, only: Some(["new".to_owned()].into()) });
    assert_eq!(fleet.state.volumes.keys().collect::<Vec<_>>(), ["given-up", "old"]);
    fleet.change(&Change::Down { volumes: true, only: None });
    assert_eq!(fleet.state.volumes.keys().collect::<Vec<_>>(), ["given-up"]);
}

#[test]
fn a_container_with_a_new_name_is_replaced_where_its_data_is() {
    let mut fleet = Fleet::new(3);
    fleet.up(&json!({"db": {"placement": {"stays": "it has an anonymous volume"}}}));
    let host = fleet.hosts("db");
    fleet.up(&json!({"db": {"container_name": "mine", "placement": {"stays": "it has an anonymous volume"}}}));
    assert_eq!(fleet.steps, [[format!("Run mine@{host}")]]);
    assert_eq!(
        fleet.state.assignments["p"][&host].instances["mine"].options.former_name.as_deref(),
        Some("p-db-1")
    );
}

#[test]
fn only_up_without_its_dependencies_skips_their_conditions() {
    let mut fleet = Fleet::new(1);
    let web = json!({"depends_on": {"db": {"condition": "healthy"}}});
    fleet.up(&json!({"db": {}, "web": web}));
    fleet.report("p-db-1").health = Some(Health::Starting);
    fleet.change(&Change::Scale([("web".to_owned(), 2)].into()));
    assert_eq!(fleet.steps.concat(), ["Prepare p-web-2@h1"]);
    fleet.up(&json!({"db": {}, "web": web, "late": web}));
    assert_eq!(fleet.steps.concat(), ["Prepare p-late-1@h1", "Remove p-web-2@h1"]);
    fleet.up(&json!({"late": web}));
    assert_eq!(fleet.ordered(Wanted::Run), ["late-1"]);
}

#[test]
fn a_container_that_somebody_has_started_again_can_be_stopped() {
    let mut fleet = Fleet::new(1);
    fleet.up(&json!({"web": {}}));
    for phase in [Phase::Exited, Phase::Running] {
        fleet.report("p-web-1").phase = phase;
        fleet.settle();
    }
    fleet.change(&Change::Stop([].into()));
    assert_eq!(fleet.ordered(Wanted::Stop), ["web-1"]);
}

#[test]
fn a_container_follows_the_one_whose_namespace_it_shares() {
    let mut fleet = Fleet::new(1);
    fleet.up(&json!({"vpn": {}, "app": {"depends_on": {"vpn": {"is_attached": true, "restarts": true}}}}));
    let id = fleet.report("p-app-1").id.clone();
    fleet.report("p-vpn-1").started_at = "later".to_owned();
    fleet.cut(&[], 0);
    assert_eq!(
        (fleet.ordered(Wanted::Run), fleet.report("p-app-1").id == id),
        (vec!["app-1".to_owned()], true)
    );
    fleet.report("p-vpn-1").id = "another".to_owned();
    fleet.cut(&[], 0);
    assert_ne!(fleet.report("p-app-1").id, id);
}

/// What a host reports after `docker rm -f`: an exit, and then no container.
fn remove_by_hand(fleet: &mut Fleet, name: &str) {
    fleet.report(name).phase = Phase::Exited;
    fleet.report(name).exit_code = 137;
    fleet.settle();
    let order = fleet.report(name).order;
    *fleet.report(name) = fleet_types::Report { order, ..Default::default() };
    fleet.cut(&[], 0);
}

#[test]
fn a_removal_by_hand_starts_neither_side_of_a_shared_namespace_until_the_next_up() {
    let on_vpn = json!({"vpn": {"is_attached": true, "restarts": true}});
    let project = json!({"vpn": {}, "app": {"depends_on": on_vpn}});
    let mut fleet = Fleet::new(1);
    fleet.up(&project);
    // The simulated host would give the next container the same id.
    fleet.report("p-vpn-1").id = "first".to_owned();
    fleet.cut(&[], 0);

    // The application could not start again without the namespace.
    let id = fleet.report("p-app-1").id.clone();
    remove_by_hand(&mut fleet, "p-vpn-1");
    assert_eq!(fleet.ordered(Wanted::Run), [""; 0]);
    fleet.up(&project);
    assert_eq!(fleet.ordered(Wanted::Run), ["vpn-1", "app-1"]);
    assert_ne!(fleet.report("p-app-1").id, id, "it would stay in the old namespace");

    remove_by_hand(&mut fleet, "p-app-1");
    fleet.report("p-vpn-1").id = "another".to_owned();
    fleet.cut(&[], 0);
    assert_eq!(fleet.ordered(Wanted::Run), [""; 0]);
    fleet.up(&project);
    assert_eq!(fleet.ordered(Wanted::Run), ["app-1"]);
}

#[test]
fn up_brings_a_fixed_port_home_and_reports_a_constraint_that_it_cannot_meet() {
    let mut fleet = Fleet::new(2);
    let web = json!({"web": {"placement": {"ports": [{"address": null, "number": 80, "protocol": "tcp"}]}}});
    fleet.up(&web);
    fleet.cut(&["h1"], 5);
    fleet.state.live.insert("h1".to_owned());
    fleet.settle();
    assert_eq!(fleet.hosts("web"), "h2");
    fleet.up(&web);
    assert_eq!(fleet.hosts("web"), "h1");
    fleet.up(&json!({"web": {"placement": {"constraints": on("h9")}}}));
    assert!(fleet.progress().held_back.contains("p-web-1"));
}

#[test]
fn a_fixed_port_stays_where_it_is_while_its_replacement_could_not_start() {
    let mut fleet = Fleet::new(2);
    let ports = json!([{"address": null, "number": 80, "protocol": "tcp"}]);
    let project = json!({
        "db": {"placement": {"constraints": on("h2")}},
        "web": {"placement": {"ports": ports}, "depends_on": {"db": {"condition": "healthy"}}},
    });
    fleet.up(&project);
    fleet.cut(&["h1"], 5);
    fleet.state.live.insert("h1".to_owned());
    fleet.report("p-db-1").health = Some(Health::Unhealthy);
    fleet.up(&project);
    assert_eq!((fleet.hosts("web"), fleet.steps.len()), ("h2".to_owned(), 0));
}

#[test]
fn the_containers_of_a_stopped_agent_wait_for_a_minute() {
    let mut fleet = Fleet::new(2);
    fleet.up(&json!({"web": {"replicas": 2}}));
    fleet.state.hosts.get_mut("h2").unwrap().is_away = true;
    fleet.cut(&["h2"], 59);
    assert_eq!(fleet.hosts("web"), "h1 h2");
    fleet.cut(&["h2"], 60);
    assert_eq!(fleet.hosts("web"), "h1 h1");
}

#[test]
fn the_last_report_of_a_lost_host_still_ends_a_migration() {
    let mut fleet = Fleet::new(2);
    fleet.submit(&Fleet::deployment(
        &json!({"job": {}, "app": {"depends_on": {"job": {"condition": "completed"}}}}),
    ));
    fleet.step();
    let host = fleet.hosts("job");
    fleet.cut(&[&host], 5);
    assert_eq!(fleet.ordered(Wanted::Run), ["app-1"]);
}

#[test]
fn a_drain_lets_a_migration_finish() {
    let mut fleet = Fleet::new(2);
    fleet.submit(&Fleet::deployment(
        &json!({"job": {}, "app": {"depends_on": {"job": {"condition": "completed"}}}}),
    ));
    fleet.step();
    fleet.report("p-job-1").phase = Phase::Running;
    let host = fleet.hosts("job");
    fleet.drain(&host);
    assert_eq!((fleet.hosts("job"), fleet.progress().stuck.len()), (host, 1));
}

#[test]
fn a_singleton_moves_only_when_its_host_has_surely_stopped_it() {
    let mut fleet = Fleet::new(3);
    fleet.up(&json!({"one": {"is_singleton": true, "stop_seconds": 10}}));
    let host = fleet.hosts("one");
    fleet.cut(&[&host], 29);
    assert_eq!(fleet.hosts("one"), host);
    fleet.state.hosts.get_mut(&host).unwrap().is_away = true;
    fleet.cut(&[&host], 1000);
    assert!(fleet.progress().stuck["p-one-1"].contains("may still run"));
    fleet.state.hosts.get_mut(&host).unwrap().is_away = false;
    fleet.cut(&[&host], 30);
    assert_ne!(fleet.hosts("one"), host);
}

#[test]
fn nothing_moves_if_many_hosts_vanish_until_they_are_drained() {
    let mut fleet = Fleet::new(6);
    fleet.up(&json!({"web": {"replicas": 6}}));
    fleet.cut(&["h1", "h2", "h3"], 100);
    assert_eq!(fleet.state.vanished_together(), ["h1", "h2", "h3"]);
    assert_eq!(fleet.hosts("web"), "h1 h2 h3 h4 h5 h6");
    fleet.drain("h1");
    assert_eq!(fleet.hosts("web"), "h4 h4 h5 h5 h6 h6");
}

#[test]
fn a_drain_moves_one_copy_at_a_time_and_keeps_those_that_fit_nowhere_else() {
    let mut fleet = Fleet::new(2);
    fleet.up(&json!({"web": {"replicas": 4}, "each": {"is_global": true}, "fixed": {"placement": {"constraints": on("H2")}}}));
    assert_eq!(fleet.hosts("each"), "h1 h2");
    fleet.drain("h2");
    assert_eq!(
        ["web", "each", "fixed"].map(|service| fleet.hosts(service)),
        ["h1 h1 h1 h1", "h1", "h2"]
    );
    assert_eq!(fleet.ordered(Wanted::Run).len(), 2);
    assert!(fleet.progress().stuck["p-fixed-1"].contains("h1 doesn't meet node.hostname == H2"));
}

#[test]
fn placement_follows_each_rule() {
    let port = json!([{"address": null, "number": 80, "protocol": "tcp"}]);
    let zone = json!({"label": "zone"});
    let not_east = json!([{"attribute": zone, "is_equal": false, "value": "east"}]);
    for (service, hosts, why) in [
        (json!({"placement": {"ports": port}}), "h1", ""),
        (
            json!({"replicas": 5, "placement": {"ports": port}}),
            "h1 h2 h3 h4",
            "has port 80/tcp in use by s",
        ),
        (json!({"replicas": 2, "placement": {"home": "it mounts ./a"}}), "h1 h1", ""),
        (json!({"replicas": 2, "placement": {"constraints": not_east}}), "h4 h4", ""),
        (json!({"replicas": 6, "placement": {"spread_over": [zone]}}), "h1 h2 h3 h4 h4 h4", ""),
        (
            json!({"replicas": 5, "placement": {"copies_a_host": 1}}),
            "h1 h2 h3 h4",
            "may have no more",
        ),
        (
            json!({"replicas": 4, "placement": {"reserved": {"millicpus": 2500}}}),
            "h1 h2 h4",
            "too few CPUs",
        ),
        (json!({"replicas": 3, "placement": {"packs": true}}), "h2 h2 h2", ""),
        (json!({"replicas": 3}), "h1 h3 h4", ""),
        (
            json!({"image": {"platforms": [{"os": "linux", "architecture": "arm64"}]}}),
            "",
            "the image is not made for",
        ),
    ] {
        let mut fleet = Fleet::new(4);
        for (host, zone) in [("h1", "east"), ("h2", "east"), ("h3", "east"), ("h4", "west")] {
            fleet.label(host, zone);
        }
        fleet.state.hosts.get_mut("h2").unwrap().used.memory = 7 << 30;
        fleet.state.settings.get_mut("h3").unwrap().capacity.millicpus = 2000;
        fleet.up(&json!({"s": service}));
        assert_eq!(fleet.hosts("s"), hosts, "{service}");
        let found = fleet.progress().unplaced.values().next().map_or_default(ToString::to_string);
        assert!(found.contains(why) && found.is_empty() == why.is_empty(), "{service}: {found}");
    }
}

#[test]
fn a_dry_run_names_all_steps_and_the_same_seed_gives_the_same_plan() {
    let mut fleet = Fleet::new(3);
    fleet.up(&shop());
    let mut changed = shop();
    changed["web"]["version"] = json!(2);
    changed["extra"] = json!({"placement": {"constraints": on("h9")}});
    fleet.submit(&Fleet::deployment(&changed));
    assert_eq!(plan(&fleet.state, ["p"], 7), plan(&fleet.state, ["p"], 7));
    let decisions = dry_run(&mut fleet.state, "p", 7);
    let shown: Vec<_> =
        decisions.iter().map(|decision| (decision.action, decision.name.as_str())).collect();
    let replaced = ["p-web-1", "p-web-2", "p-web-3"].map(|name| (Action::Replace, name));
    assert_eq!(
        shown,
        [&[(Action::Start, "p-migrate-1")][..], &replaced, &[(Action::Unplaced, "p-extra-1")]]
            .concat()
    );
}

#[test]
fn a_dry_run_follows_a_chain_that_is_longer_than_its_steps() {
    const LENGTH: usize = 600;
    let chain = |version: u32| {
        let link = |number: usize| {
            let service =
                json!({"version": version, "depends_on": {format!("s{}", number - 1): {}}});
            (format!("s{number}"), service)
        };
        Fleet::deployment(&(1..=LENGTH).map(link).collect::<serde_json::Map<_, _>>().into())
    };
    let mut fleet = Fleet::new(2);
    fleet.submit(&chain(1));
    dry_run(&mut fleet.state, "p", 1);
    fleet.submit(&chain(2));
    let decisions = dry_run(&mut fleet.state, "p", 1000);
    let shown: Vec<_> = decisions.into_iter().map(|done| (done.action, done.name)).collect();
    let expected = (1..=LENGTH).map(|number| (Action::Replace, format!("p-s{number}-1")));
    assert_eq!(shown, expected.collect::<Vec<_>>());
}

#[test]
fn the_checker_refuses_what_must_never_happen() {
    let mut fleet = Fleet::new(2);
    fleet.up(&json!({"db": {"placement": {"volumes": ["data"], "constraints": on("h1")}}}));
    let (good, stored) =
        (plan(&fleet.state, ["p"], 1).remove(0), fleet.state.assignments["p"]["h1"].clone());
    let rules = |changes: &[(&str, &fleet_types::Assignment)]| {
        let assignments = changes
            .iter()
            .map(|(host, assignment)| ((*host).to_owned(), (*assignment).clone()))
            .collect();
        let violations = check(&fleet.state, &crate::plan::Plan { assignments, ..good.clone() });
        violations.iter().map(|violation| violation.rule).collect::<Vec<_>>()
    };
    assert_eq!(rules(&[("h1", &stored)]), [""; 0]);
    assert_eq!(
        rules(&[("h2", &stored)]),
        ["its volume is on another host", "it would be on two hosts"]
    );
    assert_eq!(
        rules(&[("h1", &fleet_types::Assignment::default())]),
        ["it would be forgotten while its host is not lost"]
    );
    let deleting = fleet_types::Assignment { delete_volumes: ["data".to_owned()].into(), ..stored };
    assert_eq!(rules(&[("h1", &deleting)]), ["a volume would be deleted without down -v"]);
}

#[test]
fn a_database_starts_on_a_drained_host_although_its_client_waits_to_leave() {
    let services = |version| {
        json!({
            "db": {"version": version, "placement": {"volumes": ["data"]}},
            "web": {"version": version, "replicas": 3, "depends_on": {"db": {"condition": "healthy"}}},
        })
    };
    let mut fleet = Fleet::new(3);
    fleet.up(&services(1));
    let host = fleet.hosts("db");
    fleet.submit(&Fleet::deployment(&services(2)));
    fleet.state.settings.entry(host.clone()).or_default().is_drained = true;
    fleet.step();
    fleet.up(&services(3));
    assert!(!fleet.progress().is_busy, "{:?}", fleet.progress());
    assert!(!fleet.hosts("web").contains(&host));
}

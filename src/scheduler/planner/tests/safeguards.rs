//! The planner repeats, overlaps and gives up only what is safe, and `status` names what waits for that reason.

use fleet_types::api::Change;
use fleet_types::reasons::{Hold, LostData, Reason};
use fleet_types::volumes::VolumeChange;
use fleet_types::{
    Exit, FailedHook, Feature, Goal, Instance, Phase, Report, Restart, RolloutStatus, Summary,
    Wanted,
};
use serde_json::{Value, json};

use crate::testing::{Fleet, MIDNIGHT, database, on, places, shop};

const APP: &str = "p-app-1";

/// Three hosts of this release. `app` has these fields, and runs on h1.
fn fleet(app: &Value) -> Fleet {
    let mut fleet = Fleet::new(3);
    for host in fleet.state.hosts.values_mut() {
        host.agent_version = Feature::SafeDefaults.version();
    }
    fleet.up(&json!({"app": app}));
    fleet
}

fn with_volume() -> Value {
    json!({"restart": "always", "placement": {"volumes": ["data"]}})
}

fn instance<'a>(fleet: &'a Fleet, name: &str) -> &'a Instance {
    fleet.state.assignments["p"].values().find_map(|own| own.instances.get(name)).unwrap()
}

fn problems(fleet: &Fleet) -> String {
    let (_, problems) = Summary::count(&fleet.state);
    problems.iter().map(ToString::to_string).collect()
}

#[test]
fn an_instance_names_its_volume_and_the_newest_stamp_also_after_down() {
    let mut fleet = fleet(&with_volume());
    for (reported, expected) in [(7, 7), (9, 9), (8, 9)] {
        fleet.report(APP).stamps.insert("data".to_owned(), reported);
        fleet.settle();
        assert_eq!(instance(&fleet, APP).stamps["data"], expected);
    }

    fleet.change(&Change::Down { volumes: false, only: None });
    fleet.submit(&Fleet::deployment(&json!({"app": with_volume()})));
    fleet.step();
    let first_order = instance(&fleet, APP);
    assert!(first_order.needed_volumes.contains("data") && first_order.stamps["data"] == 9);

    fleet.change(&Change::Down { volumes: true, only: None });
    fleet.submit(&Fleet::deployment(&json!({"app": with_volume()})));
    fleet.step();
    assert!(instance(&fleet, APP).needed_volumes.is_empty());
}

#[test]
fn forget_gives_up_only_data_that_is_lost() {
    let mut fleet = fleet(&with_volume());
    fleet.report(APP).stamps.insert("data".to_owned(), 7);
    fleet.settle();
    let forget = VolumeChange::Forget("data".to_owned());
    assert!(fleet.command(&forget).unwrap_err().contains("h1 is up"));

    let older = LostData { volume: "data".to_owned(), path: None, is_older: true };
    let report = fleet.report(APP);
    *report = Report {
        order: 0,
        phase: Phase::Exited,
        hold: Some(Reason::of(Hold::LostData(older))),
        stamps: [].into(),
        ..report.clone()
    };
    assert!(problems(&fleet).contains("volume forget data"), "{}", problems(&fleet));
    assert_eq!(instance(&fleet, APP).stamps["data"], 7);

    fleet.command(&forget).unwrap();
    fleet.settle();
    assert!(instance(&fleet, APP).stamps.is_empty());
}

#[test]
fn a_migration_that_has_begun_waits_for_its_host_until_the_next_up() {
    let mut fleet = Fleet::new(3);
    let mut services = shop();
    services["db"] = json!({"restart": "always"});
    fleet.submit(&Fleet::deployment(&services));
    while !fleet.ordered(Wanted::Run).iter().any(|names| names.contains("migrate")) {
        assert!(fleet.step());
    }
    fleet.report("p-migrate-1").phase = Phase::Running;

    fleet.cut(&["h1"], 3600);
    assert_eq!(fleet.hosts("migrate"), "h1");
    assert_ne!(fleet.hosts("db"), "h1");
    assert!(problems(&fleet).contains("must not run twice"), "{}", problems(&fleet));

    fleet.up(&services);
    assert!(fleet.ordered(Wanted::Run).contains(&"migrate-1".to_owned()), "{:?}", fleet.steps);
}

#[test]
fn an_only_replica_without_a_port_is_not_replaced_while_it_may_run() {
    // The hosts after 8 seconds of silence, and after an hour.
    for (app, has_no_port, stays) in [
        (json!({"restart": "always"}), false, [false, false]),
        (json!({"restart": "always"}), true, [true, false]),
        (json!({"restart": "always", "allows_several_writers": true}), true, [false, false]),
        (json!({}), false, [false, false]),
        (json!({}), true, [true, true]),
        (json!({"restart": Restart::OnFailure}), true, [true, true]),
    ] {
        let mut fleet = fleet(&app);
        fleet.report(APP).has_no_port = has_no_port;
        fleet.settle();
        assert_eq!(instance(&fleet, APP).is_fenced, stays == [true, false], "{app} {has_no_port}");
        for (seconds, stays) in [8, 3600].into_iter().zip(stays) {
            fleet.cut(&["h1"], seconds);
            assert_eq!(fleet.hosts("app") == "h1", stays, "{app} {has_no_port} after {seconds} s");
        }
    }
}

#[test]
fn only_an_only_replica_without_a_port_stops_before_its_update() {
    for (replicas, has_no_port, starts_first) in
        [(1, true, false), (1, false, true), (2, true, true)]
    {
        let app =
            |version: u32| json!({"replicas": replicas, "restart": "always", "version": version});
        let mut fleet = fleet(&app(1));
        for number in 1..=replicas {
            fleet.report(&format!("p-app-{number}")).has_no_port = has_no_port;
        }
        fleet.submit(&Fleet::deployment(&json!({"app": app(2)})));
        fleet.step();

        let mut all = fleet.state.assignments["p"].values().flat_map(|own| own.instances.values());
        assert_eq!(
            all.any(|own| own.rollout.predecessor.is_some()),
            starts_first,
            "{replicas} {has_no_port}"
        );
    }
}

#[test]
fn a_failed_update_pauses_only_if_a_new_image_has_had_the_data() {
    for (volumes, image, is_rolled_back) in [
        (json!(["data"]), "app:2", false),
        (json!(["data"]), "app:1", true),
        (json!([]), "app:2", true),
    ] {
        let app = |version: u32, image: &str| json!({"version": version, "image": {"id": image}, "placement": {"volumes": volumes}});
        let mut fleet = fleet(&app(1, "app:1"));
        let first = instance(&fleet, APP).spec.template.clone();
        fleet.submit(&Fleet::deployment(&json!({"app": app(2, image)})));
        fleet.step();
        fleet.report_check(APP, &RolloutStatus::Failed("is unhealthy".into()));
        fleet.settle();

        assert_eq!(
            instance(&fleet, APP).spec.template == first,
            is_rolled_back,
            "{volumes} {image}"
        );
        assert_eq!(problems(&fleet).contains("may have changed the data"), !is_rolled_back);
    }
}

#[test]
fn a_replica_that_a_person_has_stopped_does_not_start_on_another_host() {
    for is_stopped in [true, false] {
        let mut fleet = fleet(&json!({"restart": "always", "replicas": 2}));
        let report = fleet.report(APP);
        report.last_exit = Some(Exit { at: MIDNIGHT, ..Exit::default() });
        (report.phase, report.is_stopped) = (Phase::Exited, is_stopped);
        fleet.wait(7200);

        fleet.cut(&["h1"], 3600);
        assert_eq!(fleet.ordered(Wanted::Run).is_empty(), is_stopped, "{:?}", fleet.steps);
    }
}

#[test]
fn a_drain_right_after_a_stop_by_hand_starts_nothing() {
    let mut fleet = fleet(&json!({"restart": "always"}));
    let now = fleet.state.now;
    let report = fleet.report(APP);
    report.last_exit = Some(Exit { at: now, ..Exit::default() });
    (report.phase, report.is_stopped) = (Phase::Exited, true);
    fleet.steps.clear();

    fleet.state.settings.entry("h1".to_owned()).or_default().is_drained = true;
    fleet.settle();
    fleet.state.now += 60;
    fleet.settle();
    assert!(fleet.ordered(Wanted::Run).is_empty(), "{:?}", fleet.steps);
}

#[test]
fn a_failed_pre_stop_takes_the_stop_back_for_the_service_and_its_dependencies() {
    let mut fleet = fleet(&json!({}));
    fleet.up(&json!({"app": {"depends_on": {"db": {}}}, "db": {}}));
    fleet.submit(&Change::Stop([].into()));
    fleet.step();
    let order = instance(&fleet, APP);
    assert!(order.wanted == Wanted::Stop && order.options.needs_pre_stop);

    let hook = FailedHook { order: order.order, error: "exited with 1".to_owned() };
    let report = fleet.report(APP);
    (report.phase, report.failed_hook) = (Phase::Running, Some(hook));
    fleet.settle();
    for name in ["app", "db"] {
        assert_eq!(fleet.state.projects["p"].services[name].goal, Goal::Running);
        assert_eq!(fleet.report(&format!("p-{name}-1")).phase, Phase::Running);
    }
}

#[test]
fn a_service_is_a_problem_after_two_minutes_without_a_running_container() {
    let mut fleet = fleet(&json!({"restart": "always"}));
    fleet.report(APP).phase = Phase::Created;
    fleet.settle();
    fleet.wait(119);
    assert_eq!(problems(&fleet), "");
    fleet.wait(1);
    assert!(
        problems(&fleet).contains("app of p has been down for 2 minutes"),
        "{}",
        problems(&fleet)
    );

    fleet.report(APP).phase = Phase::Running;
    fleet.settle();
    assert_eq!(problems(&fleet), "");
}

#[test]
fn a_crash_loop_is_a_problem_between_its_crashes_too() {
    for (restarts, pause, is_problem) in [(3, 5, true), (2, 5, false), (3, 600, false)] {
        let mut fleet = fleet(&json!({"restart": "always"}));
        let report = fleet.report(APP);
        report.last_exit = Some(Exit { at: MIDNIGHT - pause, code: 1, ..Exit::default() });
        (report.restarts, report.started_at) = (restarts, "2026-01-01T00:00:00Z".to_owned());
        assert_eq!(problems(&fleet).contains("keeps restarting"), is_problem, "{restarts} {pause}");
    }
}

#[test]
fn a_refill_needs_no_data_although_the_last_report_says_that_the_replica_runs() {
    for is_host_up in [true, false] {
        let mut fleet = Fleet::new(4);
        fleet.up(&database(3));
        assert!(instance(&fleet, "p-db-2").needed_volumes.contains("data-2"));
        if !is_host_up {
            fleet.cut(&[&places(&fleet)[&2]], 3600);
        }

        fleet.command(&VolumeChange::Replace("data-2".to_owned())).unwrap();
        fleet.step();
        let record = fleet.state.volumes.get("data-2");
        assert!(record.is_none_or(|record| record.data.is_empty), "{is_host_up}: {record:?}");
    }
}

#[test]
fn a_volume_that_is_only_kept_for_a_rollback_is_not_needed() {
    let mut fleet = fleet(&json!({"restart": "always"}));
    let report = fleet.report(APP);
    report.has_no_port = true;
    report.unwatched_volumes.insert("/old".to_owned(), "v".to_owned());
    fleet.settle();
    let worker = instance(&fleet, APP);
    assert!(worker.needed_anonymous.is_empty() && worker.is_fenced);
}

/// `app` has content in an anonymous volume on h1, and these constraints.
fn with_anonymous_data(constraints: &Value) -> (Fleet, Value) {
    let placement =
        json!({"stays": "a volume", "stays_for": "anonymous", "constraints": constraints});
    let app = json!({"restart": "always", "placement": placement});
    let mut fleet = fleet(&app);
    fleet.report_volume(APP, false);
    fleet.settle();
    (fleet, app)
}

#[test]
fn anonymous_data_of_a_removed_host_is_given_up_only_in_a_drill() {
    for is_drill in [false, true] {
        let (mut fleet, _) = with_anonymous_data(&json!([]));
        fleet.state.backups.settings.is_drill = is_drill;
        fleet.state.hosts.remove("h1");
        fleet.cut(&["h1"], 3600);
        assert_eq!(fleet.hosts("app") == "h1", !is_drill);
    }
}

#[test]
fn a_replica_that_is_recreated_on_a_new_machine_with_the_old_name_needs_no_data() {
    let (mut fleet, app) = with_anonymous_data(&on("h1"));
    let before = instance(&fleet, APP).incarnation.clone();
    fleet.state.hosts.get_mut("h1").unwrap().id = "second h1".to_owned();
    fleet.state.statuses.clear();

    let mut change = Fleet::deployment(&json!({"app": app}));
    let Change::Up(deployment) = &mut change else { unreachable!() };
    deployment.recreate.insert("app".to_owned());
    fleet.change(&change);
    let recreated = instance(&fleet, APP);
    assert!(
        recreated.incarnation != before && recreated.needed_anonymous.is_empty(),
        "{recreated:?}"
    );
}

#[test]
fn an_only_replica_may_be_a_job_until_its_file_or_a_port_says_otherwise() {
    for (app, expected) in [
        (json!({}), true),
        (json!({"replicas": 2}), false),
        (json!({"restart": "always"}), false),
        (json!({"allows_several_writers": true}), false),
    ] {
        let mut fleet = Fleet::new(3);
        fleet.submit(&Fleet::deployment(&json!({"app": app})));
        fleet.step();
        assert_eq!(instance(&fleet, APP).may_be_job, expected, "{app}");
    }

    // A server closes its port before a shutdown ends it.
    let mut fleet = fleet(&json!({}));
    fleet.report(APP).has_no_port = true;
    fleet.settle();
    assert!(!instance(&fleet, APP).may_be_job);
}

#[test]
fn a_replica_returns_to_the_host_on_which_it_has_written_to_a_path() {
    for with in [json!({}), json!({"sidecar": "shares its network"})] {
        return_to_path(&with);
    }
}

fn return_to_path(with: &Value) {
    let app = |excluded: &str| {
        let constraints = [json!({"attribute": "hostname", "is_equal": false, "value": excluded})];
        let placement = json!({"stays": "writes to /srv/pg", "stays_for": "named", "constraints": constraints, "with": with});
        json!({"app": {"placement": placement}, "sidecar": {}})
    };
    let remove =
        Change::Remove { services: ["app", "sidecar"].map(str::to_owned).into(), volumes: false };
    let mut fleet = Fleet::new(3);
    fleet.up(&app("h1"));
    let own = fleet.hosts("app");

    fleet.change(&remove);
    fleet.cut(&[&own], 3600);
    fleet.up(&app("h1"));
    assert_eq!(fleet.hosts("app"), "", "the other host has an empty folder");
    fleet.bring_back(&own);
    assert_eq!(fleet.hosts("app"), own);

    fleet.change(&remove);
    fleet.up(&app(&own));
    assert!(!["", &own].contains(&fleet.hosts("app").as_str()), "the file has chosen another host");
}

#[test]
fn a_failed_update_pauses_if_only_the_new_image_has_run_on_a_database() {
    let (stateful, stateless) = (with_volume(), json!({"restart": "always"}));
    for (what, db, has_pre_start, replicas, is_rolled_back) in [
        ("it may have migrated", &stateful, false, 1, false),
        ("a database elsewhere", &stateless, false, 1, false),
        ("no database", &stateless, false, 1, true),
        ("a migration of its own", &stateless, true, 1, false),
        ("an old replica runs", &stateful, false, 2, true),
    ] {
        let project = |version: u32| {
            let placement = json!({"ports": [{"number": 80, "protocol": "tcp"}]});
            let app = json!({"version": version, "image": {"id": format!("app:{version}")}, "replicas": replicas,
                "placement": placement, "has_pre_start": has_pre_start, "names_database": what == "a database elsewhere"});
            json!({"app": app, "db": db})
        };
        let mut fleet = Fleet::new(3);
        fleet.state.hosts.values_mut().for_each(|host| host.knows_pre_start = true);
        fleet.up(&project(1));
        let first = instance(&fleet, APP).spec.template.clone();
        fleet.submit(&Fleet::deployment(&project(2)));
        fleet.step();
        fleet.report_check(APP, &RolloutStatus::Failed("is unhealthy".into()));
        fleet.settle();
        assert_eq!(instance(&fleet, APP).spec.template == first, is_rolled_back, "{what}");
    }
}

#[test]
fn a_drain_keeps_the_container_of_an_only_replica() {
    for replicas in [1, 2] {
        let mut fleet = fleet(&json!({"restart": "always", "replicas": replicas}));
        fleet.state.settings.entry("h1".to_owned()).or_default().is_drained = true;
        let is_kept = (0..10).find_map(|_| {
            fleet.step();
            let leaving = fleet.state.assignments["p"].get("h1")?.instances.values().next()?;
            (leaving.wanted == Wanted::Remove).then_some(leaving.options.keeps_container)
        });
        assert_eq!(is_kept, Some(replicas == 1));
    }
}

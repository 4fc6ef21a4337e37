//! Stories of commands, and the stored form of their outcomes.

use std::time::Duration;

use serde_json::json;

use super::{
    ClosedPort, DeploymentState, EntryState, Expectation, Obstacle, Outcome, OutcomeTracker,
    UnservedRoute,
};
use crate::api::{ContainerView, ProjectView};
use crate::ingress::Route;
use crate::records::{
    Condition, Dependency, Health, Phase, Project, Service, Setback, Version, Wanted,
};

/// The service `web` at revision 2, whose only container is in the state that some words name, joined by `+`.
fn view(words: &str) -> ProjectView {
    let (mut view, mut service) =
        (ProjectView::default(), Service { started: 2, ..Service::default() });
    let mut container =
        ContainerView { name: "web-1".into(), host: "h1".into(), ..ContainerView::default() };
    container.is_host_up = true;
    container.instance.service = "web".into();
    container.instance.wanted = Wanted::Run;
    container.report.phase = Phase::Running;
    view.progress.revision = 2;
    for word in words.split('+') {
        apply(word, &mut view, &mut service, &mut container);
    }
    view.project.services.insert("web".into(), service);
    view.containers.push(container);
    view
}

fn apply(word: &str, view: &mut ProjectView, service: &mut Service, container: &mut ContainerView) {
    match word {
        "runs" => {}
        "done" => container.report.phase = Phase::Exited,
        "failed" => (container.report.phase, container.report.exit_code) = (Phase::Exited, 1),
        "crashing" => container.report.is_crashing = true,
        "slow" => container.report.start_seconds = Some(90),
        "serving" => container.report.is_serving = true,
        "leaving" => container.instance.wanted = Wanted::Remove,
        "migration" | "optional" | "database" => {
            let condition =
                if word == "database" { Condition::Healthy } else { Condition::Completed };
            let on =
                Dependency { condition, is_optional: word == "optional", ..Dependency::default() };
            let depends_on = [("web".to_owned(), on)].into();
            view.project.services.insert("app".into(), Service { depends_on, ..service.clone() });
        }
        "taken" | "unchecked" | "own" => {
            let host = if word == "own" { "h1" } else { "h2" }.into();
            let why = (word != "unchecked").then(|| "port 80/tcp is in use".into());
            view.unreachable.ports.push(ClosedPort { service: "web".into(), host, why });
        }
        "pulling" | "imageless" => {
            let state =
                if word == "pulling" { EntryState::Starting } else { EntryState::LacksImage };
            let (service, url, why) = ("web".into(), "https://a.b".into(), word.into());
            view.unreachable.routes.push(UnservedRoute { service, url, state, why });
        }
        "open" | "closed" | "unread" | "unseen" => {
            service.routes.push(Route { host: "a.b".into(), port: 80, ..Route::default() });
            container.instance.spec.route_ports.insert(80);
            let read = (word != "unread").then_some((80, word == "open"));
            container.report.route_ports = (word != "unseen").then(|| read.into_iter().collect());
        }
        "unplanned" => view.progress.revision = 1,
        "busy" => view.progress.is_busy = true,
        "ordered" => container.instance.basis.revision = 2,
        "blocked" => drop(view.progress.blocked.insert("app".into(), "web-1 is unhealthy".into())),
        "anew" => container.report.started_at = "later".into(),
        "starting" => container.report.health = Some(Health::Starting),
        "healthy" => container.report.health = Some(Health::Healthy),
        "unhealthy" => container.report.health = Some(Health::Unhealthy),
        "restarting" => container.report.phase = Phase::Restarting,
        "paused" => container.report.phase = Phase::Paused,
        "refused" => (container.report.order, container.report.error) = (7, Some("no".into())),
        "stale" => container.report.failed_order = Some(8),
        "fresh" => container.report.failed_order = Some(container.instance.order),
        "elects" => service.primary = Some(crate::PrimaryRule::default()),
        "primary" => container.report.role = Some(crate::Role::Primary { term: 1 }),
        "down" => container.is_host_up = false,
        "unplaced" => {
            view.progress.unplaced_services.insert("web".into());
            view.progress.unplaced.insert("web-2".into(), "no host fits".into());
        }
        "undone" => {
            let why = "web-1 is unhealthy".into();
            service.setback = Some(Setback { revision: 2, why, ..Setback::default() });
        }
        _ => panic!("no such state: {word}"),
    }
}

/// Shows a tracker the steps `MILLISECONDS STATE`. Only the last one may give an outcome.
fn end_of(expectation: &Expectation, story: &str) -> String {
    let (mut tracker, mut outcome) = (OutcomeTracker::new(expectation.clone()), None);
    for step in story.split(", ") {
        assert_eq!(outcome, None, "before {step} in {story}");
        let (time, word) = step.split_once(' ').unwrap();
        let now = Duration::from_millis(time.parse().unwrap());
        outcome = tracker.observe(&(&view(word)).into(), now);
    }
    let outcome = outcome.expect(story);
    outcome.obstacles().first().map_or_else(|| outcome.word().to_owned(), ToString::to_string)
}

#[test]
fn a_command_ends_when_its_expectation_is_met_or_an_obstacle_has_lasted() {
    let up = Expectation { revision: 2, ..Expectation::default() };
    let wait = Expectation { needs_health: true, ..up.clone() };
    let limited = Expectation { wait_seconds: Some(3), ..wait.clone() };
    let other = Expectation { services: ["db".to_owned()].into(), ..wait.clone() };
    let replaced = Expectation { templates: [("web".into(), "own".into())].into(), ..up.clone() };
    for (expectation, story, end) in [
        (&up, "0 unplanned, 1 busy, 2 starting", "succeeded"),
        (&up, "0 restarting", "succeeded"),
        (&up, "0 refused, 1499 refused, 1500 refused", "web-1 on h1 can't start: no"),
        (&up, "0 refused, 1000 busy, 1500 refused, 2999 refused, 3000 runs", "succeeded"),
        (&up, "0 refused+leaving, 9000 refused+leaving, 9001 done", "succeeded"),
        (&up, "0 refused+stale, 9000 refused+stale, 9001 runs", "succeeded"),
        (&up, "0 refused+fresh, 1500 refused+fresh", "web-1 on h1 can't start: no"),
        (&up, "0 elects", "succeeded"),
        (&wait, "0 elects+primary+unhealthy, 9000 elects+primary+healthy", "succeeded"),
        (&wait, "0 elects+healthy, 9000 elects+healthy+primary", "succeeded"),
        (
            &wait,
            "0 elects+starting, 1 elects, 120000 elects, 120001 elects",
            "web has no primary: no replica passes the check of x-primary",
        ),
        (&up, "0 down, 4999 down, 5000 down", "web-1: h1 is down"),
        (&up, "0 unplaced", "web-2 has no place: no host fits"),
        (&up, "0 undone", "web-1 is unhealthy, so the update of web was rolled back"),
        (&wait, "0 starting, 90000 starting, 90001 healthy", "succeeded"),
        (&wait, "0 starting, 1 unhealthy", "web-1 on h1 is unhealthy"),
        (&wait, "0 runs, 499 runs, 500 anew, 999 anew, 1000 anew", "succeeded"),
        (&wait, "0 restarting, 29999 restarting, 30000 restarting", "web-1 on h1 keeps restarting"),
        (&wait, "0 paused", "web-1 on h1 is stopped or paused"),
        (&limited, "0 starting, 3000 starting", &Obstacle::TimedOut.to_string()),
        (&limited, "0 restarting, 3000 restarting", "web-1 on h1 keeps restarting"),
        (&other, "0 unplaced", "succeeded"),
        (&replaced, "0 unplanned, 1 runs", "another command has changed the service web"),
    ] {
        assert_eq!(end_of(expectation, story), end, "{story}");
    }
}

/// Checks the end of each story: without `--wait` for the first ones, and with it for the others.
fn assert_ends(of_up: &[(&str, &str)], of_wait: &[(&str, &str)]) {
    for (needs_health, stories) in [(false, of_up), (true, of_wait)] {
        let expectation = Expectation { revision: 2, needs_health, ..Expectation::default() };
        for (story, end) in stories {
            assert_eq!(end_of(&expectation, story), *end, "{story}");
        }
    }
}

#[test]
fn the_conditions_of_a_dependent_count_although_it_keeps_running() {
    let exited = "web-1 on h1 has exited with code 1";
    assert_ends(
        &[
            ("0 migration, 9000 migration, 9001 migration+done", "succeeded"),
            ("0 migration, 1 migration+failed, 1501 migration+failed", exited),
            ("0 migration+unhealthy, 9000 migration+unhealthy, 9001 migration+done", "succeeded"),
            ("0 optional", "succeeded"),
            (
                "0 database+paused+busy, 30000 database+paused+busy",
                "web-1 on h1 is stopped or paused",
            ),
            ("0 database+starting, 9000 database+healthy", "succeeded"),
            ("0 database+unhealthy, 1500 database+unhealthy", "web-1 on h1 is unhealthy"),
            (
                "0 database+unhealthy+ordered+busy, 9000 database+unhealthy+ordered+busy, 9001 database+unhealthy+blocked",
                "app can't go on: web-1 is unhealthy",
            ),
            ("0 database+restarting, 30000 database+restarting", "web-1 on h1 keeps restarting"),
        ],
        &[
            ("0 migration, 9000 migration, 9001 migration+failed", exited),
            ("0 optional, 9000 optional, 9001 optional+done", "succeeded"),
        ],
    );
}

#[test]
fn a_container_may_restart_for_a_while_but_not_for_ever() {
    let restarts = "web-1 on h1 keeps restarting";
    assert_ends(
        &[],
        &[
            ("0 restarting, 29000 crashing, 38000 crashing, 39000 runs", "succeeded"),
            ("0 slow+restarting, 89999 slow+restarting, 90000 slow+restarting", restarts),
            ("0 restarting, 11000 starting, 50000 starting+crashing", restarts),
        ],
    );
}

#[test]
fn a_taken_port_or_a_missing_place_ends_a_command() {
    let (unplaced, closed) = ("web-2 has no place: no host fits", "web is not published on h2: ");
    assert_ends(
        &[
            ("0 busy+unplaced, 1499 busy+unplaced, 1500 busy+unplaced", unplaced),
            ("0 busy+unplaced+leaving, 29999 busy+unplaced+leaving, 30000 runs", "succeeded"),
            ("0 unchecked, 1 taken, 5001 taken", &format!("{closed}port 80/tcp is in use")),
            (
                "0 unchecked, 30000 unchecked",
                &format!("{closed}its agent has not opened the ports"),
            ),
            ("0 unchecked, 9000 runs", "succeeded"),
            ("0 own", "succeeded"),
        ],
        &[],
    );
}

#[test]
fn only_wait_needs_the_routes_to_answer() {
    let refused = "https://a.b doesn't answer: web-1 on h1 doesn't listen on port 80";
    assert_ends(
        &[("0 closed+imageless", "succeeded")],
        &[
            ("0 unread, 1000 closed, 100000 closed, 100001 open", "succeeded"),
            ("0 closed, 120000 closed", refused),
            ("0 closed+serving, 19999 closed+serving, 20000 closed+serving", refused),
            ("0 closed+starting, 200000 closed+starting, 200001 open+healthy", "succeeded"),
            ("0 unseen, 500 unseen", "succeeded"),
            ("0 pulling, 300000 pulling, 300001 runs", "succeeded"),
            ("0 imageless, 30000 imageless", "https://a.b doesn't answer: imageless"),
            ("0 pulling, 1 pulling+unhealthy", "web-1 on h1 is unhealthy"),
        ],
    );
}

#[test]
fn only_a_running_time_gives_a_deadline() {
    for (word, millis) in
        [("starting", None), ("unhealthy", None), ("runs", Some(600)), ("down", Some(5100))]
    {
        let expectation = Expectation { needs_health: true, ..Expectation::default() };
        let (mut tracker, now) = (OutcomeTracker::new(expectation), Duration::from_millis(100));
        tracker.observe(&(&view(word)).into(), now);
        assert_eq!(tracker.deadline(now), millis.map(Duration::from_millis), "{word}");
    }
}

fn unplaced(number: usize) -> Obstacle {
    Obstacle::Unplaced { container: format!("web-{number}"), why: "no host fits".into() }
}

#[test]
fn copies_that_fail_for_one_reason_are_named_once() {
    let all = [unplaced(1), unplaced(2), Obstacle::TimedOut];
    assert_eq!(Obstacle::distinct(&all), [&all[0], &all[2]]);
}

#[test]
fn a_stored_failure_is_bounded_and_stays_after_the_fleet_has_recovered() {
    let state = |project: &Project| project.last_deployment().unwrap().state;
    let mut project =
        Project { revision: 2, history: vec![Version::default()], ..Project::default() };
    project.begin_deployment(Expectation::default());
    assert_eq!(state(&project), DeploymentState::Undecided);
    project.conclude_deployment(Outcome::failed((1..=7).map(unplaced)));
    let stored = Outcome::Failed { obstacles: (1..=5).map(unplaced).collect(), omitted: 2 };
    assert_eq!((state(&project), project.outcome_of(2)), (DeploymentState::Failed, Some(&stored)));
    project.note_recovery();
    assert_eq!(state(&project), DeploymentState::FailedEarlier);
    assert_eq!(project.outcome_of(2), Some(&stored));
    project.revision = 3;
    project.begin_deployment(Expectation::default());
    project.conclude_deployment(Outcome::Succeeded);
    assert_eq!((state(&project), project.expectation), (DeploymentState::Succeeded, None));
}

#[test]
fn a_deployment_that_asks_for_less_leaves_the_failure() {
    let of = |services: &[&str], needs_health| {
        let services = services.iter().map(|name| (*name).to_owned()).collect();
        Expectation { services, needs_health, ..Expectation::default() }
    };
    let whole = of(&["db", "web"], true);
    for (next, state) in [
        (of(&["db", "web"], false), DeploymentState::Failed),
        (of(&["db"], true), DeploymentState::Failed),
        (whole.clone(), DeploymentState::Succeeded),
    ] {
        let mut project = Project { history: vec![Version::default()], ..Project::default() };
        project.begin_deployment(whole.clone());
        project.conclude_deployment(Outcome::failed([unplaced(1)]));
        for revision in 1..=2 {
            project.revision = revision;
            project.begin_deployment(next.clone());
            project.conclude_deployment(Outcome::Succeeded);
            assert_eq!(project.outcome_of(revision), Some(&Outcome::Succeeded));
            assert_eq!(project.last_deployment().unwrap().state, state, "{next:?}");
            let has_failed = state == DeploymentState::Failed;
            assert_eq!(project.unmet_expectation(), has_failed.then_some(&whole));
            assert_eq!(project.history[0].has_failed(), has_failed);
        }
    }
}

#[test]
fn a_failed_update_is_named_before_other_obstacles() {
    let (services, why) = (vec!["web".to_owned()], "web-3 has exited".into());
    let update = Obstacle::UpdateFailed {
        services,
        why,
        has_gone_on: false,
        kept: crate::KeptServices::default(),
    };
    let mut project = Project { history: vec![Version::default()], ..Project::default() };
    project.conclude_deployment(Outcome::failed([unplaced(1), update.clone()]));
    assert_eq!(project.history[0].why_failed(), Some(update.to_string().into()));
}

#[test]
fn a_version_stays_readable_with_an_obstacle_of_a_later_release() {
    let read = |obstacle| {
        let result = json!({"failed": {"obstacles": [obstacle], "omitted": 0}});
        let stored = json!({"number": 4, "outcome": {"revision": 2, "result": result}});
        let version: Version = serde_json::from_value(stored).unwrap();
        (version.number, version.outcome.map(|stored| stored.result))
    };
    let known = json!({"unplaced": {"container": "web-1", "why": "no host fits"}});
    assert_eq!(read(known), (4, Some(Outcome::failed([unplaced(1)]))));
    assert_eq!(read(json!({"disk_full": {"host": "h1"}})), (4, None));
}

#[test]
fn a_container_that_has_run_before_the_command_needs_no_probation() {
    let mut view = view("runs");
    view.containers[0].report.started_at = "1970-01-01T00:00:10Z".into();
    for (wall_millis, expected) in [(10_499, None), (10_500, Some(Outcome::Succeeded))] {
        let services = ["web".to_owned()].into();
        let expectation =
            Expectation { revision: 2, services, needs_health: true, ..Expectation::default() };
        let mut tracker = OutcomeTracker::new(expectation);
        tracker.note_earlier_runs(&(&view).into(), wall_millis);
        assert_eq!(tracker.observe(&(&view).into(), Duration::ZERO), expected, "{wall_millis}");
    }
}

/// Deploys the newest version once more.
fn deploy(project: &mut Project, needs_health: bool, outcome: Outcome) {
    project.revision += 1;
    let services = ["web".to_owned()].into();
    project.begin_deployment(Expectation { services, needs_health, ..Expectation::default() });
    project.conclude_deployment(outcome);
}

/// A project whose only version has changed `web`.
fn with_version(mut project: Project) -> Project {
    let changes = [("web".to_owned(), Some("web:2".to_owned()))].into();
    project.history.push(Version { changes, ..Version::default() });
    project
}

#[test]
fn a_version_that_has_run_well_stays_good_while_status_reports_a_later_failure() {
    for (has_waited, was_seen, is_good) in
        [(true, false, true), (false, true, true), (false, false, false)]
    {
        let mut project = with_version(view("runs").project);
        deploy(&mut project, has_waited, Outcome::Succeeded);
        assert_eq!(project.missing_proof().is_none(), has_waited);
        if was_seen {
            project.note_good_run();
        }

        for needs_health in [true, false] {
            deploy(&mut project, needs_health, Outcome::failed([unplaced(1)]));
            let version = &project.history[0];
            assert_eq!(version.has_failed(), !is_good, "{has_waited} {was_seen}");
            assert_eq!(version.own_failure_text().is_none(), is_good);
            assert_eq!(project.last_deployment().unwrap().state, DeploymentState::Failed);
        }
    }
}

#[test]
fn neither_a_stopped_service_nor_a_command_for_another_one_proves_a_version() {
    let mut project = with_version(view("database").project);
    let services = ["app".to_owned()].into();
    project.begin_deployment(Expectation { services, needs_health: true, ..Default::default() });
    project.conclude_deployment(Outcome::Succeeded);
    assert_eq!(project.missing_proof().unwrap().services.len(), 2);

    project.services.get_mut("app").unwrap().goal = crate::Goal::Stopped;
    assert_eq!(project.missing_proof().unwrap().services.len(), 1);
    project.services.get_mut("web").unwrap().goal = crate::Goal::Stopped;
    assert_eq!(project.missing_proof(), None);
}

/// What the history says after `up --wait` of these services. The version has changed `web`, which is in the first state.
/// The container of `app` is in the second one, and sorts first.
fn failure_in_history(services: &[&str], web: &str, app: &str) -> String {
    let (mut view, other) = (view(web), view(app));
    let mut container = other.containers[0].clone();
    (container.name, container.instance.service) = ("a-name".into(), "app".into());
    view.containers.push(container);
    view.project.services.entry("app".into()).or_default().started = 2;
    if app == "unplaced" {
        view.progress.unplaced_services.insert("app".into());
        view.progress.unplaced.insert("p-app-1".into(), "no room".into());
    }
    if app == "starting" {
        view.progress.busy_services.insert("app".into());
        view.progress.waiting.insert("app".into(), "web".into());
    }

    view.project = Project { revision: 2, ..with_version(view.project) };
    view.project.begin_deployment(Expectation {
        services: services.iter().map(|name| (*name).to_owned()).collect(),
        needs_health: true,
        wait_seconds: Some(0),
        ..Expectation::default()
    });
    let (mut project, seen) = (view.project.clone(), (&view).into());
    let mut tracker = OutcomeTracker::new(project.expectation.clone().unwrap());
    project.conclude_observed_deployment(tracker.observe(&seen, Duration::ZERO).unwrap(), &seen);
    project.history[0].own_failure_text().unwrap()
}

#[test]
fn the_history_names_the_service_that_has_caused_the_failure() {
    let late = Obstacle::TimedOut;
    for (services, web, app, expected) in [
        (&[][..], "unhealthy", "down", "web-1 on h1 is unhealthy (service web)"),
        (&[], "healthy", "down", "a-name: h1 is down (service app)"),
        (&[], "database+unhealthy+blocked", "runs", "web-1 on h1 is unhealthy (service web)"),
        (
            &["app"],
            "database+unhealthy+blocked",
            "runs",
            "app can't go on: web-1 is unhealthy (service web)",
        ),
        (&["web"], "unplaced", "unplaced", "web-2 has no place: no host fits (service web)"),
        (&["app"], "unplaced", "unplaced", "p-app-1 has no place: no room (service app)"),
        (
            &[],
            "imageless+healthy",
            "healthy",
            "https://a.b doesn't answer: imageless (service web)",
        ),
        (&[], "starting", "healthy", &format!("{late} (service web)")),
        (&[], "starting", "starting", &format!("{late} (services app, web)")),
        (&[], "database+starting", "starting", &format!("{late} (service web)")),
    ] {
        assert_eq!(failure_in_history(services, web, app), expected, "{services:?} {web} {app}");
    }
}

#[test]
fn another_service_that_is_misplaced_fails_no_command() {
    let mut view = view("runs");
    view.progress.stuck.insert("web-1".into(), "its volume is on h2".into());
    view.progress.held_back.insert("web-1".into());
    for (service, word) in [("web", "failed"), ("db", "succeeded")] {
        let services = [service.to_owned()].into();
        let mut tracker = OutcomeTracker::new(Expectation { services, ..Expectation::default() });
        assert_eq!(tracker.observe(&(&view).into(), Duration::ZERO).unwrap().word(), word);
    }
}

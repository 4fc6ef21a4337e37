//! Stories of commands, and the stored form of their outcomes.

use std::time::Duration;

use serde_json::json;

use super::{DeploymentState, Expectation, Obstacle, Outcome, OutcomeTracker};
use crate::api::{ContainerView, ProjectView};
use crate::records::{Health, Phase, Project, Service, Setback, Version, Wanted};

/// The service `web` at revision 2, whose only container is in the state that a word names.
fn view(word: &str) -> ProjectView {
    let (mut view, mut service) = (ProjectView::default(), Service::default());
    let mut container =
        ContainerView { name: "web-1".into(), host: "h1".into(), ..ContainerView::default() };
    container.is_host_up = true;
    container.instance.service = "web".into();
    container.instance.wanted = Wanted::Run;
    container.report.phase = Phase::Running;
    view.progress.revision = 2;
    match word {
        "runs" => {}
        "unplanned" => view.progress.revision = 1,
        "busy" => view.progress.is_busy = true,
        "anew" => container.report.started_at = "later".into(),
        "starting" => container.report.health = Some(Health::Starting),
        "healthy" => container.report.health = Some(Health::Healthy),
        "unhealthy" => container.report.health = Some(Health::Unhealthy),
        "restarting" => container.report.phase = Phase::Restarting,
        "paused" => container.report.phase = Phase::Paused,
        "refused" => (container.report.order, container.report.error) = (7, Some("no".into())),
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
    view.project.services.insert("web".into(), service);
    view.containers.push(container);
    view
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
    // A command of an earlier release keeps the expectation.
    assert_eq!(state(&Project { revision: 3, ..project.clone() }), DeploymentState::FailedEarlier);
    project.conclude_deployment(Outcome::Succeeded);
    assert_eq!(state(&project), DeploymentState::FailedEarlier);
    assert_eq!(project.outcome_of(2), Some(&stored));
    project.revision = 3;
    project.begin_deployment(Expectation::default());
    project.conclude_deployment(Outcome::Succeeded);
    assert_eq!((state(&project), project.expectation), (DeploymentState::Succeeded, None));
}

#[test]
fn a_failed_update_is_named_before_other_obstacles() {
    let (services, why) = (vec!["web".to_owned()], "web-3 has exited".to_owned());
    let update = Obstacle::UpdateFailed { services, why, has_gone_on: false };
    let mut project = Project { history: vec![Version::default()], ..Project::default() };
    project.conclude_deployment(Outcome::failed([unplaced(1), update.clone()]));
    assert_eq!(project.history[0].why_failed(), Some(update.to_string()));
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

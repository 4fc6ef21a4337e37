//! `x-cron`.

use fleet_types::api::Change;
use fleet_types::{Health, Phase, Summary};
use serde_json::{Value, json};

use crate::testing::Fleet;

fn job(schedule: &str) -> Value {
    json!({"cron": {"schedule": schedule, "zone": "UTC"}})
}

fn end(fleet: &mut Fleet, number: u32, code: i64) {
    let report = fleet.report(&format!("p-job-{number}"));
    (report.phase, report.exit_code) = (Phase::Exited, code);
    fleet.settle();
}

#[test]
fn a_run_is_skipped_while_the_last_one_goes_on_and_five_are_kept() {
    let mut fleet = Fleet::new(2);
    fleet.up(&json!({"job": job("* * * * *")}));
    assert_eq!(fleet.progress().scheduled["job"], "2026-01-01 00:01:00 UTC");
    for seconds in [59, 1, 60, 10] {
        fleet.wait(seconds);
    }
    end(&mut fleet, 1, 3);
    assert_eq!(
        fleet.journal(),
        ["0 schedule job", "60 run p-job-1", "120 skip job", "130 finish p-job-1"]
    );
    // No command runs it again, and its failure shows until a later run has ended.
    fleet.up(&json!({"job": job("* * * * *")}));
    fleet.change(&Change::Restart([].into()));
    assert_eq!((fleet.steps.len(), Summary::of(&fleet.state).failing), (0, 1));
    for number in 2..=8 {
        fleet.wait(60);
        end(&mut fleet, number, 0);
        assert_eq!(Summary::of(&fleet.state).failing, 0);
    }
    let hosts = fleet.hosts("job");
    assert!(hosts == ["h1"; 5].join(" ") || hosts == ["h2"; 5].join(" "), "{hosts}");
    assert!(fleet.steps.concat().iter().any(|order| order.starts_with("Purge p-job-3")));
}

#[test]
fn a_run_that_cannot_start_has_failed_when_the_next_is_due() {
    let mut fleet = Fleet::new(1);
    fleet.up(&json!({"job": job("* * * * *")}));
    fleet.state.now += 60;
    fleet.step();
    let report = fleet.report("p-job-1");
    (report.order, report.phase, report.error) =
        (0, Phase::Created, Some("no such file".to_owned()));
    report.started_at.clear();
    fleet.wait(60);
    assert_eq!(fleet.journal()[1..], ["60 run p-job-1", "120 finish p-job-1", "120 run p-job-2"]);
    assert_eq!(fleet.state.journals["p"].entries[2].reason, "it has not started: no such file");
    assert_eq!(Summary::of(&fleet.state).failing, 1);
}

#[test]
fn a_run_whose_hook_has_failed_ends_with_its_container() {
    let mut fleet = Fleet::new(1);
    fleet.up(&json!({"job": job("* * * * *")}));
    fleet.wait(60);
    // The host never reports such an order as carried out.
    let report = fleet.report("p-job-1");
    (report.order, report.error) = (0, Some("post_start has failed".to_owned()));
    (report.phase, report.exit_code) = (Phase::Exited, 3);
    fleet.step();
    assert_eq!(fleet.journal()[1..], ["60 run p-job-1", "60 finish p-job-1"]);
}

#[test]
fn a_frequent_job_that_is_held_up_for_an_hour_is_reported_and_still_runs_at_once() {
    let mut fleet = Fleet::new(1);
    let mut backup = job("*/5 * * * *");
    backup["depends_on"] = json!({"db": {"condition": "healthy"}});
    fleet.up(&json!({"db": {}, "job": backup}));
    fleet.report("p-db-1").health = Some(Health::Unhealthy);
    let is_reported =
        |fleet: &Fleet| Summary::of(&fleet.state).problems.concat().contains("no run at");
    fleet.wait(3899);
    assert!(!is_reported(&fleet));
    fleet.wait(11);
    assert!(is_reported(&fleet));
    fleet.report("p-db-1").health = Some(Health::Healthy);
    fleet.wait(1);
    assert_eq!(fleet.journal()[1..], ["3910 skip job", "3911 run p-job-1"]);
    assert!(!is_reported(&fleet));
}

#[test]
fn one_missed_run_is_made_up_within_an_hour_and_none_after_a_stop() {
    let mut fleet = Fleet::new(1);
    fleet.up(&json!({"job": job("0,10 3 * * *")}));
    fleet.wait(4 * 3600);
    end(&mut fleet, 1, 0);
    fleet.wait(25 * 3600);
    let problems = Summary::of(&fleet.state).problems;
    assert!(
        problems.concat().contains("job of p has had no run at 2026-01-02 03:00:00 UTC"),
        "{problems:?}"
    );
    fleet.change(&Change::Stop([].into()));
    fleet.wait(22 * 3600 + 60);
    fleet.change(&Change::Start([].into()));
    let expected =
        ["14400 run p-job-1", "14400 finish p-job-1", "104400 skip job", "183660 schedule job"];
    assert_eq!(fleet.journal()[1..], expected);
    // A clock that is set back repeats nothing.
    fleet.wait(540);
    end(&mut fleet, 2, 0);
    fleet.state.now -= 100;
    fleet.settle();
    fleet.wait(100);
    assert_eq!(fleet.journal()[5..], ["184200 run p-job-2", "184200 finish p-job-2"]);
}

#[test]
fn a_run_on_a_lost_host_is_not_repeated_and_the_next_waits_until_it_has_surely_ended() {
    let mut fleet = Fleet::new(3);
    fleet.up(&json!({"job": job("* * * * *")}));
    fleet.wait(60);
    let host = fleet.hosts("job");
    fleet.cut(&[&host], 10);
    fleet.wait(60);
    fleet.cut(&[&host], 70);
    assert_eq!(fleet.journal()[1..], ["60 run p-job-1", "120 skip job", "120 finish p-job-1"]);
    assert_eq!(fleet.steps.len(), 0);
    fleet.wait(60);
    fleet.bring_back(&host);
    assert!(
        matches!(&fleet.steps.concat()[..], [only] if only.starts_with("Run p-job-2") && !only.ends_with(&host))
    );
}

#[test]
fn a_run_waits_for_its_dependencies_and_for_the_copies_from_before_the_schedule() {
    let mut fleet = Fleet::new(2);
    let db = json!({"replicas": 2, "placement": {"volumes": ["data"]}});
    fleet.up(&json!({"db": db, "job": {}}));
    let mut backup = job("* * * * *");
    backup["depends_on"] = json!({"db": {"condition": "healthy"}});
    backup["placement"] = db["placement"].clone();
    fleet.up(&json!({"db": db, "job": backup}));
    assert_eq!(fleet.hosts("job"), "");
    fleet.report("p-db-1").health = Some(Health::Unhealthy);
    fleet.report("p-db-2").health = Some(Health::Unhealthy);
    fleet.wait(70);
    assert_eq!(fleet.progress().waiting["job"], "p-db-2 is unhealthy");
    fleet.report("p-db-1").health = Some(Health::Healthy);
    fleet.wait(5);
    assert_eq!(fleet.journal()[1], "75 run p-job-1");
    assert!(fleet.hosts("db").starts_with(&fleet.hosts("job")));
    fleet.change(&Change::Down { volumes: false, only: None });
    assert!(fleet.state.projects.is_empty() && fleet.state.journals.is_empty());
}

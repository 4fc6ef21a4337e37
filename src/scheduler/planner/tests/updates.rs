//! Updates, moves and restarts that keep a service available, and the way back.

use fleet_types::api::Change;
use fleet_types::{Instance, Project, RolloutStatus, Service, Wanted};
use serde_json::{Value, json};

use crate::testing::{Fleet, shop};

impl Fleet {
    pub(super) fn project(&self) -> &Project {
        &self.state.projects["p"]
    }

    fn web(&self) -> &Service {
        &self.project().services["web"]
    }

    fn instance(&self, name: &str) -> &Instance {
        let all = self.state.assignments["p"]
            .values()
            .filter_map(|assignment| assignment.instances.get(name));
        all.into_iter().find(|instance| !instance.wanted.is_leaving()).unwrap()
    }

    /// Plans until a container has a rollout check, and lets its host give this status.
    pub(super) fn report_check(&mut self, name: &str, rollout_status: &RolloutStatus) {
        let has_check = |fleet: &Self| {
            fleet.instance(name).rollout_status(&fleet_types::Report::default()).is_some()
        };
        while !has_check(self) {
            assert!(self.step(), "{name} gets no rollout check");
        }
        let id = self.instance(name).rollout.check.unwrap().id;
        let reports = self.state.statuses.get_mut("p").unwrap().values_mut();
        for report in reports.filter_map(|status| status.reports.get_mut(name)) {
            report.rollout_status = Some((id, rollout_status.clone()));
        }
    }

    pub(super) fn fail(&mut self, name: &str) {
        self.report_check(name, &RolloutStatus::Failed("is unhealthy".into()));
    }

    fn with(services: &Value) -> Self {
        let mut fleet = Self::new(3);
        fleet.up(services);
        fleet
    }

    fn begin(&mut self, services: &Value) {
        self.submit(&Self::deployment(services));
    }
}

fn web(version: u32, update: &Value) -> Value {
    json!({"web": {"replicas": 4, "version": version, "update": update}})
}

fn plain(version: u32) -> Value {
    web(version, &json!({}))
}

#[test]
fn so_many_copies_change_at_once_as_the_policy_says() {
    for (parallelism, expected) in [
        (1, &["web-1", "web-2", "web-3", "web-4"][..]),
        (3, &["web-1 web-2 web-3", "web-4"]),
        (0, &["web-1 web-2 web-3 web-4"]),
    ] {
        let mut fleet = Fleet::with(&plain(1));
        fleet.up(&web(2, &json!({"parallelism": parallelism})));
        assert_eq!(fleet.ordered(Wanted::Run), expected);
        assert!(!fleet.web().is_changing() && !fleet.progress().is_busy);
        fleet.change(&Change::Restart([].into()));
        assert_eq!(fleet.ordered(Wanted::Run), expected);
    }
}

#[test]
fn the_next_copy_waits_until_the_last_one_works_and_has_rested() {
    let mut fleet = Fleet::with(&plain(1));
    fleet.begin(&plain(2));
    for (rollout_status, count) in
        [(RolloutStatus::Pending, 1), (RolloutStatus::Resting, 1), (RolloutStatus::Monitored, 4)]
    {
        fleet.report_check("p-web-1", &rollout_status);
        fleet.settle();
        assert_eq!(fleet.ordered(Wanted::Run).len(), count);
        assert!(fleet.web().is_changing() && fleet.progress().is_busy);
    }
}

#[test]
fn the_new_copy_starts_first_unless_something_forbids_it() {
    let port = json!([{"address": null, "number": 80, "protocol": "tcp"}]);
    for (mut service, starts_first) in [
        (json!({}), true),
        (json!({"is_global": true}), true),
        (json!({"update": {"stops_first": true}}), false),
        (json!({"placement": {"volumes": ["data"]}}), false),
        (json!({"placement": {"stays": "an anonymous volume"}}), false),
        (json!({"placement": {"volumes": ["data"], "stays": "…"}, "shares_storage": true}), true),
        (json!({"is_singleton": true, "shares_storage": true}), false),
        (json!({"placement": {"ports": port}}), false),
        (json!({"container_name": "p-web-1"}), false),
        (json!({"is_singleton": true}), false),
        (json!({"exclusive": "it has devices"}), false),
    ] {
        let mut fleet = Fleet::with(&json!({"web": service}));
        service["version"] = json!(2);
        fleet.begin(&json!({"web": service}));
        fleet.step();
        assert_eq!(
            fleet.instance("p-web-1").rollout.predecessor.is_some(),
            starts_first,
            "{service}"
        );
    }
}

#[test]
fn a_rollback_keeps_the_last_lines_with_the_name_of_their_container() {
    let mut fleet = Fleet::with(&plain(1));
    fleet.begin(&plain(2));
    fleet.fail("p-web-2");
    fleet.report("p-web-2").last_lines = vec!["no database".to_owned()];
    fleet.settle();

    let setback = fleet.web().setback.clone().unwrap();
    assert_eq!(setback.last_lines, ["no database"]);
    assert_eq!(setback.container.as_deref(), Some("p-web-2"));
}

#[test]
fn a_failed_update_goes_back_and_keeps_the_container_that_still_serves() {
    let mut fleet = Fleet::with(&plain(1));
    let (good, serving) =
        (fleet.web().template.clone(), fleet.instance("p-web-2").incarnation.clone());
    fleet.begin(&plain(2));
    fleet.fail("p-web-2");
    fleet.steps.clear();
    fleet.settle();
    assert_eq!(fleet.ordered(Wanted::Run), ["web-2", "web-1"]);
    assert_eq!((&fleet.web().template, &fleet.instance("p-web-2").incarnation), (&good, &serving));
    assert_eq!(fleet.instance("p-web-1").spec.template, good);
    let why = fleet.web().setback.clone().unwrap().why;
    assert!(why.starts_with("p-web-2 on h") && why.ends_with(" is unhealthy"), "{why}");
    assert_eq!(
        fleet.project().history[1].failure,
        Some(format!("{why}, so it was rolled back").into())
    );
    assert!(
        !fleet.web().is_changing()
            && !fleet.progress().is_busy
            && fleet.progress().blocked.is_empty()
    );
    fleet.up(&plain(2));
    assert_eq!((fleet.project().history.len(), &fleet.project().history[1].failure), (2, &None));
}

#[test]
fn a_second_up_takes_over_and_falls_back_to_what_has_last_worked() {
    let mut fleet = Fleet::with(&plain(1));
    let good = fleet.web().template.clone();
    fleet.begin(&plain(2));
    fleet.report_check("p-web-1", &RolloutStatus::Pending);
    let promised = fleet.instance("p-web-2").rollout.upcoming.clone().unwrap().incarnation;
    assert_eq!(fleet.instance("p-web-3").rollout.upcoming, None);
    fleet.report_check("p-web-1", &RolloutStatus::Passed);
    fleet.report_check("p-web-2", &RolloutStatus::Pending);
    assert_eq!(fleet.instance("p-web-2").incarnation, promised);
    fleet.begin(&plain(3));
    fleet.step();
    fleet.fail("p-web-2");
    fleet.settle();
    assert!((1..=4).all(|number| fleet.instance(&format!("p-web-{number}")).spec.template == good));
}

#[test]
fn a_failure_pauses_or_is_tolerated_as_the_policy_says() {
    for (policy, failures, changed) in [
        (json!({"on_failure": "pause"}), 1, 1),
        (json!({"on_failure": "pause", "failures_a_million": 250_000}), 1, 4),
        (json!({"on_failure": "pause", "failures_a_million": 250_000}), 2, 2),
        (json!({"on_failure": "continue"}), 3, 4),
    ] {
        let mut fleet = Fleet::with(&plain(1));
        fleet.begin(&web(2, &policy));
        let failing: Vec<_> = (1..=failures).map(|number| format!("p-web-{number}")).collect();
        // These hosts repeat their status after each order.
        while fleet.step() {
            for name in &failing {
                if fleet.instance(name).rollout.check.is_some() {
                    fleet.fail(name);
                }
            }
        }
        let is_new = |number: &u32| {
            fleet.instance(&format!("p-web-{number}")).spec.template == fleet.web().template
        };
        assert_eq!((1..=4).filter(is_new).count(), changed, "{policy}");
        let is_paused = fleet.progress().blocked.contains_key("web");
        assert_eq!(
            [is_paused, fleet.web().is_changing(), fleet.progress().is_busy],
            [changed < 4, changed < 4, false]
        );
        let goes_on = policy["on_failure"] == "continue";
        assert_eq!(
            fleet.web().setback.as_ref().map(|setback| setback.has_gone_on),
            goes_on.then_some(true)
        );
        assert_eq!(fleet.project().history[1].failure.is_some(), is_paused || goes_on);
        fleet.up(&web(2, &policy));
        assert!(!fleet.web().is_changing(), "the same command goes on");
    }
}

#[test]
fn nothing_goes_back_to_a_version_that_never_worked() {
    let mut fleet = Fleet::with(&json!({"web": {}}));
    fleet.report("p-web-1").health = Some(fleet_types::Health::Unhealthy);
    fleet.begin(&json!({"web": {"version": 2}}));
    fleet.step();
    assert_eq!((fleet.web().is_changing(), fleet.instance("p-web-1").rollout.check), (false, None));
}

#[test]
fn dependents_stay_with_a_dependency_that_goes_back() {
    let mut fleet = Fleet::with(&shop());
    let (before, mut changed) = (fleet.project().clone(), shop());
    for name in ["db", "migrate", "web"] {
        changed[name]["version"] = json!(2);
    }
    fleet.begin(&changed);
    fleet.fail("p-db-1");
    fleet.settle();
    assert_eq!(fleet.ordered(Wanted::Run), ["db-1", "db-1"]);
    assert!(
        before
            .services
            .iter()
            .all(|(name, service)| fleet.project().services[name].template == service.template)
    );
}

#[test]
fn a_copy_leaves_a_drained_host_when_its_successor_is_ready() {
    for (service, expected) in [
        (json!({}), "Retire Run, Remove"),
        (json!({"is_singleton": true}), "Prepare Retire, Remove, Run"),
    ] {
        let mut fleet = Fleet::with(&json!({"web": service}));
        fleet.drain(&fleet.hosts("web"));
        let words = |step: &Vec<String>| {
            let mut words: Vec<_> =
                step.iter().filter_map(|order| order.split(' ').next()).collect();
            words.sort_unstable();
            words.join(" ")
        };
        assert_eq!(fleet.steps.iter().map(words).collect::<Vec<_>>().join(", "), expected);
    }
    let mut fleet = Fleet::with(&json!({"web": {}}));
    let host = fleet.hosts("web");
    fleet.state.settings.entry(host.clone()).or_default().is_drained = true;
    fleet.fail("p-web-1");
    fleet.settle();
    assert!(
        fleet.hosts("web").contains(&host)
            && fleet.progress().stuck["p-web-1"].ends_with("is unhealthy")
    );
    fleet.change(&Change::Down { volumes: false, only: None });
    assert!(fleet.state.projects.is_empty());
}

#[test]
fn rollback_brings_a_version_back_and_leaves_the_migration_alone() {
    let version = |number: u32| {
        let mut project = shop();
        (project["web"]["version"], project["migrate"]["version"]) = (json!(number), json!(number));
        project
    };
    let (mut fleet, mut templates) = (Fleet::new(3), Vec::new());
    for number in 1..=12 {
        fleet.up(&version(number));
        fleet.up(&version(number));
        templates.push(fleet.web().template.clone());
    }
    let numbers = |fleet: &Fleet| {
        fleet.project().history.iter().map(|version| version.number).collect::<Vec<_>>()
    };
    assert_eq!(numbers(&fleet), (3..=12).collect::<Vec<_>>());
    let is_kept = |at: usize| fleet.project().kept_blobs.contains(&templates[at]);
    assert_eq!([is_kept(1), is_kept(2)], [false, true]);
    fleet.change(&Change::Scale([("web".to_owned(), 2)].into()));
    for (wanted, restored) in [(None, 11), (Some(5), 5), (None, 11)] {
        fleet.change(&Change::Rollback(wanted));
        assert_eq!(
            (&fleet.instance("p-web-2").spec.template, fleet.web().replicas),
            (&templates[restored - 1], 2)
        );
        assert!(
            fleet.steps.concat().iter().all(|order| order.contains("p-web-")),
            "{:?}",
            fleet.steps
        );
    }
    for number in 20..32 {
        fleet.begin(&version(number));
        fleet.fail("p-web-1");
        fleet.settle();
    }
    assert_eq!(
        (numbers(&fleet).len(), numbers(&fleet)[0]),
        (10, 15),
        "the last good version stays"
    );
    // Ten versions, the template of each of nine failures, two of the good version, and the database's.
    assert_eq!(fleet.project().kept_blobs.len(), 10 + 9 + 2 + 1);
}

#[test]
fn failures_add_up_until_the_last_copy_is_checked() {
    let mut fleet = Fleet::with(&plain(1));
    fleet.begin(&web(2, &json!({"parallelism": 0, "failures_a_million": 250_000})));
    fleet.report_check("p-web-4", &RolloutStatus::Pending);
    for _ in 0..4 {
        fleet.fail("p-web-1");
        fleet.step();
    }
    fleet.fail("p-web-4");
    fleet.step();
    assert!(fleet.web().is_restoring);
}

#[test]
fn rollback_passes_over_versions_that_have_failed_or_are_equal() {
    let mut fleet = Fleet::with(&plain(1));
    let first = fleet.web().template.clone();
    fleet.up(&plain(2));
    fleet.begin(&web(3, &json!({"on_failure": "pause"})));
    fleet.fail("p-web-1");
    fleet.settle();
    fleet.up(&plain(2));
    fleet.change(&Change::Rollback(None));
    assert_eq!(fleet.instance("p-web-1").spec.template, first);
}

#[test]
fn scale_leaves_the_last_copy_that_works() {
    let mut fleet = Fleet::with(&plain(1));
    fleet.report("p-web-1").health = Some(fleet_types::Health::Unhealthy);
    fleet.change(&Change::Scale([("web".to_owned(), 1)].into()));
    assert_eq!(fleet.ordered(Wanted::Remove), ["web-3 web-4"]);
    assert!(fleet.progress().held_back.contains("p-web-2"));
    fleet.report("p-web-1").health = Some(fleet_types::Health::Healthy);
    fleet.settle();
    assert_eq!(fleet.ordered(Wanted::Remove), ["web-3 web-4", "web-2"]);
}

#[test]
fn an_update_that_reserves_too_much_replaces_nothing() {
    let mut fleet = Fleet::with(&json!({"web": {}}));
    fleet.up(&json!({"web": {"version": 2, "placement": {"reserved": {"millicpus": 9000}}}}));
    assert!(fleet.steps.is_empty() && fleet.progress().held_back.contains("p-web-1"));
}

#[test]
fn a_route_gets_its_new_port_when_a_new_copy_works() {
    let routed = |port: u16| {
        let route = json!({"host": "a.b", "network": "n", "target": "web.n", "port": port});
        json!({"web": {"replicas": 2, "version": port, "routes": [route]}})
    };
    let mut fleet = Fleet::with(&routed(80));
    fleet.begin(&routed(81));
    for (rollout_status, port) in [(RolloutStatus::Pending, 80), (RolloutStatus::Resting, 81)] {
        fleet.report_check("p-web-1", &rollout_status);
        fleet.settle();
        assert_eq!(fleet.web().served(&fleet.web().routes[0]).port, port);
    }
}

#[test]
fn to_scale_down_and_up_spreads_the_copies_again() {
    let mut fleet = Fleet::with(&json!({"web": {"replicas": 3}}));
    fleet.drain("h3");
    fleet.state.settings.clear();
    for count in [1, 3] {
        fleet.change(&Change::Scale([("web".to_owned(), count)].into()));
    }
    assert_eq!(fleet.hosts("web"), "h1 h2 h3");
}

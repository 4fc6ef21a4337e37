//! All that one `up` changes goes back together, or is refused together.

use fleet_types::api::{Change, ProjectView};
use fleet_types::{Fate, RolloutStatus, Wanted, WhyKept};
use serde_json::{Value, json};

use crate::feasibility::{check_feasible, may_be_infeasible};
use crate::testing::{Fleet, on, shop};

/// `web`, and `other` with these settings. Both have the image of the application, unless `other` names one.
fn release(version: u32, other: &Value) -> Value {
    let web = json!({"version": version, "image": {"id": format!("app:{version}")}});
    let mut all = json!({"web": web, "other": web});
    let settings = other.to_string().replace('#', &version.to_string());
    for (key, value) in serde_json::from_str::<serde_json::Map<_, _>>(&settings).unwrap() {
        all["other"][key] = value;
    }
    all
}

/// Deploys all but `web`, whose new copy is still being checked.
fn begin(fleet: &mut Fleet, services: &Value) {
    fleet.submit(&Fleet::deployment(services));
    fleet.step();
    fleet.report_check("p-web-1", &RolloutStatus::Pending);
    fleet.settle();
}

fn fail(fleet: &mut Fleet) {
    fleet.fail("p-web-1");
    fleet.settle();
    assert!(is_at_rest(fleet));
}

fn is_at_rest(fleet: &Fleet) -> bool {
    fleet.project().services.values().all(|own| own.previous.is_none() && own.release.is_none())
}

fn template(fleet: &Fleet, service: &str) -> String {
    let mut all = fleet.state.assignments["p"].values().flat_map(|own| own.instances.values());
    all.find(|copy| copy.service == service).unwrap().spec.template.clone()
}

fn view(fleet: &Fleet) -> ProjectView {
    ProjectView {
        project: fleet.project().clone(),
        progress: fleet.progress().clone(),
        ..ProjectView::default()
    }
}

fn kept(fleet: &Fleet, service: &str) -> Option<WhyKept> {
    fleet.project().history.last().unwrap().kept.0.get(service).copied()
}

fn database() -> Value {
    json!({"image": {"id": "db:#"}, "placement": {"volumes": ["data"]}})
}

#[test]
fn a_service_whose_own_update_is_complete_goes_back_unless_that_is_unsafe() {
    for (other, why) in [
        (json!({}), None),
        (json!({"placement": {"volumes": ["data"]}}), Some(WhyKept::Data)),
        (json!({"image": {"id": "db"}, "placement": {"volumes": ["data"]}}), None),
        (json!({"image": {"id": "db"}, "placement": {"volumes": ["data#"]}}), Some(WhyKept::Data)),
        (database(), Some(WhyKept::Data)),
        (json!({"update": {"on_failure": "pause"}}), Some(WhyKept::Policy)),
    ] {
        let mut fleet = Fleet::new(1);
        fleet.up(&release(1, &other));
        let good = template(&fleet, "other");
        // The second try finds a kept service unchanged.
        for _ in 0..2 {
            begin(&mut fleet, &release(2, &other));
            assert!(!fleet.project().services["other"].is_changing());
            fail(&mut fleet);
            assert_eq!(template(&fleet, "other") == good, why.is_none(), "{other}");
            assert_eq!(kept(&fleet, "other"), why, "{other}");
            let fate = if why.is_some() { Fate::PartlyBack } else { Fate::Current };
            assert_eq!(view(&fleet).fate(&fleet.project().history[0]), fate);
        }
        fleet.change(&Change::Rollback(None));
        assert_eq!(template(&fleet, "other"), good);
        fleet.up(&release(3, &other));
        assert!(is_at_rest(&fleet));
    }
}

#[test]
fn a_second_up_takes_the_release_over_only_with_its_unfinished_service() {
    for (sent, goes_back) in [(&["web", "other"][..], true), (&["web"], true), (&["other"], false)]
    {
        let mut fleet = Fleet::new(1);
        fleet.up(&release(1, &json!({})));
        let good = template(&fleet, "other");
        begin(&mut fleet, &release(2, &json!({})));
        let mut third = release(3, &json!({}));
        third.as_object_mut().unwrap().retain(|name, _| sent.contains(&name.as_str()));
        begin(&mut fleet, &third);
        fail(&mut fleet);
        assert_eq!(template(&fleet, "other") == good, goes_back, "{sent:?}");
    }
}

#[test]
fn a_database_never_goes_back_past_a_version_that_has_worked() {
    let mut fleet = Fleet::new(1);
    fleet.up(&release(1, &database()));
    begin(&mut fleet, &release(2, &database()));
    let converted = template(&fleet, "other");
    let mut third = release(3, &database());
    third["other"]["image"]["id"] = json!("db:2");
    fleet.submit(&Fleet::deployment(&third));
    fleet.fail("p-other-1");
    fleet.settle();
    assert_eq!(template(&fleet, "other"), converted);
}

#[test]
fn settings_and_schedules_go_back_while_migrations_and_new_services_are_named() {
    let mut services = shop();
    services["cache"] = json!({});
    services["report"] = json!({"cron": {"schedule": "0 3 * * *"}});
    let mut fleet = Fleet::new(1);
    fleet.up(&services);
    let report = fleet.project().services["report"].template.clone();
    for name in ["web", "migrate", "report", "added"] {
        services[name]["version"] = json!(2);
    }
    services["cache"]["replicas"] = json!(2);
    begin(&mut fleet, &services);
    fleet.steps.clear();
    fail(&mut fleet);
    assert_eq!(fleet.ordered(Wanted::Run), ["web-1"]);
    assert_eq!(fleet.hosts("cache"), "h1");
    assert_eq!(fleet.project().services["report"].template, report);
    assert_eq!(kept(&fleet, "migrate"), Some(WhyKept::Migration));
    assert_eq!(kept(&fleet, "added"), Some(WhyKept::NoEarlierVersion));
}

#[test]
fn a_paused_release_names_the_services_that_are_ahead() {
    let other = json!({"update": {"on_failure": "pause"}});
    let mut fleet = Fleet::new(1);
    fleet.up(&release(1, &other));
    fleet.submit(&Fleet::deployment(&release(2, &other)));
    fleet.fail("p-other-1");
    fleet.settle();
    assert_eq!(view(&fleet).ahead_of_release(), ["web has the new version already"]);
}

#[test]
fn an_update_is_refused_if_a_copy_has_no_host_for_it() {
    let cache = json!({"stays": "a cache", "stays_for": "anonymous"});
    let uploads = json!({"stays": "a cache", "stays_for": "anonymous", "home": "mounts ./uploads"});
    let moved = json!({"volumes": ["data"], "constraints": on("h2")});
    for (old, new, is_renewed, remedy) in [
        (&cache, &uploads, false, Some("--renew-anon-volumes web")),
        (&cache, &uploads, true, None),
        (&json!({}), &json!({"home": "mounts ./uploads"}), false, None),
        (&json!({}), &json!({"constraints": on("h2")}), false, None),
        (&json!({}), &json!({"constraints": on("h9")}), false, Some("node ls")),
        (&json!({}), &json!({"reserved": {"millicpus": 9000}}), false, Some("node ls")),
        (&json!({"volumes": ["data"]}), &moved, false, Some("volume move")),
    ] {
        let mut fleet = Fleet::new(2);
        fleet.up(&json!({"web": {"replicas": 2, "placement": old}}));
        let before = fleet.state.clone();
        let change =
            Fleet::deployment(&json!({"web": {"replicas": 2, "version": 2, "placement": new}}));
        fleet.submit(&change);
        let Change::Up(mut sent) = change else { panic!("it is a deployment") };
        assert!(may_be_infeasible(&before.projects["p"], fleet.project(), &sent));
        sent.removed_first.extend(is_renewed.then(|| "web".to_owned()));
        match (check_feasible(before, "p", fleet.project(), &sent), remedy) {
            (Ok(()), None) => {}
            (Err(why), Some(remedy)) => assert!(why.to_string().contains(remedy), "{why}"),
            (result, _) => panic!("{new}: {result:?}"),
        }
    }
}

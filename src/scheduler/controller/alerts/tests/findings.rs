//! What counts as a problem.

use std::collections::BTreeMap;
use std::time::Duration;

use base::model::{MemberStatus, ServerHealth};
use fleet_types::alerts::AlertsView;
use fleet_types::standby::{Contact, Failover};
use fleet_types::{Disk, Health, Phase, Role, Sample, State, Version};
use planner::testing::{Fleet, shop};
use serde_json::json;

use crate::alerts::find::{Facts, OF_A_KIND_MAX, find};
use crate::alerts::records::{Alert, Kind, new_alert};

/// Makes each finding an alert at once.
#[derive(Default)]
struct Watch {
    members: BTreeMap<String, Option<MemberStatus>>,
    servers: Vec<ServerHealth>,
    lagging: Vec<String>,
    damage: base::model::DataFindings,
    nodes: Vec<std::sync::Arc<base::model::Node>>,
    open: Vec<Alert>,
    has_old_servers: bool,
    now: u64,
}

impl Watch {
    /// `KIND SUBJECT HOLD` for each finding.
    fn look(&mut self, state: &State) -> String {
        let facts = Facts {
            state,
            members: &self.members,
            servers: &self.servers,
            lagging: &self.lagging,
            damage: Some(&self.damage),
            server_nodes: &self.nodes,
            datacenters: &[],
            reports_sites: true,
            reports_standbys: !self.has_old_servers,
            now: self.now,
        };
        let found = find(facts, &self.open);
        self.open = found
            .iter()
            .map(|(subject, found)| new_alert(subject.clone(), found.text.clone(), 0))
            .collect();
        let lines = found.iter().map(|(subject, found)| {
            format!(
                "{} {}{}{} {:?}",
                subject.kind, subject.service, subject.host, subject.name, found.hold
            )
        });
        lines.collect::<Vec<_>>().join(", ")
    }
}

/// The kind and the text of each alert about a project.
pub(crate) fn of_services(state: &State) -> Vec<String> {
    let mut watch = Watch::default();
    watch.look(state);
    let alerts = watch.open.iter().filter(|alert| !alert.subject.project.is_empty());
    alerts.map(|alert| format!("{}, {}", alert.subject.kind, alert.text)).collect()
}

fn server(number: usize, is_silent: bool) -> ServerHealth {
    ServerHealth {
        id: String::new(),
        name: format!("h{number}"),
        address: String::new(),
        leader: number == 1,
        voter: true,
        status: None,
        version: String::new(),
        last_contact: Some(Duration::from_secs(if is_silent { 4 } else { 0 })),
        term: 1,
        last_log: 1,
        healthy: !is_silent,
        stable_since: 0,
    }
}

#[test]
fn no_step_of_a_deployment_update_scale_or_drain_is_a_problem() {
    let (mut fleet, mut watch, mut services) = (Fleet::new(3), Watch::default(), shop());
    for stage in 0..5 {
        match stage {
            1 => services["web"]["version"] = json!(2),
            2 => services["web"]["replicas"] = json!(7),
            3 => fleet.state.settings.entry("h3".to_owned()).or_default().is_drained = true,
            4 => services["web"]["replicas"] = json!(1),
            _ => {}
        }
        fleet.submit(&Fleet::deployment(&services));
        while fleet.step() {
            assert_eq!(watch.look(&fleet.state), "", "stage {stage}: {:?}", fleet.steps);
            // The hosts have not carried out their orders yet.
            let slow = State { statuses: BTreeMap::new(), ..fleet.state.clone() };
            assert_eq!(watch.look(&slow), "", "stage {stage}");
        }
    }
}

#[test]
fn a_job_that_hangs_is_a_problem_after_an_hour() {
    let (mut fleet, mut watch) = (Fleet::new(1), Watch::default());
    fleet.up(&json!({"job": {"cron": {"schedule": "*/30 * * * *", "zone": "UTC"}}}));
    let looks = [(); 3].map(|()| {
        fleet.wait(1800);
        watch.look(&fleet.state)
    });
    assert_eq!(looks, ["", "", "job_failed job 2s"]);
}

#[test]
fn a_host_is_down_unless_it_is_upgraded_or_drained() {
    let (mut fleet, mut watch) = (Fleet::new(3), Watch::default());
    fleet.up(&json!({ "db": { "placement": { "volumes": ["data"] } }, "web": { "replicas": 3 } }));
    let host = fleet.hosts("db");
    fleet.state.hosts.get_mut(&host).unwrap().is_away = true;
    fleet.cut(&[&host], 30);
    assert_eq!(watch.look(&fleet.state), format!("host_down {host} 60s"));
    fleet.state.hosts.get_mut(&host).unwrap().is_away = false;
    fleet.cut(&[&host], 30);
    let both = format!("host_down {host} 6s, too_few_copies db 5s");
    assert_eq!(watch.look(&fleet.state), both);
    assert_eq!(
        watch.open[1].text,
        format!("db of p has 0 of 1 replicas: p-db-1 waits for its host {host}")
    );
    fleet.drain(&host);
    assert_eq!(watch.look(&fleet.state), both, "a drain doesn't bring it back");
    assert_eq!(Watch::default().look(&fleet.state), "too_few_copies db 5s");
}

#[test]
fn servers_and_hosts_without_docker_are_watched_without_a_project() {
    for (count, silent, expected) in
        [(3, 0, false), (3, 1, true), (5, 1, false), (5, 2, true), (1, 0, false)]
    {
        let servers = (1..=count).map(|number| server(number, number > count - silent)).collect();
        let found = Watch { servers, ..Watch::default() }.look(&State::default());
        assert_eq!(found == "quorum_at_risk  6s", expected, "{silent} of {count}: {found}");
    }
    let servers = (1..=3).map(|number| server(number, false)).collect();
    let mut behind = Watch { servers, lagging: vec!["h3".to_owned()], ..Watch::default() };
    assert_eq!(behind.look(&State::default()), "quorum_at_risk  6s");
    let statuses =
        [Some(MemberStatus::Alive), Some(MemberStatus::Failed), Some(MemberStatus::Left), None];
    let members = ["a", "b", "c", "d"].map(str::to_owned).into_iter().zip(statuses).collect();
    let found = Watch { members, ..Watch::default() }.look(&State::default());
    assert_eq!(found, "host_down b 6s, host_down c 60s, host_down d 6s");
}

#[test]
fn a_copy_that_starts_again_ends_no_alert_until_it_works() {
    let (mut fleet, mut watch) = (Fleet::new(1), Watch::default());
    fleet.up(&json!({ "web": { "restart": "always" } }));
    for (health, restarts, is_crashing, expected) in [
        (Some(Health::Starting), 0, false, ""),
        (Some(Health::Unhealthy), 0, false, "too_few_copies web 5s"),
        (Some(Health::Starting), 0, false, "too_few_copies web 2s"),
        (Some(Health::Healthy), 0, false, ""),
        (None, 2, true, ""),
        (None, 3, false, ""),
        (None, 3, true, "crash_loop web 2s"),
        (None, 3, false, "crash_loop web 2s"),
        (None, 0, false, ""),
    ] {
        let report = fleet.report("p-web-1");
        (report.health, report.restarts, report.is_crashing) = (health, restarts, is_crashing);
        assert_eq!(watch.look(&fleet.state), expected, "{health:?} {restarts} {is_crashing}");
    }
    let report = fleet.report("p-web-1");
    (report.restarts, report.is_crashing, report.is_out_of_memory) = (9, true, true);
    assert_eq!(watch.look(&fleet.state), "out_of_memory web 2s");
}

#[test]
fn a_failed_job_and_a_failed_update_last_until_the_next_success() {
    let (mut fleet, mut watch) = (Fleet::new(1), Watch::default());
    fleet.up(&json!({ "job": { "cron": { "schedule": "* * * * *", "zone": "UTC" } } }));
    for (run, code, while_running, after) in
        [("p-job-1", 3, "", "job_failed job 2s"), ("p-job-2", 0, "job_failed job 2s", "")]
    {
        fleet.wait(60);
        assert_eq!(watch.look(&fleet.state), while_running);
        let report = fleet.report(run);
        (report.phase, report.exit_code) = (Phase::Exited, code);
        fleet.settle();
        assert_eq!(watch.look(&fleet.state), after);
    }
    for (number, failure, expected) in [(7, Some("x"), "update_failed 7 2s"), (8, None, "")] {
        let version = Version { number, failure: failure.map(Into::into), ..Version::default() };
        fleet.state.projects.get_mut("p").unwrap().history.push(version);
        assert_eq!(watch.look(&fleet.state), expected);
    }
    let failure = fleet_types::outcome::Outcome::failed([fleet_types::outcome::Obstacle::TimedOut]);
    fleet.state.projects.get_mut("p").unwrap().conclude_deployment(failure);
    assert_eq!(watch.look(&fleet.state), "update_failed 8 2s");
    fleet.state.projects.get_mut("p").unwrap().note_recovery();
    assert_eq!(watch.look(&fleet.state), "");
}

#[test]
fn a_disk_neither_flaps_nor_recovers_by_falling_silent() {
    let (mut state, mut watch) = (Fleet::new(1).state, Watch::default());
    let percents = [Some(89), Some(90), Some(89), None, Some(85), Some(84), Some(89), None];
    let found = percents.map(|percent| {
        state.samples.clear();
        if let Some(used) = percent {
            let sample: &mut Sample = state.samples.entry("h1".to_owned()).or_default();
            sample.host.disks.push(Disk { path: "/".to_owned(), used, free: 100 - used });
        }
        u8::from(watch.look(&state) == "disk_full h1/ 2s")
    });
    assert_eq!(found, [0, 1, 1, 1, 1, 0, 0, 0]);
}

#[test]
fn one_alert_stands_for_what_is_too_many_and_text_is_one_short_line() {
    let (mut state, mut watch) = (Fleet::new(200).state, Watch::default());
    state.live.remove("h99");
    watch.look(&state);
    state.live.retain(|host| host == "h1");
    state.hosts.get_mut("h1").unwrap().problem = Some("a\r\n\u{1b}\u{202e}é".repeat(999));
    for _ in 0..2 {
        assert!(watch.look(&state).contains("host_down h99 "));
        assert_eq!(watch.open.len(), OF_A_KIND_MAX + 1);
        assert_eq!(
            (watch.open[0].subject.kind, &*watch.open[0].text),
            (Kind::HostDown, "150 more of the kind host_down")
        );
    }
    let text = &watch.open[1].text;
    assert!(
        text.len() <= 400 && text.starts_with("host h1 can't run containers: a    éa"),
        "{text}"
    );
}

#[test]
fn a_problem_of_a_keyspace_is_one_alert_for_all_servers() {
    let mut watch = Watch::default();
    for (kind, expected) in [
        ("etcd-port", "update_failed etcd 600s"),
        ("etcd-nearly-full", "etcd_nearly_full  2s"),
        ("etcd-full", "etcd_full  2s, etcd_nearly_full  2s"),
        ("zookeeper-port", "update_failed zookeeper 600s"),
        ("zookeeper-nearly-full", "zookeeper_nearly_full  2s"),
        ("zookeeper-full", "zookeeper_full  2s, zookeeper_nearly_full  2s"),
        ("docker", ""),
    ] {
        let meta = [(format!("portolan-problem-{kind}"), "text".to_owned())].into();
        watch.nodes = vec![base::model::Node { meta, ..Default::default() }.into(); 3];
        assert_eq!(watch.look(&State::default()), expected);
    }
}

#[test]
fn a_service_should_have_one_primary_and_a_new_one_is_reported() {
    let (mut fleet, mut watch) = (Fleet::new(2), Watch::default());
    fleet.up(&json!({"db": {"replicas": 2, "primary": {}}}));
    fleet.state.journals.clear();
    for (seconds, terms, expected) in [
        (0, [0, 0], "no_primary db 120s"),
        (0, [1, 0], ""),
        (0, [0, 0], "no_primary db 10s"),
        (0, [0, 2], "primary_changed dbp-db-2 2s"),
        (60, [0, 2], ""),
        (0, [1, 2], "two_primaries db 10s"),
    ] {
        for (name, term) in ["p-db-1", "p-db-2"].into_iter().zip(terms) {
            fleet.report(name).role =
                Some(if term > 0 { Role::Primary { term } } else { Role::Replica });
        }
        fleet.state.now += seconds;
        planner::plan(&fleet.state, ["p"], 1)[0].apply_to(&mut fleet.state);
        watch.now = fleet.state.now;
        assert_eq!(watch.look(&fleet.state), expected, "{terms:?}");
    }
    assert!(watch.open[0].text.ends_with("p-db-2 has taken over last, and gets the connections"));
    fleet.state.live.remove("h1");
    assert!(!watch.look(&fleet.state).contains("primar"));
}

#[test]
fn damage_is_an_alert_with_host_and_file_until_its_server_reports_none() {
    use base::model::{DataFinding, FindingKind};

    let state = State::default();
    let mut watch = Watch::default();
    let kind = FindingKind::Healed { time: 0, what: "it is missing".to_owned() };
    watch.damage.found =
        vec![DataFinding { server: "h2".to_owned(), file: "/1.wal".to_owned(), kind }];
    assert_eq!(watch.look(&state), "disk_damaged h2/1.wal 2s");

    watch.damage.found.clear();
    watch.damage.silent.push("h2".to_owned());
    assert_eq!(watch.look(&state), "disk_damaged h2/1.wal 2s");

    watch.damage.silent.clear();
    watch.damage.found.push(DataFinding::disagreement(vec!["h1".to_owned(), "h2".to_owned()]));
    assert_eq!(watch.look(&state), "replicas_differ  2s");

    // Neither of these blames a disk.
    let way_out = base::model::WayOut::Join;
    let kinds = [
        FindingKind::SetAside { last: 9, is_certain: true },
        FindingKind::Leaderless { silent: Vec::new(), way_out, text: String::new() },
    ];
    let found =
        kinds.map(|kind| DataFinding { server: "h2".to_owned(), file: "/copy".to_owned(), kind });
    watch.damage.found = found.into();
    assert_eq!(watch.look(&state), "replicas_differ h2/copy 2s");
}

#[test]
fn the_alert_for_a_site_outlasts_the_removal_of_its_last_entry_host() {
    let (mut fleet, mut watch) = (Fleet::new(2), Watch::default());
    let route = json!({"host": "a.b", "network": "n", "target": "web.n", "port": 80, "tls": "off"});
    fleet.up(&json!({"web": {"replicas": 0, "routes": [route]}}));
    assert_eq!(watch.look(&fleet.state), "");

    fleet.cut(&["h1"], 30);
    assert_eq!(watch.look(&fleet.state), "host_down h1 6s, site_unreachable a.b 12s");
    fleet.state.hosts.remove("h1");
    assert!(watch.look(&fleet.state).contains("site_unreachable a.b"));
}

#[test]
fn a_site_whose_copies_have_all_exited_is_unreachable_unless_it_was_stopped() {
    let (mut fleet, mut watch) = (Fleet::new(1), Watch::default());
    let route = json!({"host": "a.b", "network": "n", "target": "web.n", "port": 80, "tls": "off"});
    let services = json!({"web": {"replicas": 2, "routes": [route]}});
    fleet.up(&services);
    let looks = ["p-web-1", "p-web-2"].map(|copy| {
        fleet.report(copy).phase = Phase::Exited;
        watch.look(&fleet.state)
    });
    assert_eq!(looks, ["", "site_unreachable a.b 12s"]);

    fleet.up(&services);
    fleet.change(&serde_json::from_value(json!({"stop": ["web"]})).unwrap());
    assert_eq!(watch.look(&fleet.state), "");
}

#[test]
fn the_alert_of_a_standby_lasts_until_it_is_ready() {
    let (mut fleet, mut watch) = (Fleet::new(3), Watch::default());
    fleet.up_with_ready_standby(None);
    assert_eq!(watch.look(&fleet.state), "");

    fleet.standby_report("h1").is_late = true;
    assert_eq!(watch.look(&fleet.state), "standby_late  120s");
    assert_eq!(Watch { has_old_servers: true, ..Watch::default() }.look(&fleet.state), "");

    fleet.standby_report("h2").error = Some("its disk is full".to_owned());
    assert_eq!(watch.look(&fleet.state), "standby_failed  30s, standby_late  2s");

    fleet.standby_report("h1").is_late = false;
    fleet.standby_report("h2").error = None;
    assert_eq!(watch.look(&fleet.state), "");

    // A first snapshot gets more time than a standby that nothing replaces.
    let former = fleet.state.standbys.get_mut("p").unwrap().standby.take();
    assert_eq!(watch.look(&fleet.state), "standby_missing  120s");
    fleet.state.standbys.get_mut("p").unwrap().candidate = former;
    assert_eq!(watch.look(&fleet.state), "standby_missing  1800s");
}

#[test]
fn a_standby_asks_for_a_command_only_if_it_does_not_take_over() {
    for (max_loss_ms, asks) in [(None, true), (Some(30_000), false)] {
        let mut fleet = Fleet::new(3);
        fleet.up_with_ready_standby(max_loss_ms);
        fleet.state.live.remove("h1");
        fleet.standby_report("h2").contact = Contact::Missed;
        let found = Watch::default().look(&fleet.state);
        assert_eq!(found.contains("failover_needed  15s"), asks, "{found}");
    }
}

#[test]
fn the_alert_of_a_failover_to_a_standby_has_the_time_of_the_snapshot() {
    let (mut fleet, mut watch) = (Fleet::new(3), Watch { now: 100, ..Watch::default() });
    fleet.up_with_ready_standby(None);
    let failover = Failover { from: "h3".into(), at: 99, as_of_ms: 5000, ..Failover::default() };
    fleet.state.standbys.get_mut("p").unwrap().failover = Some(failover);
    assert_eq!(watch.look(&fleet.state), "failed_over h399 2s");
    assert!(watch.open[0].text.contains("1970-01-01 00:00:05 UTC"), "{:?}", watch.open);

    // An older command line decodes only `alerts`.
    let view = AlertsView::new(Vec::new(), watch.open.clone());
    assert_eq!(view.alerts, []);
    assert_eq!(view.merged().alerts, watch.open);

    watch.now += 600;
    assert_eq!(watch.look(&fleet.state), "");
}

//! Rebalancing, with the leader's real pace.

use std::time::Duration;

use fleet_types::{ContainerUse, Occasion, RolloutStatus, Sample, Wanted};
use serde_json::{Value, json};

use crate::testing::Fleet;
use crate::usage_history::{Moment, Occasions};

/// A fleet in which each copy of `busy` uses a processor, of the four that a host has.
struct Watched {
    fleet: Fleet,
    occasions: Occasions,
    now: Moment,
}

impl Watched {
    /// The last host comes after the others have all containers.
    fn with_new_host(count: usize, services: &Value) -> Self {
        let (mut fleet, new) = (Fleet::new(count), format!("h{count}"));
        fleet.cut(&[&new], 60);
        fleet.up(services);
        fleet.bring_back(&new);
        Self { fleet, occasions: Occasions::default(), now: Moment::default() }
    }

    /// One second, up to the first plan. `other` is what h1 uses besides its containers.
    fn look(&mut self, other: u64) {
        let state = &mut self.fleet.state;
        (self.now, state.now) = (self.now + Duration::from_secs(1), state.now + 1);
        for host in state.hosts.keys() {
            let mut sample = Sample::default();
            let instances = state.assignments["p"]
                .get(host)
                .into_iter()
                .flat_map(|assignment| &assignment.instances);
            let busy = instances.filter(|(_, instance)| instance.service == "busy");
            let used = ContainerUse { millicpus: 1000, ..ContainerUse::default() };
            let busy = sample
                .containers
                .entry("p".to_owned())
                .or_insert(busy.map(|(name, _)| (name.clone(), used.clone())).collect());
            sample.host.millicpus =
                10 + 1000 * busy.len() as u64 + if host == "h1" { other } else { 0 };
            state.samples.insert(host.clone(), sample);
        }
        state.occasion = self.occasions.look(state, self.now);
        if !state.occasion.projects.is_empty() {
            self.fleet.step();
        }
        self.fleet.state.occasion = Occasion::default();
    }

    fn pass(&mut self, seconds: u64, other: u64) {
        for _ in 0..seconds {
            self.look(other);
            if self.fleet.progress().is_busy {
                self.fleet.settle();
            }
        }
    }
}

fn web(replicas: u32) -> Value {
    json!({"replicas": replicas, "restart": "always"})
}

#[test]
fn only_a_replica_with_empty_volumes_is_rebalanced_and_it_stops_first() {
    for (is_empty, hosts) in [(true, "h1 h2"), (false, "h1 h1")] {
        let mut service = web(2);
        service["placement"] = json!({"stays": "has one", "stays_for": "anonymous"});
        let mut watched = Watched::with_new_host(2, &json!({"web": service}));
        for container in ["p-web-1", "p-web-2"] {
            watched.fleet.report_volume(container, is_empty);
        }
        watched.pass(120, 0);
        assert_eq!(watched.fleet.hosts("web"), hosts);
        assert_eq!(watched.fleet.ordered(Wanted::Prepare).len(), usize::from(is_empty));
    }
}

#[test]
fn a_new_host_gets_its_share_one_copy_at_a_time_and_then_nothing_moves() {
    let mut watched = Watched::with_new_host(3, &json!({"web": web(9)}));
    watched.fleet.state.projects.get_mut("p").unwrap().timeout = Some(0);
    watched.pass(30, 0);
    watched.look(0);
    watched.fleet.step();
    let instances = watched.fleet.state.assignments["p"]
        .values()
        .flat_map(|assignment| assignment.instances.values());
    let timeouts: Vec<_> = instances
        .filter(|instance| instance.wanted == Wanted::Remove)
        .map(|instance| instance.options.timeout)
        .collect();
    assert_eq!(timeouts, [None], "the --timeout of an earlier command would cut requests off");
    watched.pass(3600, 0);
    let fleet = &watched.fleet;
    assert_eq!(fleet.hosts("web"), "h1 h1 h1 h2 h2 h2 h3 h3 h3");
    let times: Vec<_> =
        fleet.journal().iter().map(|entry| entry.split(" p-").next().unwrap().to_owned()).collect();
    assert_eq!(times, ["31 rebalance", "41 rebalance", "51 rebalance"]);
    // The old copy is removed in a later step than that which starts the new one.
    assert_eq!(fleet.ordered(Wanted::Retire), fleet.ordered(Wanted::Remove));
    assert!(fleet.steps.iter().all(|step| step.len() == 1 || !step.concat().contains("Remove")));
}

#[test]
fn a_busy_host_gives_no_copy_that_it_would_get_back() {
    for (replicas, moves) in [(6, 2), (9, 3), (12, 4)] {
        let mut watched = Watched::with_new_host(3, &json!({"web": web(replicas)}));
        watched.pass(90, 3800);
        watched.pass(1800, 0);
        let journal = watched.fleet.journal();
        assert_eq!(watched.fleet.hosts("web").matches("h3").count(), moves);
        assert_eq!(journal.len(), moves, "{journal:?}");
    }
}

#[test]
fn what_could_lose_data_or_requests_stays() {
    let with = |extra: Value| {
        let mut service = web(2);
        service.as_object_mut().unwrap().extend(extra.as_object().unwrap().clone());
        service
    };
    let services = json!({
        "anonymous": with(json!({"placement": {"stays": "has an anonymous volume"}})),
        "named": with(json!({"placement": {"volumes": ["data"]}})),
        "refuses": with(json!({"upkeep": {"rebalances": false}})),
        "dnsrr": with(json!({"reach": {"is_dnsrr": true}})),
        "stops": with(json!({"update": {"stops_first": true}})),
        "task": {"replicas": 2},
        "only": web(1),
        "together": {"upkeep": {"rebalances": true}},
        "willing": {"upkeep": {"rebalances": true}, "placement": {"spreads": true}},
    });
    let mut watched = Watched::with_new_host(2, &services);
    watched.fleet.state.options.rebalances = false;
    watched.pass(100, 0);
    assert_eq!(watched.fleet.journal(), [""; 0]);
    watched.fleet.state.options.rebalances = true;
    watched.pass(300, 0);
    assert_eq!(watched.fleet.journal(), ["101 rebalance p-willing-1"]);
}

#[test]
fn single_copies_that_lost_their_host_fill_it_again() {
    let spread = json!({"restart": "always", "placement": {"spreads": true}});
    let services: serde_json::Map<_, _> =
        (1..=9).map(|number| (format!("s{number}"), spread.clone())).collect();
    let mut watched = Watched::with_new_host(4, &services.into());
    watched.fleet.drain("h4");
    watched.fleet.cut(&["h3"], 60);
    watched.fleet.bring_back("h3");
    watched.pass(180, 0);
    let counts: Vec<_> = watched.fleet.state.assignments["p"]
        .values()
        .map(|assignment| assignment.instances.len())
        .collect();
    assert_eq!(counts, [3, 3, 3]);
}

#[test]
fn a_project_is_not_taken_apart_and_comes_home_after_a_failure() {
    let mut services: serde_json::Map<_, _> =
        (1..=5).map(|number| (format!("s{number}"), web(1))).collect();
    services.insert("pair".to_owned(), web(2));
    let mut watched = Watched::with_new_host(3, &services.into());
    watched.pass(700, 0);
    assert_eq!(watched.fleet.journal(), [""; 0]);
    watched.fleet.cut(&["h1"], 60);
    watched.pass(10, 0);
    watched.fleet.bring_back("h1");
    watched.pass(3600, 0);
    for number in 1..=5 {
        assert_eq!(watched.fleet.hosts(&format!("s{number}")), "h1");
    }
}

#[test]
fn an_only_replica_that_moves_home_leaves_its_container_behind() {
    let mut watched = Watched::with_new_host(3, &json!({"web": web(1)}));
    watched.fleet.cut(&["h1"], 60);
    watched.fleet.bring_back("h1");

    let mut is_kept = Vec::new();
    for _ in 0..3600 {
        watched.look(0);
        if watched.fleet.progress().is_busy {
            watched.fleet.step();
        }
        let all =
            watched.fleet.state.assignments["p"].values().flat_map(|own| own.instances.values());
        let removed = all.filter(|instance| instance.wanted == Wanted::Remove);
        is_kept.extend(removed.map(|instance| instance.options.keeps_container));
    }
    is_kept.dedup();
    assert_eq!((watched.fleet.hosts("web").as_str(), is_kept), ("h1", vec![true]));
}

#[test]
fn single_copies_that_an_earlier_release_has_spread_stay() {
    let mut services = json!({"a": web(1), "b": web(1), "c": web(1)});
    let deploy = |services: &mut Value, spreads| {
        for service in services.as_object_mut().unwrap().values_mut() {
            service["placement"] = json!({"spreads": spreads});
        }
        services.clone()
    };
    let mut watched = Watched::with_new_host(4, &deploy(&mut services, true));
    watched.fleet.up(&deploy(&mut services, false));
    watched.pass(700, 0);
    assert_eq!((watched.fleet.steps.len(), watched.fleet.state.assignments["p"].len()), (0, 3));
}

#[test]
fn zones_come_before_hosts() {
    let mut watched = Watched::with_new_host(4, &json!({"web": web(1)}));
    for (host, zone) in [("h1", "east"), ("h2", "west"), ("h3", "west"), ("h4", "west")] {
        watched.fleet.label(host, zone);
    }
    watched.fleet.cut(&["h1"], 60);
    let mut service = web(6);
    service["placement"] = json!({"spread_over": [{"label": "zone"}]});
    watched.fleet.up(&json!({"web": service}));
    watched.fleet.bring_back("h1");
    watched.pass(1800, 0);
    assert_eq!(watched.fleet.hosts("web"), "h1 h1 h1 h2 h3 h4");
    assert_eq!(watched.fleet.journal().len(), 3);
}

#[test]
fn an_overloaded_host_gives_a_copy_and_gets_it_back_only_when_it_has_room() {
    let mut watched = Watched::with_new_host(2, &json!({"busy": web(2)}));
    watched.pass(700, 0);
    assert_eq!(
        (watched.fleet.hosts("busy"), watched.fleet.journal().len()),
        ("h1 h2".to_owned(), 1)
    );
    watched.pass(20, 2900);
    watched.pass(200, 0);
    assert_eq!(watched.fleet.journal().len(), 1, "a short peak moves nothing");
    watched.pass(3600, 2500);
    assert_eq!(
        (watched.fleet.hosts("busy"), watched.fleet.journal().len()),
        ("h2 h2".to_owned(), 2)
    );
    let reason = &watched.fleet.state.journals["p"].entries[1].reason;
    assert!(reason.contains("h1 uses 8") && reason.contains("% of its CPUs"), "{reason}");
    watched.pass(3600, 0);
    assert_eq!(
        (watched.fleet.hosts("busy"), watched.fleet.journal().len()),
        ("h1 h2".to_owned(), 3)
    );
}

#[test]
fn a_copy_stays_if_its_successor_fails_and_the_service_rests() {
    let mut watched = Watched::with_new_host(2, &json!({"web": web(4)}));
    watched.pass(30, 0);
    watched.look(0);
    let status = watched.fleet.state.statuses.get_mut("p").unwrap().get_mut("h2").unwrap();
    let rollout_status =
        status.reports.get_mut("p-web-4").unwrap().rollout_status.as_mut().unwrap();
    rollout_status.1 = RolloutStatus::Failed("is unhealthy".into());
    watched.pass(1700, 0);
    assert_eq!(watched.fleet.hosts("web"), "h1 h1 h1 h1");
    assert_eq!(watched.fleet.journal(), ["31 rebalance p-web-4", "32 stay p-web-4"]);
    assert_eq!(watched.fleet.ordered(Wanted::Remove), ["web-4"]);
    watched.pass(200, 0);
    assert_eq!(watched.fleet.hosts("web"), "h1 h1 h2 h2");
}

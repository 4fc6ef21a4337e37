//! `x-autoscale`, in simulated time.

use std::time::Duration;

use fleet_types::api::Change;
use fleet_types::{ContainerUse, Sample, Summary};
use serde_json::{Value, json};

use crate::plan::mix;
use crate::testing::{Fleet, MIDNIGHT};
use crate::usage_history::{Demands, Moment};
use fleet_commands::{Given, apply};

/// The load for which one copy is enough, in thousandths of a processor.
const TARGET: u64 = 600;

struct Loaded {
    fleet: Fleet,
    demands: Demands,
    now: Moment,
    /// The host that sends no samples.
    silent: &'static str,
}

fn web(min: u32, max: u32, limit: Option<u64>) -> Value {
    let rule = json!({"min": min, "max": max, "millicpus": TARGET, "millicpus_max": limit});
    json!({"web": {"replicas": min, "upkeep": {"autoscale": rule}}})
}

impl Loaded {
    fn new(hosts: usize, services: &Value) -> Self {
        let mut fleet = Fleet::new(hosts);
        fleet.up(services);
        Self { fleet, demands: Demands::default(), now: Moment::default(), silent: "" }
    }

    fn copies(&self) -> u64 {
        self.fleet.state.projects["p"].services["web"].replicas.into()
    }

    /// So many seconds later, each copy has used what `of` says for its number.
    fn look(&mut self, seconds: u64, of: impl Fn(u32) -> u64) {
        let state = &mut self.fleet.state;
        (self.now, state.now) = (self.now + Duration::from_secs(seconds), state.now + seconds);
        let hosts = state.assignments["p"].iter().filter(|(host, _)| *host != self.silent);
        let samples = hosts.map(|(host, assignment)| {
            let used = |number| ContainerUse { millicpus: of(number), ..ContainerUse::default() };
            let all = assignment
                .instances
                .iter()
                .map(|(name, instance)| (name.clone(), used(instance.number)));
            (
                host.clone(),
                Sample {
                    containers: [("p".to_owned(), all.collect())].into(),
                    ..Sample::default()
                },
            )
        });
        state.samples = samples.collect();
        if !self.demands.look(state, self.now).is_empty() {
            self.fleet.settle();
        }
    }

    /// The copies share a load evenly.
    fn bear(&mut self, seconds: u64, load: u64) -> u64 {
        for _ in 0..seconds {
            let limit = self.fleet.state.projects["p"].services["web"]
                .upkeep
                .autoscale
                .unwrap()
                .millicpus_max;
            let each = (load / self.copies()).min(limit.unwrap_or(u64::MAX));
            self.look(1, |_| each);
        }
        self.copies()
    }
}

#[test]
fn copies_come_at_once_and_go_after_two_quiet_minutes() {
    let mut loaded = Loaded::new(3, &web(2, 20, None));
    assert_eq!([loaded.bear(60, 1300), loaded.bear(2, 9000), loaded.bear(60, 600)], [2, 2, 2]);
    assert_eq!(
        [loaded.bear(3, 6000), loaded.bear(300, 6000), loaded.bear(3, 60_000)],
        [10, 10, 20]
    );
    assert_eq!([loaded.bear(120, 600), loaded.bear(1, 600)], [20, 2]);
    let reasons: Vec<_> =
        loaded.fleet.state.journals["p"].entries.iter().map(|entry| &entry.reason).collect();
    assert_eq!(
        reasons[0],
        "from 2 to 10 replicas: 2 replicas use 6.00 CPUs, and each should use 0.60 CPUs"
    );
    assert_eq!((reasons.len(), loaded.fleet.hosts("web").len()), (3, "h1 h2".len()));
}

#[test]
fn throttled_copies_grow_in_large_steps_and_a_hungry_start_causes_none() {
    let mut loaded = Loaded::new(3, &web(2, 50, Some(1000)));
    assert_eq!(
        [loaded.bear(10, 600), loaded.bear(9, 12_000), loaded.bear(200, 12_000)],
        [2, 24, 20]
    );
    let mut loaded = Loaded::new(3, &web(2, 50, Some(1000)));
    assert_eq!(loaded.bear(3, 1800), 3);
    (0..50).for_each(|_| loaded.look(1, |number| if number > 2 { 1000 } else { 600 }));
    assert_eq!(loaded.copies(), 3);
}

#[test]
fn neither_missing_samples_nor_a_new_leader_nor_a_command_removes_a_copy() {
    let mut loaded = Loaded::new(3, &web(2, 20, None));
    assert_eq!(loaded.bear(30, 3600), 6);
    loaded.silent = "h2";
    assert_eq!([loaded.bear(600, 0), loaded.bear(3, 7200)], [6, 8]);
    loaded.bear(1, 0);
    let problems = Summary::of(&loaded.fleet.state).problems;
    assert!(problems.concat().contains("h2 sends no measurements"), "{problems:?}");
    loaded.silent = "";
    assert_eq!(loaded.bear(100, 0), 8);
    loaded.demands = Demands::default();
    let mut changed = web(2, 20, None);
    changed["web"]["version"] = 2.into();
    loaded.fleet.up(&changed);
    loaded.fleet.change(&Change::Rollback(None));
    assert_eq!((loaded.bear(100, 0), loaded.fleet.project().history.len()), (8, 3));
    let scale = |count| Change::Scale([("web".to_owned(), count)].into());
    let given = Given { first: fleet_types::Project::default(), now: 0, blob: &|_| None };
    let refusal = apply(&loaded.fleet.state, "p", &scale(21), &given).err().unwrap();
    assert!(refusal.to_string().contains("between 2 and 20"));
    loaded.fleet.change(&scale(12));
    assert_eq!([loaded.bear(120, 0), loaded.bear(1, 0)], [12, 2]);
}

#[test]
fn an_unhealthy_copy_of_a_dependency_holds_no_new_copy_back() {
    let mut services = web(2, 20, None);
    services["api"] = json!({"replicas": 3});
    services["web"]["depends_on"] = json!({"api": {"condition": "healthy"}});
    let mut loaded = Loaded::new(3, &services);
    loaded.fleet.report("p-api-1").health = Some(fleet_types::Health::Unhealthy);
    loaded.bear(3, 4 * TARGET);
    assert_eq!(loaded.fleet.ordered(fleet_types::Wanted::Run).last().unwrap(), "web-3 web-4");
}

#[test]
fn a_load_that_keeps_coming_back_keeps_its_copies() {
    let mut loaded = Loaded::new(3, &web(2, 20, None));
    for _ in 0..12 {
        loaded.bear(30, 6000);
        loaded.bear(210, 0);
    }
    assert_eq!(
        loaded.fleet.journal(),
        ["3 scale_up web", "151 scale_down web", "243 scale_up web"]
    );
}

#[test]
fn two_thousand_copies_on_a_thousand_hosts_become_five_thousand_in_one_step_and_back() {
    let mut loaded = Loaded::new(1000, &web(2000, 9000, None));
    let counts = |loaded: &Loaded| {
        let counts = || {
            loaded.fleet.state.assignments["p"]
                .values()
                .map(|assignment| assignment.instances.len())
        };
        (counts().count(), counts().min().unwrap(), counts().max().unwrap())
    };
    loaded.bear(3, 5000 * TARGET);
    assert_eq!(counts(&loaded), (1000, 5, 5));
    (0..5).for_each(|_| loaded.look(30, |_| TARGET * 2 / 5));
    assert_eq!((counts(&loaded), loaded.fleet.journal().len()), ((1000, 2, 2), 2));
}

/// Plays the load of each minute, with samples that are off by up to a tenth.
fn assert_no_oscillation(name: &str, minutes: &[u64], turns_max: usize) {
    let mut loaded = Loaded::new(3, &web(2, 30, None));
    let (mut changes, mut short, mut had, mut needed) = (Vec::new(), 0, 0, 0);
    for (second, load) in (0..).step_by(2).zip(minutes.iter().flat_map(|load| [*load; 30])) {
        let before = loaded.copies();
        loaded.look(2, |_| load * (900 + mix(second, name) % 201) / 1000 / before);
        changes.extend(
            (loaded.copies() != before)
                .then_some((loaded.fleet.state.now - MIDNIGHT, loaded.copies() > before)),
        );
        short += 2 * u64::from(load * 100 > before * TARGET * 125);
        (had, needed) = (had + before, needed + load.div_ceil(TARGET).max(2));
    }
    let turns: Vec<_> = changes.windows(2).filter(|pair| pair[0].1 != pair[1].1).collect();
    let relapses: Vec<_> = turns
        .iter()
        .filter(|turn| turn[1].1 && turn[1].0 - turn[0].0 < 300)
        .map(|turn| turn[1].0)
        .collect();
    println!(
        "{name}: {} changes, {} turns, {} copies back within five minutes; {short} s short by a quarter; {} % of the needed copies",
        changes.len(),
        turns.len(),
        relapses.len(),
        had * 100 / needed
    );
    assert!(
        turns.len() <= turns_max && relapses.windows(2).all(|pair| pair[1] - pair[0] > 3600),
        "{changes:?}"
    );
    assert!(short < 60 && had * 100 < needed * 125);
}

#[test]
fn a_day_shows_no_oscillation() {
    assert_no_oscillation("at the edge of nine copies", &[9 * TARGET + 1; 180], 0);

    // The copies that each hour needs: a quiet night, a slow rise, and two rushes.
    let hours = [3, 2, 2, 2, 2, 2, 3, 4, 5, 6, 6, 7, 7, 8, 16, 18, 9, 8, 10, 20, 22, 11, 6, 4, 3];
    let mut minutes = Vec::new();
    for pair in hours.windows(2) {
        minutes.extend(
            (0..60).map(|minute| (pair[0] * (60 - minute) + pair[1] * minute) * TARGET / 60),
        );
    }
    assert_no_oscillation("two rushes", &minutes, 5);
}

//! Runs the first 40 seeds, and tests that a seed can be replayed.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::process::{Command, Output};

fn simulate(arguments: &[&str]) -> Output {
    let output = Command::new(env!("CARGO_BIN_EXE_portolan-sim")).args(arguments).output();
    output.expect("the simulation runs")
}

/// Runs a seed and returns its outcome as one line of JSON.
fn run_seed(seed: u64) -> String {
    let output = simulate(&["one", "--json", "--seed", &seed.to_string()]);
    let text = String::from_utf8(output.stdout).expect("the output is UTF-8");
    assert!(text.contains("\"trace\""), "seed {seed}: {text}");
    text
}

/// Checks that these seeds pass, and that each of these features has acted in them.
/// One of ten seeds tests etcd's API, and one ZooKeeper's.
fn check_seeds(seeds: RangeInclusive<u64>, features: &[&str]) {
    let (from, count) = (seeds.start().to_string(), seeds.count().to_string());
    let etcd = ["etcd_transactions", "etcd_watches", "etcd_leases_ended"];
    let zookeeper = ["zookeeper_events", "zookeeper_moves"];
    check_run(&["--from", &from, "--seeds", &count], &[features, &etcd, &zookeeper].concat());
}

/// Checks that the seeds that `choice` selects pass, and that each of these features has acted in them.
fn check_run(choice: &[&str], features: &[&str]) {
    let output = simulate(&[&["run", "--jobs", "1"], choice].concat());
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{text}{}", String::from_utf8_lossy(&output.stderr));
    let (_, counts) = text.rsplit_once("seeds with ").expect("the last line has the totals");
    let counts: BTreeMap<&str, u64> = serde_json::from_str(counts).expect("the counts are a map");
    for feature in features {
        assert!(counts.contains_key(feature), "no seed has {feature}: {text}");
    }
}

#[test]
fn seeds_1_to_10_pass_with_jobs_moves_and_a_lost_home() {
    check_seeds(1..=10, &["homes_replaced", "job_runs", "volume_moves"]);
}

#[test]
fn seeds_11_to_20_pass_with_autoscaling_and_jobs() {
    check_seeds(11..=20, &["copies_scaled_down", "job_runs", "runs_with_own_volumes"]);
}

#[test]
fn seeds_21_to_30_pass_with_moves() {
    check_seeds(21..=30, &["effects_predicted", "volume_moves", "zookeeper_sessions_ended"]);
}

#[test]
fn seeds_31_to_40_pass_with_autoscaling_jobs_moves_and_routines() {
    check_seeds(
        31..=40,
        &[
            "conversions",
            "copies_scaled_down",
            "job_runs",
            "volume_moves",
            "zookeeper_sessions_ended",
        ],
    );
}

#[test]
fn living_hosts_keep_their_containers_when_many_fall_silent() {
    let outcome = run_seed(59);
    assert!(outcome.contains(r#""wrong":[]"#) && outcome.contains("slow_steps"), "{outcome}");
}

#[test]
fn nothing_runs_on_lost_data_or_twice() {
    let outcome = run_seed(60);
    assert!(outcome.contains(r#""wrong":[]"#), "{outcome}");
    for feature in ["disks_lost", "disks_set_back", "_pruned", "jobs_cut_off", "workers_rebooted"] {
        assert!(outcome.contains(feature), "the seed has no {feature}");
    }
}

/// In seed 810, a standby ends and another begins while the host with the lost writes is away.
#[test]
fn a_standby_keeps_its_promises_under_faults() {
    let outcomes = [50, 130, 810].map(run_seed);
    for outcome in &outcomes {
        assert!(outcome.contains(r#""wrong":[]"#), "{outcome}");
    }
    for feature in ["standby_automatic_failovers", "standby_lost_writes"] {
        assert!(outcomes.iter().any(|outcome| outcome.contains(feature)), "no seed has {feature}");
    }
}

#[test]
fn recovery_loses_only_the_writes_that_a_command_has_named() {
    let features = ["recovery_damages", "recovery_set_backs", "recovery_copies"];
    check_run(&["--recovery", "--seeds", "7"], &features);
}

/// The trace, operations, faults and verdict must be byte-identical in every run. In seed 7, the comparison of the
/// replicas must find one that has lost a key. In seed 2306, a former single voter must follow a recovered leader.
#[test]
fn a_seed_replays_to_the_same_trace() {
    let mut traces = BTreeSet::new();
    for seed in [3, 4, 7, 8, 2306] {
        let outcome = run_seed(seed);
        assert_eq!(outcome, run_seed(seed), "seed {seed}");
        assert!(outcome.contains(r#""wrong":[]"#), "{outcome}");
        assert!(seed != 7 || outcome.contains("odd_replicas_found"), "{outcome}");

        let (_, trace) = outcome.split_once("\"trace\"").expect("it has a trace");
        assert!(traces.insert(trace.to_owned()), "seed {seed} has the trace of another");
    }
}

/// In this seed, a follower gets a snapshot that ends before its log does.
#[test]
fn a_snapshot_does_not_hide_later_entries() {
    let outcome = run_seed(2265);
    assert!(outcome.contains(r#""wrong":[]"#), "{outcome}");
}

/// In this seed, three of four servers on long links must agree on a candidate.
#[test]
fn a_bare_majority_elects_a_leader_in_time() {
    let outcome = run_seed(1641);
    assert!(outcome.contains(r#""wrong":[]"#), "{outcome}");
}

#[test]
fn rare_coincidences_pass() {
    for (seed, what) in [
        (206, "a server follows after accept-loss, although its term has had another leader"),
        (277, "a snapshot heals an odd replica before the comparison"),
        (757, "an odd replica is reported once, although two comparisons find it"),
        (1610, "a failover just after the data has moved out leaves the writes as old data"),
        (1796, "a server with commits of its own that wins an election goes on"),
        (1957, "a snapshot stays, although the write of the superblock fails"),
        (2203, "a snapshot takes an odd replica past the comparison's mark"),
        (2254, "a container that crashes during its restart is started"),
        (11666, "a new leader doesn't pass on a commit that it has only heard of"),
        (15796, "a non-voter with a short log notices that its leader has won the same term again"),
        (
            25076,
            "accept-loss gives up no more than the advice has named, although a server stops just then",
        ),
    ] {
        let outcome = run_seed(seed);
        assert!(outcome.contains(r#""wrong":[]"#), "{what}: {outcome}");
    }
}

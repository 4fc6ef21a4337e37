//! Runs every workload briefly against real Portolan processes, with kills, pauses and partitions
//! at seeded times. Then it runs the key-value workload with disk faults, clock skew and resource
//! limits, if the machine supports them.
//!
//! A workspace build puts the Portolan binary next to this test; otherwise `PORTOLAN_TEST_BINARY`
//! must name it. `PORTOLAN_JEPSEN_SECONDS` sets how long faults are injected in each run.

use std::io::Write as _;
use std::path::Path;
use std::time::Duration;

use portolan_jepsen::lab::LabError;
use portolan_jepsen::lab::clock::{Clock, ClockKind};
use portolan_jepsen::lab::disk::Disk;
use portolan_jepsen::lab::network::Network;
use portolan_jepsen::lab::pressure::Group;
use portolan_jepsen::nemesis::Kind as FaultKind;
use portolan_jepsen::run::{Settings, run};
use portolan_jepsen::targets::{Kind, find_binary};
use portolan_jepsen::workloads::Workload;

/// How long faults are injected in each run, in seconds.
const SECONDS: u64 = 12;
/// The seed of the first run. Each later run uses the next seed.
const SEED: u64 = 1;

/// The faults that every workload must tolerate.
const DEFAULT_FAULTS: [FaultKind; 3] = [FaultKind::Kill, FaultKind::Pause, FaultKind::Partition];

/// The workload and the fault kinds of a run.
type Run = (Workload, Vec<FaultKind>);

#[test]
fn every_workload_is_valid_under_kill_pause_and_partition() {
    check_runs(Kind::Ours, 200, runs);
}

#[test]
fn transactions_watches_and_leases_of_etcd_are_valid_under_kill_pause_and_partition() {
    let runs =
        [Workload::Events, Workload::Session].map(|workload| (workload, DEFAULT_FAULTS.to_vec()));
    check_runs(Kind::OursEtcd, 200, |_| runs.into());
}

/// `rate` limits the requests in a second, so that other tests have a processor too. `make long NAME=jepsen` has no limit.
fn check_runs(target: Kind, rate: u32, runs: impl FnOnce(&Path) -> Vec<Run>) {
    if let Err(reason) = Network::new(1) {
        return report(&format!("SKIPPED: the workloads under faults: no network here: {reason}"));
    }
    let binary = find_binary(None).expect("the program under test");
    let dir = tempfile::Builder::new().prefix("portolan-jepsen-").tempdir();
    let dir = dir.expect("a temporary folder");
    let mut failed = Vec::new();
    for (seed, (workload, nemesis)) in (SEED..).zip(runs(dir.path())) {
        let settings = Settings {
            target,
            binary: Some(binary.clone()),
            other: None,
            nodes: 3,
            workload,
            nemesis,
            seed,
            time: Duration::from_secs(seconds()),
            level: None,
            rate: Some(rate),
            clients: None,
            dir: dir.path().to_owned(),
        };
        let name = workload.name();
        match run(&settings) {
            Ok(summary) if summary.is_valid() => report(&format!("{name}: {summary}")),
            Ok(summary) => failed.push(format!("{name}: {summary}")),
            Err(error) => failed.push(format!("{name}: {error:#}\n{}", settings.replay_command())),
        }
    }
    if !failed.is_empty() {
        let kept = dir.keep();
        panic!("{}\nhistories, data and logs are in {}", failed.join("\n"), kept.display());
    }
}

/// Returns the workload and the fault kinds of each run.
fn runs(folder: &Path) -> Vec<Run> {
    let mut runs: Vec<_> =
        Workload::ALL.iter().map(|workload| (*workload, DEFAULT_FAULTS.to_vec())).collect();
    let probe: [(FaultKind, Result<(), LabError>); 3] = [
        (FaultKind::Disk, Disk::new(&folder.join("disk"), 64, SEED).map(drop)),
        (FaultKind::Clock, Clock::new(folder.join("clock"), ClockKind::Wall).map(drop)),
        (FaultKind::Pressure, Group::new("tried").map(drop)),
    ];
    for (kind, probe) in probe {
        match probe {
            Ok(()) => runs.push((Workload::Kv, vec![kind])),
            Err(reason) => report(&format!("SKIPPED: keys under {}: {reason}", kind.name())),
        }
    }
    runs
}

#[expect(clippy::disallowed_methods, reason = "tests have no other configuration")]
fn seconds() -> u64 {
    let value = std::env::var("PORTOLAN_JEPSEN_SECONDS").ok();
    value.map_or(SECONDS, |text| text.parse().expect("PORTOLAN_JEPSEN_SECONDS is a number"))
}

/// Prints to stderr, bypassing the runner's capture, so that the text appears even if the test
/// passes.
fn report(text: &str) {
    let line = format!("{}\n", text.trim_end());
    std::io::stderr().write_all(line.as_bytes()).expect("stderr is writable");
}

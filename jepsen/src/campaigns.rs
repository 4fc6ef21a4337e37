//! Commands that perform several runs: every workload once, the calibration, and the soak test.

use std::time::Duration;

use portolan_jepsen::history::Level;
use portolan_jepsen::nemesis::Kind as FaultKind;
use portolan_jepsen::report::{Entry, Ledger, Summary, Validity};
use portolan_jepsen::run::{Settings, run};
use portolan_jepsen::targets::Kind;
use portolan_jepsen::workloads::Workload;
use tokio::time::Instant;

use crate::options::{CampaignArgs, Paths, SoakArgs};
use crate::print;

/// The faults that every workload must tolerate.
const DEFAULT_FAULTS: &[FaultKind] = &[FaultKind::Kill, FaultKind::Pause, FaultKind::Partition];
/// A soak test cycles through these combinations of faults.
const SOAK_FAULTS: &[&[FaultKind]] = &[
    DEFAULT_FAULTS,
    &[FaultKind::Partition],
    &[FaultKind::KillAll],
    &[FaultKind::Kill, FaultKind::Partition],
    &[FaultKind::Pause, FaultKind::Terminate],
    &[FaultKind::Kill, FaultKind::Pause, FaultKind::Partition, FaultKind::Terminate],
    &[FaultKind::Clock, FaultKind::Kill],
    &[FaultKind::Disk, FaultKind::Partition],
    &[FaultKind::Pressure, FaultKind::Pause],
    &[FaultKind::Admin, FaultKind::Kill],
    &[FaultKind::Weather, FaultKind::Clock],
];

/// One calibration run and its expected verdict.
struct CalibrationCase {
    target: Kind,
    workload: Workload,
    level: Level,
    nemesis: &'static [FaultKind],
    expected: Validity,
}

/// The verdicts that the harness must reach for etcd, Consul and Portolan.
///
/// Stale reads during a partition return old values, which a linearizability checker must detect.
/// Without fencing tokens, a holder that pauses until its lock has expired uses the resource at the
/// same time as the next holder.
const CALIBRATION: &[CalibrationCase] = &[
    case(Kind::Etcd, Workload::Register, Level::Default, &[FaultKind::Partition], Validity::Valid),
    case(Kind::Etcd, Workload::Register, Level::Stale, &[FaultKind::Partition], Validity::Invalid),
    case(Kind::Etcd, Workload::Events, Level::Default, &[FaultKind::Partition], Validity::Valid),
    case(Kind::Consul, Workload::Register, Level::Strong, &[FaultKind::Partition], Validity::Valid),
    case(
        Kind::Consul,
        Workload::Register,
        Level::Stale,
        &[FaultKind::Partition],
        Validity::Invalid,
    ),
    case(Kind::Ours, Workload::Register, Level::Default, &[FaultKind::Partition], Validity::Valid),
    case(Kind::Ours, Workload::Register, Level::Stale, &[FaultKind::Partition], Validity::Invalid),
    case(
        Kind::OursEtcd,
        Workload::Register,
        Level::Stale,
        &[FaultKind::Partition],
        Validity::Invalid,
    ),
    case(Kind::Ours, Workload::Lock, Level::Default, &[FaultKind::Pause], Validity::Valid),
    case(
        Kind::Ours,
        Workload::LockUnfenced,
        Level::Default,
        &[FaultKind::Pause],
        Validity::Invalid,
    ),
];

const fn case(
    target: Kind,
    workload: Workload,
    level: Level,
    nemesis: &'static [FaultKind],
    expected: Validity,
) -> CalibrationCase {
    CalibrationCase { target, workload, level, nemesis, expected }
}

/// Performs the calibration runs and prints a table. The result is valid if every run has its
/// expected verdict.
pub(crate) fn calibrate(args: &CampaignArgs) -> anyhow::Result<Validity> {
    let mut table = vec![
        "| system | workload | reads | faults | operations | ops/s | expected | actual |"
            .to_owned(),
        "|---|---|---|---|---|---|---|---|".to_owned(),
    ];
    let mut as_expected = true;
    for case in CALIBRATION {
        let settings = Settings {
            target: case.target,
            level: Some(case.level),
            nemesis: case.nemesis.to_vec(),
            ..settings(case.workload, args.seed, args.time, &args.paths)
        };
        let summary = run_and_print(&settings)?;
        as_expected &= summary.verdict == case.expected;
        let (target, workload) = (case.target.name(), case.workload.name());
        table.push(format!(
            "| {target} | {workload} | {:?} | {} | {} | {} | {} | {} |",
            case.level,
            settings.nemesis_argument(),
            summary.stats.operations,
            summary.stats.ops_per_second,
            case.expected,
            summary.verdict
        ));
    }
    print(&table.join("\n"));
    Ok(if as_expected { Validity::Valid } else { Validity::Invalid })
}

/// Each of Portolan's APIs with each of its workloads.
fn workloads() -> Vec<(Kind, Workload)> {
    let consul = Workload::ALL.iter().map(|workload| (Kind::Ours, *workload));
    consul.chain(Workload::ETCD.iter().map(|workload| (Kind::OursEtcd, *workload))).collect()
}

/// Runs every workload once and returns the worst verdict.
pub(crate) fn all(args: &CampaignArgs) -> anyhow::Result<Validity> {
    let mut table = vec![
        "| workload | operations | ops/s | longest outage | verdict | target |".to_owned(),
        "|---|---|---|---|---|---|".to_owned(),
    ];
    let mut worst = Validity::Valid;
    for (seed, (target, workload)) in (args.seed..).zip(workloads()) {
        let settings = Settings { target, ..settings(workload, seed, args.time, &args.paths) };
        let summary = run_and_print(&settings)?;
        table.push(format!(
            "| {} | {} | {} | {} ms | {} | {} |",
            workload.name(),
            summary.stats.operations,
            summary.stats.ops_per_second,
            summary.stats.longest_outage_ms,
            summary.verdict,
            target.name()
        ));
        worst = worse(worst, summary.verdict);
    }
    print(&table.join("\n"));
    Ok(worst)
}

/// Starts runs until the time is up. Each run takes the ledger's next seed, which selects the
/// workload, the cluster size and the faults.
pub(crate) fn soak(soak: &SoakArgs) -> anyhow::Result<Validity> {
    let until = Instant::now() + Duration::from_secs(soak.minutes * 60);
    let mut ledger = Ledger::open(&soak.ledger)?;
    let mut worst = Validity::Valid;
    let workloads = workloads();
    while Instant::now() < until {
        let seed = ledger.next_seed();
        let turn = usize::try_from(seed)?;
        let (target, workload) = workloads[turn % workloads.len()];
        let round = turn / workloads.len();
        let settings = Settings {
            target,
            nodes: if round.is_multiple_of(2) { 3 } else { 5 },
            nemesis: SOAK_FAULTS[round % SOAK_FAULTS.len()].to_vec(),
            ..settings(workload, seed, soak.time, &soak.paths)
        };
        let summary = run_and_print(&settings)?;
        worst = worse(worst, summary.verdict);
        ledger.add(Entry::new(&settings, &summary))?;
    }
    print(&ledger.totals().to_string());
    Ok(worst)
}

/// Performs one run and prints its replay command and summary.
fn run_and_print(settings: &Settings) -> anyhow::Result<Summary> {
    print(&settings.replay_command());
    let summary = run(settings)?;
    print(&summary.to_string());
    Ok(summary)
}

fn settings(workload: Workload, seed: u64, seconds: u64, paths: &Paths) -> Settings {
    Settings {
        target: Kind::Ours,
        binary: paths.binary.clone(),
        other: paths.other.clone(),
        nodes: 3,
        workload,
        nemesis: DEFAULT_FAULTS.to_vec(),
        seed,
        time: Duration::from_secs(seconds),
        level: None,
        rate: None,
        clients: None,
        dir: paths.folder(),
    }
}

/// Returns the worse verdict: invalid is worse than unknown, and unknown is worse than valid.
fn worse(one: Validity, other: Validity) -> Validity {
    match (one, other) {
        (Validity::Invalid, _) | (_, Validity::Invalid) => Validity::Invalid,
        (Validity::Unknown, _) | (_, Validity::Unknown) => Validity::Unknown,
        (Validity::Valid, Validity::Valid) => Validity::Valid,
    }
}

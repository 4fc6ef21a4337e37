//! The command line.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Parser, Subcommand, ValueEnum};
use portolan_jepsen::history;
use portolan_jepsen::nemesis;
use portolan_jepsen::power;
use portolan_jepsen::run::Settings;
use portolan_jepsen::targets::{Kind, find_binary, find_peer};
use portolan_jepsen::workloads::Workload;

/// Runs real clusters under load and faults, and checks the histories.
#[derive(Debug, Parser)]
#[command(name = "portolan-jepsen", version)]
pub(crate) struct Options {
    #[command(subcommand)]
    pub(crate) command: Command,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Performs one run and checks its history. Requires root.
    Run(RunArgs),
    /// Checks a saved history again.
    Check(CheckArgs),
    /// Verifies that the harness finds the known anomalies of Consul and etcd, and no others.
    Calibrate(CampaignArgs),
    /// Runs every workload against Portolan, with kill, pause and partition faults combined.
    All(CampaignArgs),
    /// Tests Portolan for a given time, taking the seed of each run from a ledger.
    Soak(SoakArgs),
    /// Cuts the servers' power during writes and checks which writes survive. Requires root.
    Power(PowerArgs),
    /// Prints the totals of a ledger.
    Ledger {
        /// The ledger file.
        file: PathBuf,
    },
}

/// The consistency level of reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Level {
    /// The system's default level.
    Default,
    /// The system's strongest level.
    Strong,
    /// Reads may return stale data.
    Stale,
}

impl Level {
    fn to_history_level(self) -> history::Level {
        match self {
            Self::Default => history::Level::Default,
            Self::Strong => history::Level::Strong,
            Self::Stale => history::Level::Stale,
        }
    }
}

#[derive(Args, Debug)]
pub(crate) struct RunArgs {
    /// The system under test.
    #[arg(long, value_enum, default_value = "ours")]
    target: Kind,
    /// The number of nodes.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=9))]
    nodes: u8,
    /// The workload that the clients run.
    #[arg(long, value_enum)]
    workload: Workload,
    /// A comma-separated list of fault kinds, or "none".
    #[arg(long, default_value = "none")]
    nemesis: String,
    /// The seed for all random choices.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// How long faults are injected, in seconds.
    #[arg(long, default_value_t = 30)]
    time: u64,
    /// The consistency level of reads. Defaults to the level that the system documents as
    /// linearizable.
    #[arg(long, value_enum)]
    level: Option<Level>,
    /// Total operations per second; 0 means unlimited. Defaults to the workload's rate.
    #[arg(long)]
    rate: Option<u32>,
    /// The number of clients. Defaults to the workload's number.
    #[arg(long)]
    clients: Option<usize>,
    #[command(flatten)]
    paths: Paths,
}

/// The paths of the binaries and of the output.
#[derive(Args, Clone, Debug)]
pub(crate) struct Paths {
    /// The Portolan binary. Defaults to the one next to this program.
    #[arg(long)]
    pub(crate) binary: Option<PathBuf>,
    /// A second Portolan binary, such as an earlier release, for the `upgrade` fault.
    #[arg(long)]
    pub(crate) other: Option<PathBuf>,
    /// The folder in which runs are stored. Defaults to one in the system's temporary folder.
    #[arg(long)]
    dir: Option<PathBuf>,
}

impl Paths {
    pub(crate) fn folder(&self) -> PathBuf {
        self.dir.clone().unwrap_or_else(|| std::env::temp_dir().join("portolan-jepsen"))
    }
}

#[derive(Args, Debug)]
pub(crate) struct CheckArgs {
    /// A history file written by a run.
    pub(crate) file: PathBuf,
    /// The workload that produced the history.
    #[arg(long, value_enum)]
    pub(crate) workload: Workload,
    /// The system that produced the history.
    #[arg(long, value_enum, default_value = "ours")]
    pub(crate) target: Kind,
    /// An additional level whose reads must be linearizable, besides those that the system
    /// guarantees.
    #[arg(long, value_enum, default_value = "strong")]
    level: Level,
}

impl CheckArgs {
    pub(crate) fn level(&self) -> history::Level {
        self.level.to_history_level()
    }
}

#[derive(Args, Debug)]
pub(crate) struct CampaignArgs {
    /// How long faults are injected in each run, in seconds.
    #[arg(long, default_value_t = 20)]
    pub(crate) time: u64,
    /// The seed of the first run.
    #[arg(long, default_value_t = 1)]
    pub(crate) seed: u64,
    #[command(flatten)]
    pub(crate) paths: Paths,
}

#[derive(Args, Debug)]
pub(crate) struct SoakArgs {
    /// The ledger file, with one line per run. An existing file is appended to.
    #[arg(long)]
    pub(crate) ledger: PathBuf,
    /// How long to keep starting new runs, in minutes.
    #[arg(long)]
    pub(crate) minutes: u64,
    /// How long faults are injected in each run, in seconds.
    #[arg(long, default_value_t = 60)]
    pub(crate) time: u64,
    #[command(flatten)]
    pub(crate) paths: Paths,
}

/// The system whose servers lose power.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum PowerTarget {
    Ours,
    Etcd,
}

/// Which unflushed data survives a power cut.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Mode {
    /// No unflushed data survives.
    Drop,
    /// Some sectors of each write survive.
    Torn,
    /// Some writes survive completely, and the others are lost.
    Subset,
    /// Each cut picks one of the other three modes at random.
    Mixed,
}

/// A deliberate defect that serves as a negative control.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Control {
    /// No defect is added.
    Honest,
    /// The disks acknowledge flushes without performing them.
    DiskLies,
    /// The servers don't request flushes (etcd only).
    NoSync,
}

#[derive(Args, Debug)]
pub(crate) struct PowerArgs {
    /// The system under test.
    #[arg(long, value_enum, default_value = "ours")]
    target: PowerTarget,
    /// The number of servers.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=7))]
    nodes: u8,
    /// How many times the power is cut.
    #[arg(long, default_value_t = 10)]
    cuts: u32,
    /// Which unflushed data survives a power cut.
    #[arg(long, value_enum, default_value = "mixed")]
    mode: Mode,
    /// The seed that selects the times of the cuts, the affected servers and the lost data.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// A deliberate defect that the run must detect.
    #[arg(long, value_enum, default_value = "honest")]
    control: Control,
    #[command(flatten)]
    paths: Paths,
}

impl PowerArgs {
    pub(crate) fn options(&self) -> anyhow::Result<power::Options> {
        let (system, program) = match self.target {
            PowerTarget::Ours => (power::System::Ours, find_binary(self.paths.binary.as_deref())?),
            PowerTarget::Etcd => (power::System::Etcd, find_peer("etcd")?),
        };
        Ok(power::Options {
            system,
            program,
            nodes: self.nodes,
            cuts: self.cuts,
            mode: match self.mode {
                Mode::Drop => power::Mode::Drop,
                Mode::Torn => power::Mode::Torn,
                Mode::Subset => power::Mode::Subset,
                Mode::Mixed => power::Mode::Mixed,
            },
            seed: self.seed,
            control: match self.control {
                Control::Honest => power::Control::Honest,
                Control::DiskLies => power::Control::DiskLies,
                Control::NoSync => power::Control::NoSync,
            },
            folder: self.paths.folder().join(format!("power-{}", self.seed)),
        })
    }
}

impl RunArgs {
    pub(crate) fn settings(self) -> anyhow::Result<Settings> {
        Ok(Settings {
            target: self.target,
            dir: self.paths.folder(),
            binary: self.paths.binary,
            other: self.paths.other,
            nodes: self.nodes,
            workload: self.workload,
            nemesis: parse_fault_kinds(&self.nemesis)?,
            seed: self.seed,
            time: Duration::from_secs(self.time),
            level: self.level.map(Level::to_history_level),
            rate: self.rate,
            clients: self.clients,
        })
    }
}

fn parse_fault_kinds(text: &str) -> anyhow::Result<Vec<nemesis::Kind>> {
    if text == "none" {
        return Ok(Vec::new());
    }
    let kind = |name: &str| {
        let known = nemesis::Kind::named(name.trim());
        known.ok_or_else(|| {
            let all = nemesis::Kind::ALL.map(nemesis::Kind::name).join(", ");
            anyhow::anyhow!("unknown fault kind {name}; expected one of {all}")
        })
    };
    text.split(',').map(kind).collect()
}

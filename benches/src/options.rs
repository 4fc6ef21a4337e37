//! The command line and its validation.

use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::parser::ValueSource;
use clap::{ArgMatches, Parser, ValueEnum};

use crate::access::{Access, TOKENS_MAX};
use crate::cluster::{Kind, System};
use crate::one_shot::{BURST_MAX, WAITERS_MAX};
use crate::rows::{ETCD_ROWS, PUT_TOOL, Pace, ROWS, Row, SERVICE_INSTANCES, ZOOKEEPER_ROWS};

/// Most runs of each system.
const RUNS_MAX: u32 = 99;
/// Longest measurement of one row, in seconds.
const SECONDS_MAX: f64 = 3_600.0;
/// Most keys in the data set: the key's decimal number has eight digits.
const KEYS_MAX: u32 = 10_000_000;

/// Most instances in the catalog: the number of a service has six digits.
const INSTANCES_MAX: u32 = 1_000_000;
/// Most sizes that the data grows through.
const SIZES_MAX: usize = 8;
/// Most load levels of the open-loop rows.
const SHARES_MAX: usize = 20;
/// Most connections of an open-loop row. Each server is configured to accept 10,000.
const CONNECTIONS_MAX: usize = 30_000;
/// Lowest and highest load of an open-loop row, as a share of the peak rate.
const SHARE_MIN: f64 = 0.01;
const SHARE_MAX: f64 = 5.0;

/// Compares Portolan with Consul, etcd, ZooKeeper and unbound. They take turns on this machine, with the same
/// client and requests.
#[derive(Parser, Debug)]
#[command(name = "portolan-bench", version)]
pub(crate) struct Options {
    /// The build of Portolan to measure.
    #[arg(long, default_value = "target/release/portolan")]
    pub(crate) ours: PathBuf,
    /// Another build of Portolan, which takes turns with --ours. The table has the ratio of the two;
    /// `--only ours,before` measures nothing else.
    #[arg(long, value_name = "PROGRAM")]
    before: Option<PathBuf>,
    /// The program of Consul [default: ~/.cache/portolan-peers/usr/bin/consul].
    #[arg(long)]
    consul: Option<PathBuf>,
    /// The program of etcd [default: ~/.cache/portolan-peers/usr/bin/etcd].
    #[arg(long)]
    etcd: Option<PathBuf>,
    /// The program of unbound, for the DNS row [default: ~/.cache/portolan-peers/usr/sbin/unbound].
    #[arg(long)]
    unbound: Option<PathBuf>,
    /// Measure only these systems (separated by commas, or repeated). Those with ACLs are measured
    /// only if they are named.
    #[arg(long, value_enum, value_delimiter = ',')]
    only: Vec<SystemName>,
    /// Runs of each system; the table shows their median and range.
    #[arg(long, default_value_t = 3)]
    pub(crate) runs: u32,
    /// Seconds that each row is measured for, in each run.
    #[arg(long, default_value_t = 5.0)]
    seconds: f64,
    /// Seconds of load before each measurement, not counted.
    #[arg(long, default_value_t = 1.0)]
    warmup: f64,
    /// Seconds without load before idle memory is read.
    #[arg(long, default_value_t = 3.0)]
    settle: f64,
    /// Keys in the data set. With several ascending numbers, separated by commas, the data grows,
    /// and the rows that depend on it run at each size.
    #[arg(long, value_delimiter = ',', default_value = "100000")]
    pub(crate) keys: Vec<u32>,
    /// Service instances in the catalog, ten for each service. Takes several numbers, like --keys.
    #[arg(long, value_delimiter = ',', default_value = "10")]
    pub(crate) instances: Vec<u32>,
    /// Which servers the connections go to.
    #[arg(long, value_enum, default_value = "all")]
    pub(crate) target: Target,
    /// Measure only these rows (separated by commas, or repeated): put-1, put-64, put-256, get,
    /// get-256, get-consistent, get-consistent-256, get-stale, dns-srv, put-64-4k, put-256-4k,
    /// put-open, get-open. With --etcd-api: memory, watchers, get, lists, put-64, put-shared (64
    /// clients on 9 connections), put-tool (the same from etcd's `benchmark`), put-1. With
    /// --zookeeper-api: memory, put-64, get, put-1, mixed (three protocols together), sessions.
    #[arg(long = "row", value_delimiter = ',')]
    rows: Vec<String>,
    /// Load of the open-loop rows, as shares of each system's peak rate (separated by commas). The
    /// peak is its highest rate in the closed-loop rows with the same requests.
    #[arg(long, value_delimiter = ',', default_value = "0.5")]
    pub(crate) open: Vec<f64>,
    /// Connections of an open-loop row. This is the most requests that can be in flight.
    #[arg(long, default_value_t = 256)]
    pub(crate) open_connections: usize,
    /// Write an SVG plot of latency against load in the open-loop rows to this file.
    #[arg(long)]
    pub(crate) plot: Option<PathBuf>,
    /// Let 50 agents register this many services, and time it until every server's DNS has them; 0
    /// for none.
    #[arg(long, default_value_t = 0)]
    pub(crate) burst: u32,
    /// Start this many blocking reads of one service, and time a change until the last has it; 0
    /// for none.
    #[arg(long, default_value_t = 0)]
    pub(crate) waiters: u32,
    /// Give the systems with ACLs this many further tokens, which no request uses.
    #[arg(long, default_value_t = 0)]
    pub(crate) tokens: u32,
    /// Compare ours with etcd through etcd's protocol: puts, ranges, watchers, large lists and memory.
    #[arg(long, conflicts_with_all = ["instances", "open", "open_connections", "plot", "burst", "waiters"])]
    pub(crate) etcd_api: bool,
    /// etcd's program `benchmark`, which `tests/peers/etcd-benchmark` builds
    /// [default: ~/.cache/portolan-peers/usr/bin/etcd-benchmark].
    #[arg(long, value_name = "PROGRAM", requires = "etcd_api")]
    etcd_benchmark: Option<PathBuf>,
    /// Watchers of one key, with --etcd-api.
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(1..), requires = "etcd_api")]
    pub(crate) watchers: u32,
    /// Connections that these watchers share.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..), requires = "etcd_api")]
    pub(crate) watch_connections: u32,
    /// Keys of a large list, with --etcd-api.
    #[arg(long, default_value_t = 100_000, value_parser = clap::value_parser!(u32).range(1..), requires = "etcd_api")]
    pub(crate) listed: u32,
    /// Compare ours with ZooKeeper through its protocol: memory with --keys nodes, writes, reads and
    /// sessions that lose their server. Ours also gets the load of three protocols together.
    #[arg(long, conflicts_with_all = ["etcd_api", "watchers", "watch_connections", "listed", "target", "instances", "open", "open_connections", "plot", "burst", "waiters"])]
    pub(crate) zookeeper_api: bool,
    /// The archive of ZooKeeper, whose manifest names its libraries. `java` runs it.
    #[arg(
        long,
        default_value = "/usr/share/java/zookeeper.jar",
        requires = "zookeeper_api",
        conflicts_with = "etcd_api"
    )]
    zookeeper: PathBuf,
    /// Seconds of writes and reads that ZooKeeper gets before its first run.
    #[arg(long, default_value_t = 90, requires = "zookeeper_api", conflicts_with = "etcd_api")]
    pub(crate) jvm_warmup: u16,
    /// Sessions that lose their server, with --zookeeper-api.
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(1..), requires = "zookeeper_api", conflicts_with = "etcd_api")]
    pub(crate) sessions: u32,
    /// Threads of the load generator.
    #[arg(long, default_value_t = 1)]
    pub(crate) client_threads: usize,
    /// Folder for the servers' data and logs. It should be on a real disk, not in memory.
    #[arg(long, default_value = "target/bench")]
    pub(crate) data: PathBuf,
}

/// The systems, in the order of their turns.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum SystemName {
    Ours,
    /// Ours, as a secure cluster.
    Secure,
    /// Ours with ACLs that deny by default. The load and DNS have tokens with prefix rules.
    Acl,
    /// Ours with these ACLs, over HTTPS.
    Tls,
    Before,
    Consul,
    /// Consul with the same ACLs.
    ConsulAcl,
    /// Consul with the same ACLs, over HTTPS.
    ConsulTls,
    Etcd,
    /// Only with --zookeeper-api.
    #[value(name = "zookeeper")]
    ZooKeeper,
    Unbound,
}

impl SystemName {
    fn access(self) -> Access {
        match self {
            Self::Acl | Self::ConsulAcl => Access::Token,
            Self::Tls | Self::ConsulTls => Access::TokenAndTls,
            Self::Ours
            | Self::Secure
            | Self::Before
            | Self::Consul
            | Self::Etcd
            | Self::ZooKeeper
            | Self::Unbound => Access::Open,
        }
    }

    fn has_etcd_api(self) -> bool {
        matches!(self, Self::Ours | Self::Before | Self::Etcd)
    }

    fn has_zookeeper_api(self) -> bool {
        matches!(self, Self::Ours | Self::Before | Self::ZooKeeper)
    }

    fn is_consul(self) -> bool {
        matches!(self, Self::Consul | Self::ConsulAcl | Self::ConsulTls)
    }

    fn is_portolan(self) -> bool {
        matches!(self, Self::Ours | Self::Secure | Self::Acl | Self::Tls | Self::Before)
    }
}

/// Where connections go.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Target {
    /// Only to the leader.
    Leader,
    /// Evenly to the three servers, as behind a load balancer.
    All,
}

impl Options {
    /// Checks that all values are within their bounds. The error names the first that is not.
    pub(crate) fn check(&self) -> anyhow::Result<()> {
        let lacks_before = self.only.contains(&SystemName::Before) && self.before.is_none();
        anyhow::ensure!(!lacks_before, "--only before: name the program with --before");
        let fits = self.keys.len() == 1 && self.only.iter().all(|name| name.has_etcd_api());
        anyhow::ensure!(
            fits || !self.etcd_api,
            "--etcd-api: one size, and only ours, before or etcd"
        );
        if self.zookeeper_api {
            let fits =
                self.keys.len() == 1 && self.only.iter().all(|name| name.has_zookeeper_api());
            anyhow::ensure!(fits, "--zookeeper-api: one size, and only ours, before or zookeeper");
        } else if self.only.contains(&SystemName::ZooKeeper) {
            anyhow::bail!("--only zookeeper: add --zookeeper-api");
        }
        let runs = self.runs;
        anyhow::ensure!((1..=RUNS_MAX).contains(&runs), "--runs {runs}: 1 to {RUNS_MAX}");
        check_sizes("keys", &self.keys, 1..=KEYS_MAX)?;
        check_sizes("instances", &self.instances, SERVICE_INSTANCES..=INSTANCES_MAX)?;
        for instances in &self.instances {
            let whole = instances.is_multiple_of(SERVICE_INSTANCES);
            anyhow::ensure!(whole, "--instances {instances}: must be a multiple of 10");
        }
        let (burst, waiters) = (self.burst, self.waiters);
        anyhow::ensure!(burst <= BURST_MAX, "--burst {burst}: 0 to {BURST_MAX}");
        anyhow::ensure!(waiters <= WAITERS_MAX, "--waiters {waiters}: 0 to {WAITERS_MAX}");
        let tokens = self.tokens;
        anyhow::ensure!(tokens <= TOKENS_MAX, "--tokens {tokens}: 0 to {TOKENS_MAX}");
        let has_acl = self.only.iter().any(|name| name.access() != Access::Open);
        anyhow::ensure!(tokens == 0 || has_acl, "--tokens: name a system with ACLs in --only");
        let threads = self.client_threads;
        anyhow::ensure!((1..=64).contains(&threads), "--client-threads {threads}: 1 to 64");
        for (flag, value, least) in [
            ("seconds", self.seconds, 0.1),
            ("warmup", self.warmup, 0.0),
            ("settle", self.settle, 0.0),
        ] {
            let fits = (least..=SECONDS_MAX).contains(&value);
            anyhow::ensure!(fits, "--{flag} {value}: {least} to {SECONDS_MAX} seconds");
        }
        for name in &self.rows {
            let known = self.has_row(name);
            anyhow::ensure!(known, "--row {name}: there is no such row in this mode, see --help");
        }
        self.check_open()
    }

    /// Refuses an option of the command line that belongs to rows or systems that are not selected.
    pub(crate) fn check_used(&self, matches: &ArgMatches) -> anyhow::Result<()> {
        let any = |test: fn(SystemName) -> bool| self.selected_systems().any(test);
        let has_zookeeper = any(|name| name == SystemName::ZooKeeper);
        let is_timed = |name: &String| !["memory", "watchers", "sessions"].contains(&name.as_str());
        let has_rate = self.rows.is_empty() || self.rows.iter().any(is_timed);
        let has_open = self.rows().iter().any(|row| row.pace == Pace::Open);
        for (option, is_used) in [
            ("before", any(|name| name == SystemName::Before)),
            ("consul", any(SystemName::is_consul)),
            ("etcd", any(|name| name == SystemName::Etcd)),
            ("unbound", any(|name| name == SystemName::Unbound)),
            ("zookeeper", has_zookeeper),
            ("jvm_warmup", has_zookeeper && (has_rate || self.selects("sessions"))),
            ("etcd_benchmark", self.selects(PUT_TOOL.name)),
            ("watchers", self.selects("watchers")),
            ("watch_connections", self.selects("watchers")),
            ("listed", self.selects("lists")),
            ("sessions", self.selects("sessions")),
            ("keys", !self.zookeeper_api || self.selects("memory")),
            ("runs", !self.zookeeper_api || has_rate),
            ("seconds", has_rate),
            ("warmup", has_rate),
            ("target", has_rate),
            ("open", has_open),
            ("open_connections", has_open),
        ] {
            let is_given = matches.value_source(option) == Some(ValueSource::CommandLine);
            let flag = option.replace('_', "-");
            anyhow::ensure!(is_used || !is_given, "--{flag}: no selected row or system uses it");
        }
        let fits = any(SystemName::is_portolan) || !self.rows.iter().any(|name| name == "mixed");
        anyhow::ensure!(fits, "--row mixed: needs ours or before");
        Ok(())
    }

    /// Checks the options of the open-loop rows.
    fn check_open(&self) -> anyhow::Result<()> {
        let shares = self.open.len();
        anyhow::ensure!((1..=SHARES_MAX).contains(&shares), "--open: 1 to {SHARES_MAX} shares");
        for share in &self.open {
            let fits = (SHARE_MIN..=SHARE_MAX).contains(share);
            anyhow::ensure!(fits, "--open {share}: {SHARE_MIN} to {SHARE_MAX}");
        }
        let connections = self.open_connections;
        let fits = (1..=CONNECTIONS_MAX).contains(&connections);
        anyhow::ensure!(fits, "--open-connections {connections}: 1 to {CONNECTIONS_MAX}");
        let rows = self.rows();
        for open in rows.iter().filter(|row| row.pace == Pace::Open) {
            let finds_peak = |row: &&Row| row.pace == Pace::Closed && row.workload == open.workload;
            let name = open.name;
            let with = ROWS.iter().rfind(finds_peak).map_or("none", |row| row.name);
            let found = rows.iter().any(|row| finds_peak(&row));
            anyhow::ensure!(
                found,
                "--row {name}: needs the peak rate of a closed-loop row; add {with}"
            );
        }
        let is_open = rows.iter().any(|row| row.pace == Pace::Open);
        anyhow::ensure!(self.plot.is_none() || is_open, "--plot: no open-loop row is selected");
        Ok(())
    }

    fn has_row(&self, name: &str) -> bool {
        if self.etcd_api {
            ETCD_ROWS.contains(&name)
        } else if self.zookeeper_api {
            ZOOKEEPER_ROWS.contains(&name)
        } else {
            ROWS.iter().any(|row| row.name == name)
        }
    }

    /// Whether the row with this name is measured.
    pub(crate) fn selects(&self, name: &str) -> bool {
        self.has_row(name) && (self.rows.is_empty() || self.rows.iter().any(|row| row == name))
    }

    /// etcd's `benchmark`, if its row is measured. A missing program is an error if it or its row
    /// was named, and otherwise a warning.
    pub(crate) fn etcd_benchmark(&self) -> anyhow::Result<Option<PathBuf>> {
        if !self.selects(PUT_TOOL.name) {
            return Ok(None);
        }
        let program = peer(self.etcd_benchmark.as_ref(), "bin/etcd-benchmark");
        if program.is_file() {
            return absolute(&program).map(Some);
        }
        let problem =
            format!("{} is missing; tests/peers/etcd-benchmark builds it", program.display());
        anyhow::ensure!(self.rows.is_empty() && self.etcd_benchmark.is_none(), problem);
        crate::log(&format!("*** put-tool IS NOT MEASURED: {problem} ***"));
        Ok(None)
    }

    /// The selected rows of the default mode, in the order of the table.
    pub(crate) fn rows(&self) -> Vec<Row> {
        let wanted = |row: &&Row| self.selects(row.name);
        let chosen = ROWS.iter().filter(wanted).map(|row| match row.pace {
            Pace::Closed => *row,
            Pace::Open => Row { clients: self.open_connections, ..*row },
        });
        chosen.collect()
    }

    /// How long each row is measured.
    pub(crate) fn seconds(&self) -> Duration {
        Duration::from_secs_f64(self.seconds)
    }

    /// How long each row runs before it is measured.
    pub(crate) fn warmup(&self) -> Duration {
        Duration::from_secs_f64(self.warmup)
    }

    /// How long a new cluster gets no load before its idle memory is read.
    pub(crate) fn settle(&self) -> Duration {
        Duration::from_secs_f64(self.settle)
    }

    /// The systems to measure, ours first.
    ///
    /// A missing build of Portolan is an error. Any other missing program is skipped with a
    /// warning.
    pub(crate) fn systems(&self) -> anyhow::Result<Vec<System>> {
        let mut systems = Vec::new();
        for only in self.selected_systems() {
            let Some(system) = self.system(only) else { continue };
            let has_row = self.rows().iter().any(|row| system.kind.supports(row.workload));
            if !(has_row || self.etcd_api || self.zookeeper_api) {
                continue; // It supports none of the selected rows.
            }
            let path = system.program.display();
            if system.program.is_file() {
                systems.push(System { program: absolute(&system.program)?, ..system });
            } else if only.is_portolan() {
                anyhow::bail!("{path}: no such program; build it first, or measure with --only");
            } else {
                let name = system.name;
                crate::log(&format!("*** {path} IS MISSING: {name} IS NOT MEASURED ***"));
            }
        }
        anyhow::ensure!(!systems.is_empty(), "none of the selected programs exists");
        Ok(systems)
    }

    fn selected_systems(&self) -> impl Iterator<Item = SystemName> {
        SystemName::value_variants().iter().copied().filter(|name| {
            if !self.only.is_empty() {
                self.only.contains(name)
            } else if self.etcd_api {
                name.has_etcd_api()
            } else if self.zookeeper_api {
                name.has_zookeeper_api()
            } else {
                name.access() == Access::Open && *name != SystemName::ZooKeeper
            }
        })
    }

    /// Describes one system. Returns `None` for `before` without its option.
    fn system(&self, only: SystemName) -> Option<System> {
        let consul = || peer(self.consul.as_ref(), "bin/consul");
        let (name, kind, program, net) = match only {
            SystemName::Ours => ("ours", Kind::Consul, self.ours.clone(), [127, 0, 2]),
            SystemName::Secure => ("secure", Kind::Consul, self.ours.clone(), [127, 0, 6]),
            SystemName::Before => ("before", Kind::Consul, self.before.clone()?, [127, 0, 5]),
            SystemName::Acl => ("acl", Kind::Consul, self.ours.clone(), [127, 0, 7]),
            SystemName::Tls => ("tls", Kind::Consul, self.ours.clone(), [127, 0, 8]),
            SystemName::Consul => ("Consul", Kind::Consul, consul(), [127, 0, 3]),
            SystemName::ConsulAcl => ("Consul-acl", Kind::Consul, consul(), [127, 0, 9]),
            SystemName::ConsulTls => ("Consul-tls", Kind::Consul, consul(), [127, 0, 10]),
            SystemName::Unbound => {
                let program = peer(self.unbound.as_ref(), "sbin/unbound");
                ("unbound", Kind::Unbound, program, [127, 0, 4])
            }
            SystemName::ZooKeeper => {
                ("ZooKeeper", Kind::ZooKeeper, self.zookeeper.clone(), [127, 0, 4])
            }
            SystemName::Etcd => {
                ("etcd", Kind::Etcd, peer(self.etcd.as_ref(), "bin/etcd"), [127, 0, 4])
            }
        };
        let instances = self.instances.last().copied().unwrap_or(SERVICE_INSTANCES);
        let (is_secure, access) = (only == SystemName::Secure, only.access());
        let kind = if self.zookeeper_api { Kind::ZooKeeper } else { kind };
        let (kind, is_portolan) =
            (if self.etcd_api { Kind::Etcd } else { kind }, only.is_portolan());
        Some(System { name, kind, program, net, instances, is_portolan, is_secure, access })
    }
}

/// The given path, or the program that `.ci/peers` unpacks.
fn peer(chosen: Option<&PathBuf>, name: &str) -> PathBuf {
    let home = || std::env::home_dir().unwrap_or_else(|| PathBuf::from("/root"));
    let peers = || {
        std::env::var_os("PEERS")
            .map_or_else(|| home().join(".cache/portolan-peers"), PathBuf::from)
    };
    let usual = || peers().join("usr").join(name);
    chosen.cloned().unwrap_or_else(usual)
}

/// Checks that the sizes are within their bounds and ascending.
fn check_sizes(flag: &str, sizes: &[u32], bounds: RangeInclusive<u32>) -> anyhow::Result<()> {
    let (least, most) = (bounds.start(), bounds.end());
    let count = sizes.len();
    anyhow::ensure!((1..=SIZES_MAX).contains(&count), "--{flag}: 1 to {SIZES_MAX} numbers");
    for size in sizes {
        anyhow::ensure!(bounds.contains(size), "--{flag} {size}: {least} to {most}");
    }
    let rise = sizes.windows(2).all(|two| two[0] < two[1]);
    anyhow::ensure!(rise, "--{flag}: each number must be above the one before");
    Ok(())
}

fn absolute(program: &Path) -> anyhow::Result<PathBuf> {
    Ok(std::path::absolute(program)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(args: &[&str]) -> Options {
        let program = ["portolan-bench"];
        Options::try_parse_from(program.iter().chain(args)).unwrap()
    }

    #[test]
    fn defaults_are_within_their_bounds() {
        let options = parse(&[]);
        options.check().unwrap();
        assert_eq!(options.rows().len(), ROWS.len());
        assert_eq!(options.target, Target::All);
    }

    #[test]
    fn the_error_names_flag_value_and_bound() {
        let refused = |args: &[&str]| parse(args).check().unwrap_err().to_string();
        assert_eq!(refused(&["--runs", "0"]), "--runs 0: 1 to 99");
        assert_eq!(refused(&["--seconds", "0"]), "--seconds 0: 0.1 to 3600 seconds");
        assert_eq!(refused(&["--keys", "5,0"]), "--keys 0: 1 to 10000000");
        let rising = "--keys: each number must be above the one before";
        assert_eq!(refused(&["--keys", "5,9,9"]), rising);
        assert_eq!(refused(&["--instances", "15"]), "--instances 15: must be a multiple of 10");
        assert_eq!(refused(&["--tokens", "5"]), "--tokens: name a system with ACLs in --only");
        assert_eq!(refused(&["--burst", "100001"]), "--burst 100001: 0 to 100000");
        assert_eq!(refused(&["--waiters", "10001"]), "--waiters 10001: 0 to 10000");
        assert_eq!(
            refused(&["--row", "nil"]),
            "--row nil: there is no such row in this mode, see --help"
        );
    }

    #[test]
    fn open_loop_row_needs_a_closed_loop_row() {
        let check = |args: &[&str]| parse(args).check().map_err(|error| error.to_string());
        let why = "--row put-open: needs the peak rate of a closed-loop row; add put-256";
        assert_eq!(check(&["--row", "put-open,get"]), Err(why.to_owned()));
        assert_eq!(check(&["--row", "put-open,put-64", "--open", "0.1,0.9"]), Ok(()));
        let why = "--plot: no open-loop row is selected";
        assert_eq!(check(&["--row", "get", "--plot", "a.svg"]), Err(why.to_owned()));
        assert_eq!(check(&["--open", "0.5,9"]), Err("--open 9: 0.01 to 5".to_owned()));
        let why = "--open-connections 0: 1 to 30000";
        assert_eq!(check(&["--open-connections", "0"]), Err(why.to_owned()));
    }

    #[test]
    fn rows_keep_the_order_of_the_table() {
        let rows = parse(&["--row", "dns-srv,get", "--row", "put-64"]).rows();
        assert_eq!(
            rows.iter().map(|row| row.name).collect::<Vec<_>>(),
            ["put-64", "get", "dns-srv"]
        );
    }

    #[test]
    fn open_rows_have_the_connections_that_were_asked_for() {
        let rows = parse(&["--row", "put-64,put-open", "--open-connections", "9"]).rows();
        assert_eq!(rows.iter().map(|row| row.clients).collect::<Vec<_>>(), [64, 9]);
    }

    #[test]
    fn another_build_takes_turns_with_ours() {
        let program = std::env::current_exe().unwrap();
        let program = program.to_str().unwrap();
        let options = parse(&["--ours", program, "--before", program, "--only", "before,ours"]);
        let names: Vec<_> = options.systems().unwrap().iter().map(|system| system.name).collect();
        assert_eq!(names, ["ours", "before"]);
        assert!(parse(&["--ours", program, "--before", "/no/such/program"]).systems().is_err());
        let error = parse(&["--only", "before"]).check().unwrap_err();
        assert_eq!(error.to_string(), "--only before: name the program with --before");
    }

    #[test]
    fn help_names_every_row() {
        let help = <Options as clap::CommandFactory>::command().render_help().to_string();
        let words: Vec<_> = help.split([' ', ',', '.', '\n', ':']).collect();
        for name in ROWS.iter().map(|row| &row.name).chain(ETCD_ROWS).chain(ZOOKEEPER_ROWS) {
            assert!(words.contains(name), "{name} is not in the help");
        }
    }
}

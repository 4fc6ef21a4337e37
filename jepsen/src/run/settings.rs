//! The settings of a run, and the command line that repeats it.

use std::path::PathBuf;
use std::time::Duration;

use crate::history::Level;
use crate::nemesis;
use crate::targets::{self, FaultSupport, System, find_binary, find_peer};
use crate::workloads::Workload;

/// The complete settings of a run. On the same machine, the same settings give a similar run.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The system under test.
    pub target: targets::Kind,
    /// The Portolan binary, if it should not be found automatically.
    pub binary: Option<PathBuf>,
    /// A second Portolan binary, which nodes run temporarily during `upgrade` faults.
    pub other: Option<PathBuf>,
    /// The number of nodes.
    pub nodes: u8,
    /// The workload that the clients run.
    pub workload: Workload,
    /// The fault kinds to inject. The list may be empty.
    pub nemesis: Vec<nemesis::Kind>,
    /// The seed for all random choices.
    pub seed: u64,
    /// How long faults are injected.
    pub time: Duration,
    /// The consistency level of reads. `None` selects the level that the system documents as
    /// linearizable.
    pub level: Option<Level>,
    /// The total operations per second, or 0 for no limit. `None` selects the workload's rate.
    pub rate: Option<u32>,
    /// The number of clients. `None` selects the workload's number.
    pub clients: Option<usize>,
    /// The folder in which runs are stored.
    pub dir: PathBuf,
}

impl Settings {
    /// Returns the system with its binary.
    ///
    /// # Errors
    ///
    /// Fails with instructions if the binary is missing.
    pub fn system(&self) -> anyhow::Result<System> {
        let kind = self.target;
        let program = match kind {
            targets::Kind::Ours | targets::Kind::OursEtcd => find_binary(self.binary.as_deref())?,
            targets::Kind::Consul | targets::Kind::Etcd => find_peer(kind.name())?,
        };
        // The membership checker can't account for changes that the run didn't request.
        let cleanup_dead_servers = self.workload != Workload::Membership;
        Ok(System { kind, program, cleanup_dead_servers })
    }

    /// Returns the facilities that the nodes need for the requested faults.
    ///
    /// # Errors
    ///
    /// Fails if a second binary is given but doesn't exist.
    pub fn fault_support(&self) -> anyhow::Result<FaultSupport> {
        let other = match &self.other {
            Some(other) => Some(find_binary(Some(other))?),
            None => None,
        };
        let mut fault_support = FaultSupport::for_kinds(&self.nemesis, self.seed, other);
        // Go programs get the time directly from the kernel, which bypasses libfaketime.
        fault_support.clock &= self.target.is_ours();
        Ok(fault_support)
    }

    /// Returns the consistency level of reads. Consul documents that its default is not
    /// linearizable.
    pub fn read_level(&self) -> Level {
        let default = match self.target {
            targets::Kind::Consul => Level::Strong,
            targets::Kind::Ours | targets::Kind::OursEtcd | targets::Kind::Etcd => Level::Default,
        };
        self.level.unwrap_or(default)
    }

    /// Returns the folder of this run. Its content is deleted when the run starts.
    pub fn folder(&self) -> PathBuf {
        let (target, workload) = (self.target.name(), self.workload.name());
        self.dir.join(format!(
            "{target}-{workload}-{}-{}",
            level_name(self.read_level()),
            self.seed
        ))
    }

    /// Returns the fault kinds as the value of `--nemesis`.
    pub fn nemesis_argument(&self) -> String {
        if self.nemesis.is_empty() {
            return "none".to_owned();
        }
        self.nemesis.iter().map(|kind| kind.name()).collect::<Vec<_>>().join(",")
    }

    /// Returns the command line that repeats this run.
    pub fn replay_command(&self) -> String {
        let mut arguments = vec![
            "portolan-jepsen run".to_owned(),
            format!("--target {}", self.target.name()),
            format!("--nodes {}", self.nodes),
            format!("--workload {}", self.workload.name()),
            format!("--nemesis {}", self.nemesis_argument()),
            format!("--seed {}", self.seed),
            format!("--time {}", self.time.as_secs()),
            format!("--level {}", level_name(self.read_level())),
        ];
        arguments.extend(self.rate.map(|rate| format!("--rate {rate}")));
        arguments.extend(self.clients.map(|clients| format!("--clients {clients}")));
        arguments.extend(self.binary.iter().map(|binary| format!("--binary {}", binary.display())));
        arguments.extend(self.other.iter().map(|other| format!("--other {}", other.display())));
        arguments.join(" ")
    }
}

fn level_name(level: Level) -> &'static str {
    match level {
        Level::Default => "default",
        Level::Strong => "strong",
        Level::Stale => "stale",
    }
}

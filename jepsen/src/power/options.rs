//! The options and the report of a power-cut test.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::lab::disk::Loss;
use crate::random::Random;

/// The system whose servers lose power.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum System {
    /// Portolan.
    Ours,
    /// etcd.
    Etcd,
}

/// Which unflushed data survives a power cut.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Mode {
    /// No unflushed data survives.
    Drop,
    /// Some sectors of each write survive.
    Torn,
    /// Some writes survive completely, and the others are lost.
    Subset,
    /// Each cut picks one of the other three modes at random.
    Mixed,
}

impl Mode {
    /// Returns the mode with this name.
    pub fn named(name: &str) -> Option<Self> {
        match name {
            "drop" => Some(Self::Drop),
            "torn" => Some(Self::Torn),
            "subset" => Some(Self::Subset),
            "mixed" => Some(Self::Mixed),
            _ => None,
        }
    }

    pub(super) fn loss(self, random: &mut Random) -> Loss {
        match self {
            Self::Drop => Loss::Drop,
            Self::Torn => Loss::Torn,
            Self::Subset => Loss::Subset,
            Self::Mixed => [Loss::Drop, Loss::Torn, Loss::Subset][random.index(3)],
        }
    }
}

/// A deliberate defect that serves as a negative control. A run with a defect must report findings.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Control {
    /// No defect is added.
    Honest,
    /// The disks acknowledge flushes without performing them.
    DiskLies,
    /// The servers don't request flushes (etcd's `--unsafe-no-fsync`).
    NoSync,
}

/// The options of a power-cut test.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Options {
    /// The system under test.
    pub system: System,
    /// The server binary.
    pub program: PathBuf,
    /// The number of servers, from 1 to 7.
    pub nodes: u8,
    /// How many times the power is cut.
    pub cuts: u32,
    /// Which unflushed data survives a power cut.
    pub mode: Mode,
    /// The seed that selects the times of the cuts, the affected servers and the lost data.
    pub seed: u64,
    /// The deliberate defect, if any.
    pub control: Control,
    /// The folder for logs and mount points. It is created if necessary.
    pub folder: PathBuf,
}

/// The result of a power-cut test.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// The seed.
    pub seed: u64,
    /// The number of cuts that were performed and checked.
    pub cuts: u32,
    /// The number of cuts that hit all servers at once.
    #[serde(rename = "cuts_of_all")]
    pub full_cluster_cuts: u32,
    /// The number of acknowledged writes.
    pub acknowledged: u64,
    /// The number of writes with an unknown outcome.
    pub unknown: u64,
    /// The number of writes with an unknown outcome that were present afterwards.
    #[serde(rename = "unknown_there")]
    pub unknown_present: u64,
    /// The number of disk writes that were still unflushed when the power was cut.
    pub unflushed: u64,
    /// The number of sectors in those unflushed writes.
    pub sectors: u64,
    /// The number of those sectors that survived.
    pub sectors_kept: u64,
    /// Up to a hundred violations. The list is empty if the guarantees held.
    pub findings: Vec<String>,
    /// The longest time from a restart until the servers accepted a write, in milliseconds.
    pub longest_recovery_ms: u64,
    /// How long the whole run took, in milliseconds.
    pub took_ms: u64,
}

impl Report {
    /// Whether the guarantees held, in a run with at least one cut and one acknowledged write.
    pub fn is_valid(&self) -> bool {
        self.findings.is_empty() && self.cuts > 0 && self.acknowledged > 0
    }
}

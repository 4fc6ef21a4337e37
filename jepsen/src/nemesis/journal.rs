//! The nemesis's journal, with one line per fault, and the report that sums it up.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Write as _;
use std::path::Path;

use serde::{Deserialize, Serialize};

use super::{Fault, FaultError, FaultResult, Kind};
use crate::lab::LabError;

/// The record of one fault. Times are nanoseconds since the start of the run, on the history's
/// clock.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// The fault's kind.
    pub kind: Kind,
    /// The fault.
    pub fault: Fault,
    /// The leader before the fault.
    pub leader: Option<usize>,
    /// The targeted nodes.
    pub nodes: Vec<usize>,
    /// When the injection started.
    #[serde(rename = "began")]
    pub started: u64,
    /// When the injection finished.
    #[serde(rename = "broken")]
    pub injected_at: u64,
    /// The result of the injection: `done`, or the reason why it had no effect.
    pub effect: String,
    /// When the healing started.
    #[serde(rename = "mending")]
    pub heal_started: u64,
    /// When the healing finished.
    #[serde(rename = "mended")]
    pub healed: u64,
    /// The result of the healing.
    #[serde(rename = "mending_effect")]
    pub heal_effect: String,
}

/// The journal's text for a successful injection or healing.
pub(super) const DONE: &str = "done";

/// The results of all faults of one kind.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FaultCounts {
    /// The number of planned faults.
    pub planned: usize,
    /// The number of faults that took effect.
    #[serde(rename = "happened")]
    pub injected: usize,
    /// The number of faults that the system refused or that had no visible effect.
    pub refused: usize,
    /// The number of faults that this cluster doesn't support.
    #[serde(rename = "impossible")]
    pub unsupported: usize,
}

/// The results of all faults of a run.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// The counts for every requested kind.
    #[serde(rename = "tallies")]
    pub counts_by_kind: BTreeMap<Kind, FaultCounts>,
    /// The errors of the lab and of healing.
    pub failures: Vec<String>,
    /// The nodes that were unexpectedly down after all faults were healed.
    pub down: Vec<usize>,
}

impl Report {
    /// Returns the requested kinds that never took effect.
    pub fn missing(&self) -> Vec<Kind> {
        let never = self.counts_by_kind.iter().filter(|(_, counts)| counts.injected == 0);
        never.map(|(kind, _)| *kind).collect()
    }

    /// Returns the reason why the run has failed regardless of its history: a requested fault never
    /// took effect, or the lab failed. Otherwise returns `None`.
    pub fn failure(&self) -> Option<String> {
        let missing: Vec<&str> = self.missing().into_iter().map(Kind::name).collect();
        let mut reasons = self.failures.clone();
        if !missing.is_empty() {
            reasons.push(format!("never happened: {}", missing.join(", ")));
        }
        (!reasons.is_empty()).then(|| reasons.join("; "))
    }

    pub(super) fn count(&mut self, kind: Kind, effect: &FaultResult) {
        let counts = self.counts_by_kind.entry(kind).or_default();
        match effect {
            Ok(()) => counts.injected += 1,
            Err(FaultError::Refused(_)) => counts.refused += 1,
            Err(FaultError::Unsupported) => counts.unsupported += 1,
            Err(FaultError::Lab(error)) => self.failures.push(format!("{}: {error}", kind.name())),
        }
    }
}

/// The journal file, with one entry per line.
pub(super) struct Journal(File);

impl Journal {
    pub(super) fn create(file: &Path) -> Result<Self, LabError> {
        File::create(file).map(Self).map_err(|error| LabError::new(file.display(), error))
    }

    /// Writes an entry without buffering, so that it survives if the run is killed.
    pub(super) fn write(&mut self, entry: &Entry) -> Result<(), LabError> {
        let to_error = |error: &dyn std::error::Error| LabError::new("the journal", error);
        let line = serde_json::to_string(entry).map_err(|error| to_error(&error))?;
        self.0.write_all((line + "\n").as_bytes()).map_err(|error| to_error(&error))
    }
}

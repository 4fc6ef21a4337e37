//! The ledger records many runs as one JSON line each. Later runs append to it.

use std::collections::BTreeMap;
use std::fmt;
use std::fs::{File, OpenOptions};
use std::io::{BufRead as _, BufReader, Write as _};
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use serde::{Deserialize, Serialize};

use crate::run::Settings;

use super::date;
use super::summary::{Summary, Validity};

/// The record of one run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// The run's seed. The next run uses the next seed.
    pub seed: u64,
    /// The system under test.
    pub target: String,
    /// The number of nodes.
    pub nodes: u8,
    /// The workload's name.
    pub workload: String,
    /// The fault kinds.
    pub nemesis: String,
    /// How long faults were injected, in seconds.
    pub seconds: u64,
    /// The number of operations. All of them were checked.
    pub operations: u64,
    /// The number of acknowledged operations.
    pub acknowledged: u64,
    /// The number of faults that took effect.
    pub faults: u64,
    /// The verdict.
    pub verdict: Validity,
    /// When the run ended, in UTC.
    pub date: String,
}

/// A ledger file and its entries.
#[derive(Debug)]
pub struct Ledger {
    file: PathBuf,
    entries: Vec<Entry>,
}

/// The totals of a ledger.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    /// The totals for each workload.
    pub workloads: BTreeMap<String, Row>,
    /// The seed, workload and verdict of each run that was not valid.
    pub failures: Vec<(u64, String, Validity)>,
}

/// The totals for one workload.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Row {
    /// The number of runs.
    pub runs: u64,
    /// The number of operations. All of them were checked.
    pub operations: u64,
    /// The number of faults that took effect.
    pub faults: u64,
    /// The number of runs that were not valid.
    pub failed: u64,
}

impl Entry {
    /// Creates the entry for a run that has just ended.
    pub fn new(settings: &Settings, summary: &Summary) -> Self {
        Self {
            seed: settings.seed,
            target: settings.target.name().to_owned(),
            nodes: settings.nodes,
            workload: settings.workload.name().to_owned(),
            nemesis: settings.nemesis_argument(),
            seconds: settings.time.as_secs(),
            operations: summary.stats.operations,
            acknowledged: summary.stats.acknowledged,
            faults: summary.faults_happened(),
            verdict: summary.verdict,
            date: date::now(),
        }
    }
}

impl Ledger {
    /// Opens a ledger. A missing file gives an empty ledger.
    ///
    /// # Errors
    ///
    /// Fails if the file can't be read or contains an invalid line, including a partly written last
    /// line.
    pub fn open(file: &Path) -> anyhow::Result<Self> {
        let mut entries = Vec::new();
        if file.exists() {
            let input = File::open(file).with_context(|| file.display().to_string())?;
            for (index, line) in BufReader::new(input).lines().enumerate() {
                let entry = serde_json::from_str(&line?);
                entries.push(entry.with_context(|| format!("{}:{}", file.display(), index + 1))?);
            }
        }
        Ok(Self { file: file.to_owned(), entries })
    }

    /// Returns the highest seed plus one, or 1 if the ledger is empty.
    pub fn next_seed(&self) -> u64 {
        self.entries.iter().map(|entry| entry.seed).max().unwrap_or_default() + 1
    }

    /// Adds an entry and syncs it to disk.
    ///
    /// # Errors
    ///
    /// Fails if the file can't be written.
    pub fn add(&mut self, entry: Entry) -> anyhow::Result<()> {
        let mut out = OpenOptions::new().create(true).append(true).open(&self.file)?;
        out.write_all((serde_json::to_string(&entry)? + "\n").as_bytes())?;
        out.sync_data()?;
        self.entries.push(entry);
        Ok(())
    }

    /// Computes the totals.
    pub fn totals(&self) -> Totals {
        let mut totals = Totals::default();
        for entry in &self.entries {
            let row = totals.workloads.entry(entry.workload.clone()).or_default();
            row.runs += 1;
            row.operations += entry.operations;
            row.faults += entry.faults;
            if entry.verdict != Validity::Valid {
                row.failed += 1;
                totals.failures.push((entry.seed, entry.workload.clone(), entry.verdict));
            }
        }
        totals
    }
}

impl fmt::Display for Totals {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(out, "| workload | runs | operations checked | faults | not valid |")?;
        writeln!(out, "|---|---|---|---|---|")?;
        let mut all = Row::default();
        for (name, row) in &self.workloads {
            writeln!(out, "{}", line(name, row))?;
            all.runs += row.runs;
            all.operations += row.operations;
            all.faults += row.faults;
            all.failed += row.failed;
        }
        writeln!(out, "{}", line("all", &all))?;
        for (seed, workload, verdict) in &self.failures {
            writeln!(out, "seed {seed}, {workload}: {verdict}")?;
        }
        Ok(())
    }
}

fn line(name: &str, row: &Row) -> String {
    let Row { runs, operations, faults, failed } = row;
    format!("| {name} | {runs} | {operations} | {faults} | {failed} |")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(seed: u64, verdict: Validity) -> Entry {
        Entry {
            seed,
            target: "ours".into(),
            nodes: 3,
            workload: "kv".into(),
            nemesis: "kill".into(),
            seconds: 10,
            operations: 100,
            acknowledged: 90,
            faults: 2,
            verdict,
            date: "2026-11-29T07:00:00Z".into(),
        }
    }

    #[test]
    fn reopened_ledger_continues_with_the_next_seed() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("ledger.jsonl");
        let mut ledger = Ledger::open(&file).unwrap();
        assert_eq!(ledger.next_seed(), 1);
        ledger.add(entry(1, Validity::Valid)).unwrap();
        ledger.add(entry(2, Validity::Unknown)).unwrap();
        let reopened = Ledger::open(&file).unwrap();
        assert_eq!(reopened.next_seed(), 3);
        let totals = reopened.totals();
        assert_eq!(totals.workloads["kv"], Row { runs: 2, operations: 200, faults: 4, failed: 1 });
        assert_eq!(totals.failures, [(2, "kv".to_owned(), Validity::Unknown)]);
        std::fs::write(&file, "{").unwrap();
        assert!(Ledger::open(&file).unwrap_err().to_string().ends_with("ledger.jsonl:1"));
    }
}

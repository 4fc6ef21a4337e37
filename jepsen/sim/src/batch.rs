//! Runs many seeds in parallel, each in its own process.

use std::collections::{BTreeMap, VecDeque};
use std::process::Stdio;
use std::time::Duration;

use anyhow::Context as _;
use tokio::process::Command;
use tokio::task::JoinSet;

use crate::run::Outcome;

/// A seed that takes longer than this in real time is considered hung. Most take a few seconds, but other
/// tests may leave them little of the processors.
const SEED_TIMEOUT: Duration = Duration::from_mins(10);

/// The totals of many seeds.
#[derive(Debug, Default)]
pub(crate) struct Totals {
    pub(crate) seeds: u64,
    pub(crate) failed: Vec<(u64, String)>,
    pub(crate) virtual_ms: u64,
    pub(crate) operations: u64,
    pub(crate) done: u64,
    pub(crate) applied: u64,
    pub(crate) faults: BTreeMap<String, u64>,
    /// For each optional feature of the scheduler, the number of seeds in which it has acted.
    pub(crate) seeds_with: BTreeMap<String, u64>,
}

impl Totals {
    fn add(&mut self, seed: u64, outcome: Result<Outcome, String>) {
        self.seeds += 1;
        match outcome {
            Ok(outcome) => {
                self.virtual_ms += outcome.virtual_ms;
                self.operations += outcome.operations;
                self.done += outcome.done;
                self.applied += outcome.applied;
                for (fault, count) in outcome.faults {
                    *self.faults.entry(fault).or_default() += count;
                }
                for feature in outcome.exercised.into_keys() {
                    *self.seeds_with.entry(feature).or_default() += 1;
                }
                if let Some(first) = outcome.violations.first() {
                    self.failed.push((seed, first.clone()));
                }
            }
            Err(reason) => self.failed.push((seed, reason)),
        }
    }
}

/// Runs the seeds, `jobs` at a time, with the given planted bug active. If `until_found` is set, it
/// stops at the first failure.
///
/// # Errors
///
/// Fails if a seed's process can't be started, because its result is unknown then.
pub(crate) async fn run(
    seeds: impl Iterator<Item = u64>,
    jobs: usize,
    until_found: bool,
    planted: Option<&str>,
    mut on_outcome: impl FnMut(u64, &Result<Outcome, String>),
) -> anyhow::Result<Totals> {
    let mut pending: VecDeque<u64> = seeds.collect();
    let (mut totals, mut running) = (Totals::default(), JoinSet::new());
    loop {
        let stop = until_found && !totals.failed.is_empty();
        while running.len() < jobs
            && !stop
            && let Some(seed) = pending.pop_front()
        {
            let planted = planted.map(str::to_owned);
            running.spawn(async move { (seed, run_seed(seed, planted).await) });
        }
        let Some(ended) = running.join_next().await else { break };
        let (seed, outcome) = ended.context("a seed's task")?;
        let outcome = outcome?;
        on_outcome(seed, &outcome);
        totals.add(seed, outcome);
    }
    Ok(totals)
}

/// Runs one seed in its own process. The outer error means that the process could not be started.
async fn run_seed(seed: u64, planted: Option<String>) -> anyhow::Result<Result<Outcome, String>> {
    let program = std::env::current_exe().context("the program itself")?;
    let mut command = Command::new(program);
    command.args(["one", "--json", "--seed", &seed.to_string()]);
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
    if let Some(bug) = planted {
        command.env("PORTOLAN_PLANTED", bug);
    }
    let started = base::time::now();
    let Ok(output) = tokio::time::timeout(SEED_TIMEOUT, command.output()).await else {
        return Ok(Err(format!("timed out after {SEED_TIMEOUT:?}")));
    };
    let output = output.context("a process of a seed")?;
    let text = String::from_utf8_lossy(&output.stdout);
    let parsed = text.lines().last().and_then(|line| serde_json::from_str(line).ok());
    Ok(parsed.ok_or_else(|| {
        let errors = String::from_utf8_lossy(&output.stderr);
        let errors: Vec<&str> = errors.lines().filter(|line| !line.is_empty()).take(4).collect();
        format!(
            "ended with {} after {:?}: {}",
            output.status,
            started.elapsed(),
            errors.join(" | ")
        )
    }))
}

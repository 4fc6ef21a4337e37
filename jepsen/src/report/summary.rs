//! The summary of one run: its statistics and its overall verdict.

use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::checkers::Verdict;
use crate::history::{Action, Answer, Op, Outcome};
use crate::nemesis;
use crate::run::{CheckResult, Settings};

/// A run with fewer acknowledged operations per second has tested too little, and fails.
const ACKNOWLEDGED_PER_SECOND_MIN: u64 = 5;
const NANOS_PER_SECOND: u64 = 1_000_000_000;
/// The number of operations printed per finding. The verdict file contains all of them.
const OPS_SHOWN: usize = 4;
/// The number of findings printed per checker.
const FINDINGS_SHOWN: usize = 3;

/// The overall verdict of a run, without details.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Validity {
    /// The guarantees held.
    Valid,
    /// A guarantee was violated.
    Invalid,
    /// The result could not be determined. The run counts as failed.
    Unknown,
}

impl fmt::Display for Validity {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(match self {
            Self::Valid => "valid",
            Self::Invalid => "invalid",
            Self::Unknown => "unknown",
        })
    }
}

/// What was observed during a run, apart from the history.
#[derive(Debug)]
pub struct RunObservations {
    /// The start and end of the load, in nanoseconds on the history's clock.
    pub load: (u64, u64),
    /// The nemesis's report, if faults were requested.
    pub faults: Option<nemesis::Report>,
    /// How long the cluster took to become ready after the last fault was healed.
    pub recovery_time: Duration,
    /// Problems that the history doesn't show.
    pub problems: Vec<String>,
}

/// The statistics of a history.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Stats {
    /// The number of operations. All of them were checked.
    pub operations: u64,
    /// The number of acknowledged operations.
    pub acknowledged: u64,
    /// The number of operations that definitely failed.
    #[serde(rename = "not_done")]
    pub failed: u64,
    /// The number of operations with an unknown outcome.
    pub unknown: u64,
    /// The operations per second during the load.
    #[serde(rename = "a_second")]
    pub ops_per_second: u64,
    /// The acknowledged operations per second during the load.
    #[serde(rename = "acknowledged_a_second")]
    pub acknowledged_per_second: u64,
    /// The longest time without an acknowledged write during the load, in milliseconds.
    pub longest_outage_ms: u64,
    /// How long the cluster took to become ready after the last fault was healed, in milliseconds.
    pub recovered_ms: u64,
}

/// The result of one run.
#[derive(Debug, Serialize)]
pub struct Summary {
    /// The verdict.
    pub verdict: Validity,
    /// The command line that repeats this run.
    pub replay: String,
    /// The statistics of the history.
    #[serde(rename = "figures")]
    pub stats: Stats,
    /// The nemesis's report.
    pub faults: Option<nemesis::Report>,
    /// Problems that the history doesn't show. Any of them fails the run.
    #[serde(rename = "troubles")]
    pub problems: Vec<String>,
    /// The result of each checker.
    #[serde(rename = "judgements")]
    pub results: Vec<CheckResult>,
}

impl Summary {
    /// Summarizes a run.
    pub fn new(
        settings: &Settings,
        ops: &[Op],
        observations: RunObservations,
        results: Vec<CheckResult>,
    ) -> Self {
        let stats = Stats::new(ops, &observations);
        let mut problems = observations.problems;
        let minimum = ACKNOWLEDGED_PER_SECOND_MIN * settings.time.as_secs();
        if stats.acknowledged < minimum {
            let count = stats.acknowledged;
            problems
                .push(format!("only {count} operations succeeded, expected at least {minimum}"));
        }
        let verdict = validity(&results, &problems);
        let replay = settings.replay_command();
        Self { verdict, replay, stats, faults: observations.faults, problems, results }
    }

    /// Whether the run has passed.
    pub fn is_valid(&self) -> bool {
        self.verdict == Validity::Valid
    }

    /// Returns the number of faults that took effect.
    pub fn faults_happened(&self) -> u64 {
        let counts_by_kind = self.faults.iter().flat_map(|report| report.counts_by_kind.values());
        counts_by_kind.map(|counts| u64::try_from(counts.injected).unwrap_or_default()).sum()
    }
}

/// Combines the checkers' results and the problems into one verdict. Invalid takes precedence over
/// unknown. Without any checker, the verdict is unknown.
pub fn validity(results: &[CheckResult], problems: &[String]) -> Validity {
    let any =
        |predicate: fn(&Verdict) -> bool| results.iter().any(|result| predicate(&result.verdict));
    if any(|verdict| matches!(verdict, Verdict::Invalid { .. })) {
        Validity::Invalid
    } else if results.is_empty()
        || !problems.is_empty()
        || any(|verdict| matches!(verdict, Verdict::Unknown { .. }))
    {
        Validity::Unknown
    } else {
        Validity::Valid
    }
}

impl Stats {
    fn new(ops: &[Op], observations: &RunObservations) -> Self {
        let (started, ended) = observations.load;
        let mut stats = Self::default();
        let mut ops_under_load = (0, 0);
        for op in ops {
            let within = u64::from(op.completed <= ended);
            stats.operations += 1;
            ops_under_load.0 += within;
            match &op.outcome {
                Outcome::Ok(_) => {
                    stats.acknowledged += 1;
                    ops_under_load.1 += within;
                }
                Outcome::Failed { .. } => stats.failed += 1,
                Outcome::Unknown { .. } => stats.unknown += 1,
            }
        }
        let millis = (ended.saturating_sub(started) / 1_000_000).max(1);
        stats.ops_per_second = ops_under_load.0 * 1000 / millis;
        stats.acknowledged_per_second = ops_under_load.1 * 1000 / millis;
        stats.longest_outage_ms =
            longest_outage(ops, observations.load) / (NANOS_PER_SECOND / 1000);
        stats.recovered_ms =
            u64::try_from(observations.recovery_time.as_millis()).unwrap_or(u64::MAX);
        stats
    }
}

/// Returns the longest gap between acknowledged writes, counting the start and end of the load.
fn longest_outage(ops: &[Op], (started, ended): (u64, u64)) -> u64 {
    let written = ops.iter().filter(|op| {
        let lock = matches!(op.action, Action::Use { .. } | Action::UseUnfenced { .. });
        let changed = matches!(
            op.outcome,
            Outcome::Ok(
                Answer::Written { .. }
                    | Answer::SessionCreated { .. }
                    | Answer::Acquired { token: Some(_) }
                    | Answer::Lists { revision: Some(_), .. }
            )
        );
        changed && !lock && op.completed <= ended
    });
    let mut times: Vec<u64> = written.map(|op| op.completed).collect();
    times.extend([started, ended]);
    times.sort_unstable();
    times.windows(2).map(|pair| pair[1].saturating_sub(pair[0])).max().unwrap_or_default()
}

impl fmt::Display for Summary {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Stats { operations, acknowledged, failed, unknown, .. } = self.stats;
        let Stats { ops_per_second, acknowledged_per_second, .. } = self.stats;
        let Stats { longest_outage_ms, recovered_ms, .. } = self.stats;
        writeln!(
            out,
            "{}: {operations} operations ({acknowledged} ok, {failed} failed, {unknown} \
             unknown), {ops_per_second} per second ({acknowledged_per_second} ok), \
             longest time without an acknowledged write {longest_outage_ms} ms, \
             recovered after {recovered_ms} ms",
            self.verdict
        )?;
        if let Some(report) = &self.faults {
            for (kind, counts) in &report.counts_by_kind {
                let nemesis::FaultCounts { planned, injected, refused, unsupported } = counts;
                writeln!(
                    out,
                    "  {}: {injected} of {planned} injected, {refused} refused, {unsupported} \
                     unsupported",
                    kind.name()
                )?;
            }
        }
        for result in &self.results {
            write_result(result, out)?;
        }
        for problem in &self.problems {
            writeln!(out, "  problem: {problem}")?;
        }
        if self.verdict != Validity::Valid {
            writeln!(out, "replay: {}", self.replay)?;
        }
        Ok(())
    }
}

fn write_result(result: &CheckResult, out: &mut fmt::Formatter<'_>) -> fmt::Result {
    let CheckResult { checker, verdict } = result;
    let findings = match verdict {
        Verdict::Valid => return writeln!(out, "  {checker}: valid"),
        Verdict::Unknown { reason } => return writeln!(out, "  {checker}: unknown: {reason}"),
        Verdict::Invalid { findings } => findings,
    };
    writeln!(out, "  {checker}: invalid, {} findings", findings.len())?;
    for finding in findings.iter().take(FINDINGS_SHOWN) {
        writeln!(out, "    {}", finding.message)?;
        for op in finding.ops.iter().take(OPS_SHOWN) {
            writeln!(out, "      {op:?}")?;
        }
    }
    Ok(())
}

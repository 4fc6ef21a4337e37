//! The rules for the runs of the service with `x-cron`.
//!
//! Under faults a run may be late or left out, but never be one too many. Without faults none is left out.

use std::collections::BTreeMap;
use std::time::Duration;

use base::time;
use host::simulated::{Engine, Run};
use tokio::time::{Instant, sleep};

use super::oracle::Oracle;
use super::processes::Engines;
use super::project::{JOB, JOB_PERIOD};
use super::wall_clock;

/// How long the first run after the faults may take to come. The run before it may be a long one.
const FIRST_RUN_MAX: Duration = Duration::from_secs(90);
/// Without faults, a run starts within this time, and the leader learns of its end within this time.
const LATENESS_MAX: Duration = Duration::from_secs(3);
/// How many scheduled times are checked after the faults.
const TIMES_CHECKED: u32 = 3;

/// The first scheduled time after this moment.
fn next_time(after: Instant) -> Instant {
    let reading = wall_clock::reading(after);
    let next = (reading.as_secs() / JOB_PERIOD.as_secs() + 1) * JOB_PERIOD.as_secs();
    after + Duration::from_secs(next).saturating_sub(reading)
}

fn runs(engines: &Engines) -> impl Iterator<Item = Run> {
    engines.values().flat_map(Engine::runs).filter(|run| run.program.name == JOB)
}

/// Waits for a run, and checks that each of the next scheduled times has one, unless the last still goes on.
pub(super) async fn check_punctuality(engines: &Engines) -> Result<(), String> {
    let began = time::now();
    while !runs(engines).any(|run| run.started >= began) {
        if began.elapsed() > FIRST_RUN_MAX {
            return Err(format!("after the faults, {JOB} doesn't run"));
        }
        sleep(Duration::from_secs(1)).await;
    }
    let first = next_time(time::now());
    sleep(JOB_PERIOD * TIMES_CHECKED + LATENESS_MAX).await;
    for due in (0..TIMES_CHECKED).map(|count| first + JOB_PERIOD * count) {
        let covers = |run: Run| {
            let was_going_on = run.ended.is_none_or(|(at, _)| at + LATENESS_MAX > due);
            (due..due + LATENESS_MAX).contains(&run.started) || run.started < due && was_going_on
        };
        if !runs(engines).any(covers) {
            let due = wall_clock::reading(due);
            return Err(format!("after the faults, {JOB} has no run for the time {due:?}"));
        }
    }
    Ok(())
}

impl Oracle<'_> {
    /// Each run has a container of its own, which starts once.
    pub(super) fn repeated_run(&self) -> Option<String> {
        let mut firsts = BTreeMap::new();
        self.of(JOB).find_map(|run| {
            let first = firsts.insert((self.release(run).downs, &run.instance), run)?;
            let (first, run) = (self.describe(first), self.describe(run));
            Some(format!("a run of a job started twice: {first}, and {run}"))
        })
    }

    /// A run is ordered after the end of the last one, and for a scheduled time after the last one's order.
    /// The Engines don't show when that was, so this assumes the earliest possible moment for each order.
    pub(super) fn unscheduled_run(&self) -> Option<String> {
        let (mut ordered, mut last_end) = (self.began, self.began);
        self.of(JOB).find_map(|run| {
            ordered = next_time(ordered).max(last_end);
            last_end = run.ended.map_or(run.started, |(at, _)| at);
            (run.started < ordered)
                .then(|| format!("no scheduled time is left for {}", self.describe(run)))
        })
    }
}

//! The rules for the seeds with lost data (pure). Each function returns the first violation of one rule.

use std::time::Duration;

use host::simulated::{Run, Write};
use tokio::time::Instant;

use super::{Diary, JOBS, WORKER};
use crate::fleet::oracle::Oracle;
use crate::fleet::project::{CACHE, DATABASE};

/// How long a container may run on older data, if the Engine has started it at boot.
const UNORDERED_MAX: Duration = Duration::from_secs(10);

pub(super) fn violations(oracle: &Oracle<'_>, diary: &Diary) -> Vec<Option<String>> {
    let data = [DATABASE, CACHE].map(|service| run_without_its_data(oracle, diary, service));
    let jobs = JOBS.map(|job| repeated_job(oracle, diary, job));
    data.into_iter().chain(jobs).chain([oracle.overlap(WORKER)]).collect()
}

/// Each run finds the first write of each earlier one, back to when the data was last given up.
fn run_without_its_data(oracle: &Oracle<'_>, diary: &Diary, service: &str) -> Option<String> {
    let life = |run: &Run| diary.forgotten.iter().filter(|at| **at <= run.started).count();
    let mut writers: Vec<&Run> = Vec::new();
    for run in oracle.of(service) {
        let has = |writer: &Run| {
            run.found.values().all(|found| found.contains(&Write::First(writer.id.clone())))
        };
        let Some(lacking) = writers.iter().find(|writer| life(writer) == life(run) && !has(writer))
        else {
            writers.push(run);
            continue;
        };

        let was_stopped = run.ended.is_some_and(|(at, _)| at - run.started <= UNORDERED_MAX);
        if run.is_ordered || !was_stopped {
            return Some(format!(
                "{} lacks the data of {}",
                oracle.describe(run),
                oracle.describe(lacking)
            ));
        }
    }
    None
}

/// A job runs once for each command that asks for it.
fn repeated_job(oracle: &Oracle<'_>, diary: &Diary, job: &str) -> Option<String> {
    let commands_until = |moment: Instant| diary.starts.iter().filter(|at| **at <= moment).count();
    let mut runs = oracle.of(job).enumerate();
    let (_, run) = runs.find(|(earlier, run)| *earlier >= commands_until(run.started))?;
    Some(format!("no command asks for {}", oracle.describe(run)))
}

//! The rules for the seeds with lost data (pure). Each function returns the first violation of one rule.

use host::simulated::{Run, Write};
use tokio::time::Instant;

use super::{Diary, JOBS, WORKER};
use crate::fleet::oracle::Oracle;
use crate::fleet::project::{CACHE, DATABASE};

pub(super) fn violations(oracle: &Oracle<'_>, diary: &Diary) -> Vec<Option<String>> {
    let data = [DATABASE, CACHE].map(|service| run_without_its_data(oracle, diary, service));
    let jobs = JOBS.map(|job| repeated_job(oracle, diary, job));
    data.into_iter().chain(jobs).chain([oracle.overlap(WORKER)]).collect()
}

/// Each run finds the first write of each earlier one, back to when the data was last given up.
fn run_without_its_data(oracle: &Oracle<'_>, diary: &Diary, service: &str) -> Option<String> {
    let life = |run: &Run| diary.forgotten.iter().filter(|at| **at <= run.started).count();
    oracle.of(service).enumerate().find_map(|(earlier, run)| {
        let has = |writer: &Run| {
            run.found.values().all(|found| found.contains(&Write::First(writer.id.clone())))
        };
        let mut writers = oracle.of(service).take(earlier);
        let lacking = writers.find(|writer| life(writer) == life(run) && !has(writer))?;
        Some(format!("{} lacks the data of {}", oracle.describe(run), oracle.describe(lacking)))
    })
}

/// A job runs once for each command that asks for it.
fn repeated_job(oracle: &Oracle<'_>, diary: &Diary, job: &str) -> Option<String> {
    let commands_until = |moment: Instant| diary.starts.iter().filter(|at| **at <= moment).count();
    let mut runs = oracle.of(job).enumerate();
    let (_, run) = runs.find(|(earlier, run)| *earlier >= commands_until(run.started))?;
    Some(format!("no command asks for {}", oracle.describe(run)))
}

//! Searches for each planted bug, with the simulation and with the unit tests.
//!
//! A harness that finds nothing proves nothing. For each bug, this reports what found it, and how
//! to reproduce it. A failure counts only if it doesn't occur without the bug.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::Context as _;
use portolan_jepsen::planted::{BUGS, Bug, Layer};

use crate::{batch, etcd, fleet, recovery, zookeeper};

/// How many seeds are tried before the unit tests. Most bugs that the simulation finds at all, it finds so soon.
const FIRST_SEEDS: u64 = 10;

/// Whether the planted bugs are built in. The patches in `jepsen/planted` set this.
pub(crate) const BUILT_IN: bool = false;

/// The options of the search.
pub(crate) struct Search {
    /// The first seed. The simulation gives up after `seeds` seeds.
    pub(crate) from: u64,
    pub(crate) seeds: u64,
    pub(crate) jobs: usize,
    /// Test binaries with the bugs built in. They are tried if the first seeds find nothing.
    pub(crate) tests: Vec<PathBuf>,
    /// The bugs to search for. An empty list means all bugs.
    pub(crate) only: Vec<String>,
}

/// Runs the search. Returns the number of bugs and the number of those that were found.
#[expect(clippy::print_stdout, reason = "the command prints its result")]
pub(crate) async fn search(search: &Search) -> anyhow::Result<(usize, usize)> {
    let is_selected = |bug: &&Bug| {
        search.only.is_empty()
            || search.only.iter().any(|name| name.eq_ignore_ascii_case(bug.number))
    };
    let (mut planted, mut found) = (0, 0);
    for bug in BUGS.iter().filter(is_selected) {
        planted += 1;
        let started = base::time::now();
        let found_by = find(search, bug).await?;
        let seconds = started.elapsed().as_secs_f64();
        match found_by {
            Some(finder) => {
                found += 1;
                println!(
                    "{} found in {seconds:.1} s by {finder}\n    ({})",
                    bug.number, bug.description
                );
            }
            None => println!(
                "{} NOT FOUND in {} seeds, {seconds:.1} s\n    ({})",
                bug.number, search.seeds, bug.description
            ),
        }
    }
    println!("planted {planted}, found {found}");
    Ok((planted, found))
}

/// Describes what has found the bug.
async fn find(search: &Search, bug: &Bug) -> anyhow::Result<Option<String>> {
    let (middle, end) = (search.from + search.seeds.min(FIRST_SEEDS), search.from + search.seeds);
    if is_in_etcd(bug) || is_in_zookeeper(bug) || is_in_recovery(bug) {
        // Only one seed in ten tests each of these parts.
        return simulate(search, search.from..search.from + 10 * search.seeds, bug).await;
    }
    if is_in_losses(bug) {
        // Only one seed in twenty loses data.
        return simulate(search, search.from..search.from + 20 * search.seeds, bug).await;
    }
    if is_in_routines(bug) {
        // Only one seed in forty has the routines.
        return simulate(search, search.from..search.from + 40 * search.seeds, bug).await;
    }
    if ["/backups/", "/images/", "/ingress/"].iter().any(|folder| bug.files.contains(folder)) {
        // The simulation makes no backups, chooses no images, and has no DNS zones.
        return test(search, bug.number);
    }
    if is_in_scheduler(bug) {
        return simulate(search, search.from..end, bug).await;
    }
    if let Some(finder) = simulate(search, search.from..middle, bug).await? {
        return Ok(Some(finder));
    }
    match test(search, bug.number)? {
        None => simulate(search, middle..end, bug).await,
        found => Ok(found),
    }
}

fn is_in_scheduler(bug: &Bug) -> bool {
    bug.files.starts_with("src/scheduler/")
}

fn is_in_routines(bug: &Bug) -> bool {
    ["/newest.rs", "/start_order.rs", "/snapshots.rs"].iter().any(|file| bug.files.ends_with(file))
}

fn is_in_losses(bug: &Bug) -> bool {
    ["/needed_volumes.rs", "/safeguards.rs"].iter().any(|file| bug.files.ends_with(file))
}

fn is_in_etcd(bug: &Bug) -> bool {
    bug.files.starts_with("src/protocols/etcd/")
}

fn is_in_zookeeper(bug: &Bug) -> bool {
    bug.files.starts_with("src/protocols/zookeeper/")
}

fn is_in_recovery(bug: &Bug) -> bool {
    bug.expected.contains(&Layer::Recovery)
}

/// Runs those of the seeds that test the part with the bug.
async fn simulate(search: &Search, seeds: Range<u64>, bug: &Bug) -> anyhow::Result<Option<String>> {
    let seeds = seeds.filter(|seed| fleet::is_scheduler_seed(*seed) == is_in_scheduler(bug));
    let seeds = seeds.filter(|seed| fleet::is_routines_seed(*seed) == is_in_routines(bug));
    let seeds = seeds.filter(|seed| fleet::is_losses_seed(*seed) == is_in_losses(bug));
    let seeds = seeds.filter(|seed| etcd::is_etcd_seed(*seed) == is_in_etcd(bug));
    let seeds = seeds.filter(|seed| zookeeper::is_zookeeper_seed(*seed) == is_in_zookeeper(bug));
    let seeds = seeds.filter(|seed| recovery::is_recovery_seed(*seed) == is_in_recovery(bug));
    let bug = bug.number;
    let totals = batch::run(seeds, search.jobs, true, Some(bug), |_, _| {}).await?;
    let Some((seed, violation)) = totals.failed.first() else { return Ok(None) };
    let control = batch::run(*seed..=*seed, 1, true, None, |_, _| {}).await?;
    if let Some((_, violation)) = control.failed.first() {
        anyhow::bail!("seed {seed} fails without any bug: {violation}");
    }
    let short: String = violation.chars().take(200).collect();
    Ok(Some(format!(
        "the simulation, seed {seed}: {short}\n    replay: PORTOLAN_PLANTED={bug} portolan-sim one --seed {seed}"
    )))
}

/// Finds the first test binary that fails with the bug active, and describes its first failing
/// test.
fn test(search: &Search, bug: &str) -> anyhow::Result<Option<String>> {
    for program in &search.tests {
        let Some(name) = first_failing_test(program, Some(bug), &[])? else { continue };
        let path = program.display();
        if first_failing_test(program, None, &["--exact", &name])?.is_some() {
            anyhow::bail!("the test {name} of {path} fails without any bug");
        }
        return Ok(Some(format!(
            "the test {name}\n    replay: PORTOLAN_PLANTED={bug} {path} {name}"
        )));
    }
    Ok(None)
}

/// Runs a test binary and returns the name of its first failing test.
fn first_failing_test(
    program: &Path,
    bug: Option<&str>,
    arguments: &[&str],
) -> anyhow::Result<Option<String>> {
    let mut command = Command::new(program);
    command.args(arguments).stdin(Stdio::null()).stderr(Stdio::null());
    if let Some(bug) = bug {
        command.env("PORTOLAN_PLANTED", bug);
    }
    let output = command.output().with_context(|| program.display().to_string())?;
    let text = String::from_utf8_lossy(&output.stdout);
    let line = text.lines().find(|line| line.ends_with("... FAILED"));
    let name = line.and_then(|line| line.strip_prefix("test ")?.strip_suffix(" ... FAILED"));
    Ok(name.map(str::to_owned))
}

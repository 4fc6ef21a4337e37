//! Searches for each planted bug, first with the simulation and then with the unit tests.
//!
//! A harness that finds nothing proves nothing. For each bug, this reports what found it, after how
//! many seeds, and how to reproduce it. A failure counts only if it doesn't occur without the bug.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::Context as _;
use portolan_jepsen::planted::{BUGS, Bug};

use crate::batch;

/// Whether the planted bugs are built in. The patches in `jepsen/planted` set this.
pub(crate) const BUILT_IN: bool = false;

/// The options of the search.
pub(crate) struct Search {
    /// The first seed. The simulation gives up after `seeds` seeds.
    pub(crate) from: u64,
    pub(crate) seeds: u64,
    pub(crate) jobs: usize,
    /// Test binaries with the bugs built in. They are tried if the simulation finds nothing.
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
        let started = portolan::time::now();
        let simulated = simulate(search, bug.number).await?;
        let found_by = match simulated {
            None => test(search, bug.number)?,
            found => found,
        };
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

async fn simulate(search: &Search, bug: &str) -> anyhow::Result<Option<String>> {
    let seeds = search.from..search.from + search.seeds;
    let totals = batch::run(seeds, search.jobs, true, Some(bug), |_, _| {}).await?;
    let Some((seed, violation)) = totals.failed.first() else { return Ok(None) };
    let control = batch::run(*seed..=*seed, 1, true, None, |_, _| {}).await?;
    if let Some((_, violation)) = control.failed.first() {
        anyhow::bail!("seed {seed} fails without any bug: {violation}");
    }
    let short: String = violation.chars().take(200).collect();
    Ok(Some(format!(
        "the simulation, {} seeds: {short}\n    replay: PORTOLAN_PLANTED={bug} portolan-sim one --seed {seed}",
        totals.seeds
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

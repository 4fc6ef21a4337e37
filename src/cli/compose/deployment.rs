//! The question before a take-over, the confirmation of harms, and the values of flags that several commands share.

use std::io::IsTerminal as _;

use anyhow::Result;
use cli_base::columns::shown;
use cli_base::console::Console;
use deploy::{DeployError, TakeOver};
use fleet_types::harms::Consent;

/// The flag that confirms what a command would otherwise refuse.
#[derive(Debug, Default, clap::Args)]
pub(super) struct Accept {
    /// Confirm what the command has refused under these names, such as a variable or x-backup.
    #[arg(long, value_name = "name,...")]
    accept: Vec<String>,
}

impl Accept {
    pub(super) fn consent(&self) -> Consent {
        Consent::of_list(&self.accept.join(","))
    }
}

/// Shows what restarts if a project of Docker Compose is taken over, and asks unless `is_agreed`.
pub(super) fn confirm_take_over(
    project: &str,
    TakeOver { host, containers }: &TakeOver,
    is_agreed: bool,
    console: &mut Console<'_>,
) -> Result<()> {
    console.print_error(format_args!(
        "Docker Compose runs the project {project} on {}. If the fleet takes it over:",
        shown(host)
    ))?;
    for (container, restarts) in containers {
        let fate = if *restarts { "restarts with its volumes" } else { "stops" };
        console.print_error(format_args!("  {} {fate}", shown(container)))?;
    }
    if is_agreed {
        return Ok(());
    }
    if !(std::io::stdin().is_terminal() && is_yes("Take it over?", console)?) {
        return Err(DeployError::TakeOverDeclined.into());
    }
    Ok(())
}

/// Asks a question, and reads the answer from standard input.
pub(super) fn is_yes(question: &str, console: &mut Console<'_>) -> Result<bool> {
    console.print_error(format_args!("{question} [y/N]"))?;
    let mut answer = String::new();
    std::io::stdin().read_line(&mut answer)?;
    Ok(matches!(answer.trim().to_lowercase().as_str(), "y" | "yes"))
}

/// Reads `--wait-timeout`, where 0 means no limit.
pub(super) fn wait_seconds(flag: Option<u64>) -> Option<u64> {
    flag.filter(|seconds| *seconds > 0)
}

/// Reads `SERVICE=NUMBER`.
pub(super) fn parse_count(text: &str) -> Result<(String, u32), &'static str> {
    let pair =
        text.split_once('=').and_then(|(name, count)| Some((name.to_owned(), count.parse().ok()?)));
    pair.ok_or("write a service and its number of containers, such as web=3")
}

/// Reads `--timeout`. The Engine takes a negative one for no limit, and a year comes to the same.
pub(super) fn parse_timeout(text: &str) -> Result<u32, std::num::ParseIntError> {
    const YEAR: u32 = 365 * 86_400;
    let seconds: i64 = text.parse()?;
    Ok(u32::try_from(seconds).map_or(YEAR, |seconds| seconds.min(YEAR)))
}

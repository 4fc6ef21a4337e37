//! The question before a take-over, and the values of flags that several commands share.

use std::io::IsTerminal as _;

use anyhow::Result;
use deploy::{DeployError, TakeOver};

use crate::cli::columns::shown;
use crate::cli::console::Console;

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
    let mut answer = String::new();
    if std::io::stdin().is_terminal() {
        console.print_error("Take it over? [y/N]")?;
        std::io::stdin().read_line(&mut answer)?;
    }
    if !matches!(answer.trim().to_lowercase().as_str(), "y" | "yes") {
        return Err(DeployError::TakeOverDeclined.into());
    }
    Ok(())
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

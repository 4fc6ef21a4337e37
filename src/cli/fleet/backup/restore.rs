//! `backup restore`.

use std::collections::BTreeSet;
use std::path::PathBuf;

use anyhow::{Context as _, Result, bail};
use base::go_format::{millis, parse_duration_nanos};
use base::time::wall_seconds;
use cli_base::api::Api;
use cli_base::columns::shown;
use cli_base::console::{Console, DONE, FAILED};
use cli_base::target::Target;
use fleet_types::backups::{
    BackupCommand, Choice, Part, RestorePlan, RestoreRequest, RestoreStep, age, size,
};
use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::Offset;

use super::client::{ask, await_services, is_project, named, only};
use super::recovery::{recover, show_recovery};
use crate::dns_advice::EntryHosts;
use crate::volume::confirm;

/// Restores a service or a project.
///
/// It uses the last backup unless you name another one. It prints its plan and asks for confirmation.
///
/// The users of the data stop when the backup has arrived, and start again. The earlier data stays under another name.
///
/// Backups from an earlier name of the service are found too. --to also works for a mount, a service or a host that is gone.
#[derive(Debug, clap::Args)]
pub(crate) struct Restore {
    #[command(flatten)]
    target: Target,
    /// Restore the services of all hosts that were removed, on other hosts.
    #[arg(long, conflicts_with_all = ["path", "to"])]
    lost: bool,
    /// Take the last backup up to this time, such as "2026-03-01 14:00" in UTC, or 3h for three hours ago.
    #[arg(long, value_name = "time")]
    at: Option<String>,
    /// Restore only this file or folder, by its path in the container.
    #[arg(long, value_name = "path")]
    path: Option<String>,
    /// Write into this missing or empty folder of the server, and leave the service alone.
    #[arg(long, value_name = "folder")]
    to: Option<PathBuf>,
    /// Print only the plan.
    #[arg(long = "dry-run")]
    dry_run: bool,
    /// Do not ask.
    #[arg(long)]
    yes: bool,
    /// The service or the project, and an id from "backup ls NAME".
    #[arg(value_name = "NAME ID")]
    args: Vec<String>,
}

impl Restore {
    pub(super) async fn run(&self, console: &mut Console<'_>) -> Result<u8> {
        if self.args.len() > 2
            || self.args.is_empty() && !self.lost
            || self.args.iter().any(String::is_empty)
        {
            return console.wrong_number_of_arguments(1, self.args.len());
        }
        let api = &self.target.open()?;
        let request = self.request(api).await?;
        if self.lost {
            return self.recover(api, request, console).await;
        }
        let plan: RestorePlan =
            ask(api, &BackupCommand::Plan(request.clone())).await.context("Nothing has changed")?;
        if plan.is_lost {
            console.print(
                "A host with this data has left the fleet. Only what was lost with it is restored.",
            )?;
            return self.recover(api, request, console).await;
        }
        let lines = plan.steps.iter().flat_map(|step| describe(step, request.to.as_deref()));
        lines.chain(plan.notes.clone()).try_for_each(|line| console.print(shown(&line)))?;
        if self.dry_run {
            return Ok(DONE);
        }
        let users: BTreeSet<_> = plan.steps.iter().flat_map(|step| step.users.clone()).collect();
        let oldest = plan.steps.iter().map(|step| step.saved.time).min().unwrap_or(0);
        let what = format!(
            "{} of {} ago",
            self.path.as_deref().unwrap_or("the data"),
            age(wall_seconds(), oldest)
        );
        let name = shown(&request.name);
        if !users.is_empty() && !self.yes {
            confirm(&format!("Give {name} {what}?"), console)?;
        }
        let notes: Vec<String> = ask(api, &BackupCommand::CarryOut(request, plan)).await?;
        notes.iter().try_for_each(|note| console.print(shown(note)))?;
        if !users.is_empty() {
            await_services(api, &Vec::from_iter(users)).await?;
            console.print(format_args!("{name} has {what}."))?;
        }
        Ok(DONE)
    }

    async fn request(&self, api: &Api) -> Result<RestoreRequest> {
        let choice = match (self.args.get(1), &self.at) {
            (Some(_), Some(_)) => bail!("Give an id or --at, and not both"),
            (Some(id), None) if id.bytes().all(|byte| byte.is_ascii_hexdigit()) => {
                Choice::Id(id.to_lowercase())
            }
            (Some(time), None) | (None, Some(time)) => {
                let error =
                    || format!("{time:?} is no id, and no time such as \"2026-03-01 14:00\" or 3h");
                Choice::At(read_time(time, wall_seconds()).with_context(error)?)
            }
            (None, None) => Choice::Last,
        };
        let mut name = self.args.first().cloned().unwrap_or_default();
        if !name.is_empty() {
            let services = named(api, &name).await?;
            if services.len() == 1 || !is_project(&name, &services) {
                name = only(&services)?;
            }
        }
        let to = self
            .to
            .as_ref()
            .map(std::path::absolute)
            .transpose()?
            .map(|path| path.display().to_string());
        Ok(RestoreRequest { name, choice, path: self.path.clone(), to })
    }

    async fn recover(
        &self,
        api: &Api,
        request: RestoreRequest,
        console: &mut Console<'_>,
    ) -> Result<u8> {
        let only = Some(request).filter(|request| *request != RestoreRequest::default());
        let trial = only
            .clone()
            .map_or(BackupCommand::TryRecovery(Vec::new()), BackupCommand::TryRecoveryOf);
        let plan = show_recovery(api, &trial, console).await?;
        if self.dry_run || plan.is_empty() {
            let is_in_vain = plan.is_empty() && !self.args.is_empty();
            return Ok(if is_in_vain || plan.iter().any(|item| item.problem.is_some()) {
                FAILED
            } else {
                DONE
            });
        } else if !self.yes {
            confirm("Restore these services?", console)?;
        }

        let before = EntryHosts::read(api).await;
        let recovered = recover(api, only, console).await;
        before.advise(api, console).await?;
        recovered
    }
}

fn describe(step: &RestoreStep, folder: Option<&str>) -> Vec<String> {
    let RestoreStep { host, saved, inside, users, spared, .. } = step;
    let age = age(wall_seconds(), saved.time);
    let mut lines = vec![format!(
        "From the backup {} of {}, of {age} ago, on {}:",
        saved.short_id(),
        saved.service,
        host.name
    )];
    for (part, bytes) in &saved.parts {
        let part = &part.volume_of(step.copy).map_or_else(|| part.clone(), Part::Volume);
        let what = inside.as_ref().map_or_else(
            || format!("{part} ({})", size(*bytes)),
            |inside| format!("{inside} in {part}"),
        );
        lines.push(match folder {
            Some(folder) => format!("  write {what} to {folder}"),
            None if *part == Part::Output => format!("  write {what} to a file, for you to load"),
            None => format!("  replace {what}"),
        });
    }
    lines.extend(
        spared.iter().map(|path| format!("  leave {path} alone, which another service writes")),
    );
    lines.extend(users.iter().map(|user| format!("  stop {user} meanwhile")));
    lines.extend(saved.warning().map(|why| format!("This backup may lack data: {why}.")));
    lines
}

/// Seconds since 1970. A day or a minute means its end, so that the time from `backup ls` includes its backup.
fn read_time(text: &str, now: u64) -> Option<u64> {
    let text = text.trim().trim_end_matches(" UTC");
    if let Ok(nanos) = parse_duration_nanos(text) {
        return now.checked_sub(millis(nanos) / 1000).filter(|_| nanos >= 0);
    } else if let Ok(time) = text.parse::<Timestamp>() {
        return time.as_second().try_into().ok();
    }
    let rest = match text.matches(':').count() {
        0 => 24 * 3600 - 1,
        1 => 59,
        _ => 0,
    };
    let time: DateTime =
        text.parse().ok().filter(|_| text.contains(':') || text.len() == "2026-03-01".len())?;
    (Offset::UTC.to_timestamp(time).ok()?.as_second() + rest).try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_is_read_as_lists_and_people_write_it() {
        for (text, expected) in [
            ("1970-01-01 00:02 UTC", Some(179)),
            ("1970-01-01T01:02:03+01:00", Some(123)),
            ("1970-01-01", Some(86_399)),
            ("1h30m", Some(4600)),
            ("-1h", None),
            ("yesterday", None),
        ] {
            assert_eq!(read_time(text, 10_000), expected, "{text}");
        }
    }
}

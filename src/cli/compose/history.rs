//! `compose history` and `compose rollback`. With `-p`, they need no file.

use anyhow::Result;
use cli_base::columns::{row, shown, table};
use cli_base::console::{Console, DONE};
use deploy::ChangeRequest;
use fleet_types::Version;
use fleet_types::api::Change;
use fleet_types::outcome::Outcome;
use jiff::Timestamp;
use serde_json::json;

use super::containers::not_deployed;
use super::deployment::Accept;
use super::format::TableOrJson;
use super::invocation::{Invocation, ProgressStyle};
use super::progress::{Ending, carry_out};

/// Lists the project's last ten versions.
///
/// CHANGES shows each changed service with its image and the first settings that differ. Values that may be secrets are left
/// out. The state "failed" means that an update failed, and "partly back" that only some services were rolled back to this
/// version. If "up" failed for another reason, the version is in effect, and its line ends with "its deployment failed:" and
/// the reason, or says "failed at first" if the cluster has completed it since.
#[derive(Debug, clap::Args)]
pub(super) struct History {
    /// With json, each line is an object.
    #[arg(long, value_name = "format", default_value = "table")]
    format: TableOrJson,
}

/// Returns to an earlier version of the project.
///
/// The update follows `rollback_config`.
///
/// Volumes keep their data, and migrations don't run.
#[derive(Debug, clap::Args)]
pub(super) struct Rollback {
    /// How long a container that is replaced may take to stop.
    #[arg(short, long, value_name = "seconds")]
    timeout: Option<u32>,
    #[command(flatten)]
    pub(super) accept: Accept,
    /// A number from "history"; by default the last version before the present one that has not failed.
    #[arg(value_name = "version")]
    version: Option<u64>,
}

impl History {
    pub(super) async fn run(
        self,
        invocation: &Invocation,
        console: &mut Console<'_>,
    ) -> Result<u8> {
        let view = invocation.fleet()?.deployed(&invocation.project_name()?).await?;
        let mut rows = vec![row(["VERSION", "CREATED", "STATE", "CHANGES", "COMMIT", "AUTHOR"])];
        for version in &view.project.history {
            let at = Timestamp::from_second(version.at.try_into().unwrap_or_default());
            let created = at.unwrap_or_default().to_string();
            let state = view.fate(version).word();
            if self.format == TableOrJson::Json {
                console.print(json!({
                    "Version": version.number,
                    "CreatedAt": created,
                    "State": state,
                    "Author": version.author,
                    "Commit": version.commit,
                    "Changes": version.changes,
                    "Details": version.details,
                    "Restores": version.restores,
                    "Failure": version.own_failure(),
                    "FailedServices": version.own_failure_text().map_or_default(|_| version.failed_services()),
                    "Outcome": version.own_result().map(Outcome::word),
                }))?;
            }
            let commit = version.short_commit().unwrap_or_else(|| "-".to_owned());
            let author = if version.author.is_empty() { "-" } else { &version.author };
            rows.push(
                [&version.number.to_string(), &created, state, &changes(version), &commit, author]
                    .map(shown)
                    .to_vec(),
            );
        }
        if self.format == TableOrJson::Table {
            console.print(table(&rows))?;
        }
        Ok(DONE)
    }
}

fn changes(version: &Version) -> String {
    let change = |(name, image): (&String, &Option<String>)| {
        let details = version.details.get(name).map_or_default(|text| format!("; {text}"));
        format!("{name} ({}{details})", image.as_deref().unwrap_or("removed"))
    };
    let mut all: Vec<_> = version.changes.iter().map(change).collect();
    let more = version.change_count.saturating_sub(all.len());
    all.extend((more > 0).then(|| format!("{more} more")));
    all.extend(all.is_empty().then(|| "no change".to_owned()));
    let restores = version.restores.map_or_default(|number| format!("back to {number}: "));
    // Only a failed update has the state `failed`. After any other failure, the version is in force.
    let when = if version.has_recovered { " at first" } else { "" };
    let failure = version.own_failure_text().map_or_default(|why| match version.own_failure() {
        Some(_) => format!("; {why}"),
        None => format!("; its deployment failed{when}: {why}"),
    });
    format!("{restores}{}{failure}", all.join(", "))
}

impl Rollback {
    pub(super) async fn run(
        self,
        invocation: &Invocation,
        console: &mut Console<'_>,
    ) -> Result<u8> {
        let (name, fleet) = (invocation.project_name()?, invocation.fleet()?);
        let manner = invocation.manner(self.timeout);
        let request = ChangeRequest::new(&name, Change::Rollback(self.version), manner);
        let ending = carry_out(request, invocation, &fleet, console).await?;
        let Ending { code, view, .. } = ending.ok_or_else(|| not_deployed(&name))?;
        let last = view.as_ref().and_then(|view| view.project.history.last());
        if let Some(last) =
            last.filter(|_| code == DONE && invocation.progress() != ProgressStyle::Quiet)
        {
            let number = last.restores.unwrap_or(last.number);
            console.print_error(format_args!(
                "{name} runs version {number}, until the next \"up\"."
            ))?;
        }
        Ok(code)
    }
}

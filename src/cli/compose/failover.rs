//! `compose failover`, and the wait that it shares with `compose home`.

use std::io::IsTerminal as _;

use anyhow::{Context as _, Result, bail};
use cli_base::columns::shown;
use cli_base::console::{Console, DONE};
use deploy::{Fleet, StandbyMove};
use fleet_types::api::{Change, Manner};

use super::containers::not_deployed;
use super::deployment::is_yes;
use super::invocation::Invocation;

/// Moves a project with x-standby to its standby host.
///
/// If the active host is up, the services stop there first, and nothing is lost. Otherwise the command says which writes
/// the standby lacks, and asks for confirmation. It ends when the services run on the standby host.
///
/// It needs no Compose file if you name the project with -p. Ctrl-C ends this command, and the move goes on.
#[derive(Debug, clap::Args)]
pub(super) struct Failover {
    /// Don't ask, although the latest writes are lost.
    #[arg(short, long)]
    yes: bool,
}

impl Failover {
    pub(super) async fn run(
        self,
        invocation: &Invocation,
        console: &mut Console<'_>,
    ) -> Result<u8> {
        let name = invocation.project_name()?;
        let fleet = invocation.fleet()?;
        let record = fleet.hosts().await?.standbys.remove(&name);
        let Some(before) = record.filter(|record| !record.parts.is_empty()) else {
            fleet.deployed(&name).await?;
            bail!(
                "{name} has no standby. \"x-standby: true\" in its Compose file gives it one, and \
                 \"portolan backup restore --lost\" brings the backups of a lost host back"
            );
        };

        // The server knows what would be lost. The epoch keeps an answer from counting for a later failover.
        let epoch = before.epoch;
        let trial = Manner { is_dry_run: true, timeout: None };
        let unconfirmed = Change::Failover { epoch, is_confirmed: false };
        let answer = fleet.change(&name, &unconfirmed, trial).await?;
        let warnings = answer.ok_or_else(|| not_deployed(&name))?.warnings;
        let to = before.standby.as_ref().map(|host| host.name.clone());
        let to = to.with_context(|| format!("{name} has no standby host yet"))?;
        for warning in &warnings {
            invocation.warn(warning, console)?;
        }

        if invocation.dry_run {
            let loss = if warnings.is_empty() { ", and lose nothing" } else { "" };
            return console
                .print(shown(&format!("{name} would move to {to}{loss}.")))
                .map(|()| DONE);
        }
        let is_confirmed = !warnings.is_empty();
        if is_confirmed && !self.yes {
            let question = shown(&format!("Fail {name} over to {to}?"));
            if !(std::io::stdin().is_terminal() && is_yes(&question, console)?) {
                bail!("Nothing has changed. --yes fails over without asking");
            }
        }

        let change = Change::Failover { epoch, is_confirmed };
        let answer = fleet.change(&name, &change, invocation.manner(None)).await?;
        answer.ok_or_else(|| not_deployed(&name))?;
        follow(&StandbyMove { project: name, before, to: Some(to) }, invocation, &fleet, console)
            .await
    }
}

/// Prints what a move waits for, until the services run on their new host.
pub(super) async fn follow(
    moving: &StandbyMove,
    invocation: &Invocation,
    fleet: &Fleet,
    console: &mut Console<'_>,
) -> Result<u8> {
    let following = moving.follow(fleet, |text| invocation.report("Standby:", text, console));
    let host = Box::pin(following).await?;
    console.print(shown(&format!("{host} is the home host of {}.", moving.project))).map(|()| DONE)
}

//! Shows how the services of lost hosts would come back, asks, and brings them back.

use anyhow::{Result, bail};
use base::time::wall_seconds;
use cli_base::api::Api;
use cli_base::columns::shown;
use cli_base::console::{Console, DONE};
use fleet_types::backups::{BackupCommand, Handover, Recovered, RestoreRequest, age};

use super::client::{ask, await_services};
use crate::volume::confirm;

/// Shows what a recovery would do.
pub(super) async fn show_recovery(
    api: &Api,
    command: &BackupCommand,
    console: &mut Console<'_>,
) -> Result<Vec<Recovered>> {
    let plan: Vec<Recovered> = ask(api, command).await?;
    for item in &plan {
        console.print(sentence(item, "will get"))?;
        item.notes.iter().try_for_each(|note| console.print(shown(note)))?;
    }
    if plan.is_empty() {
        console.print("No service waits for lost data.")?;
    }
    Ok(plan)
}

/// Shows what a recovery would do after the removal of `host`. Fails unless some data would come back, and the user agrees.
pub(crate) async fn agree_to_removal(
    api: &Api,
    host: &str,
    has_agreed: bool,
    console: &mut Console<'_>,
) -> Result<()> {
    let plan =
        show_recovery(api, &BackupCommand::TryRecovery(vec![host.to_owned()]), console).await?;
    let brings_data = plan.iter().any(|item| item.problem.is_none() && item.time.is_some());
    if !brings_data && plan.iter().any(|item| item.problem.is_some()) {
        bail!(
            "Nothing has changed, because no data can come back. Without --restore, the command removes {host} all the same"
        );
    }
    hand_over(api, host, true, console).await?;
    if has_agreed {
        Ok(())
    } else {
        confirm(&format!("Remove {host}, and restore its services?"), console)
    }
}

/// Copies the backups that a host keeps to other hosts, or says that they are lost with it.
pub(crate) async fn hand_over(
    api: &Api,
    host: &str,
    has_agreed: bool,
    console: &mut Console<'_>,
) -> Result<()> {
    // A cluster without backups, or of an earlier release, may not know the command.
    let all: Vec<Handover> =
        ask(api, &BackupCommand::HandOver(host.to_owned())).await.unwrap_or_default();
    for Handover { services, keeper, failure } in &all {
        let kept = format!("{host} keeps backups of {}.", services.join(", "));
        console.print(shown(&match (keeper, failure) {
            (Some(keeper), _) => format!("{kept} They are now on {keeper}."),
            (None, Some(why)) => {
                format!("{kept} They are lost with it, because they can't be copied: {why}.")
            }
            (None, None) => format!("{kept} They are lost with it."),
        }))?;
    }
    if has_agreed || all.iter().all(|handover| handover.failure.is_none()) {
        return Ok(());
    }
    confirm(&format!("Remove {host} with these backups?"), console)
}

/// Restores what is lost, and waits until the services have started. The exit code says whether all are back.
pub async fn recover(
    api: &Api,
    only: Option<RestoreRequest>,
    console: &mut Console<'_>,
) -> Result<u8> {
    const AGAIN: &str = "Not all services are back. \"portolan backup restore --lost\" tries again for those that wait, and takes another backup with a service and an id";
    let all: Vec<Recovered> =
        ask(api, &only.map_or(BackupCommand::Recover, BackupCommand::RecoverOnly))
            .await
            .map_err(|error| error.context(AGAIN))?;
    let (back, failed): (Vec<_>, Vec<_>) = all.iter().partition(|item| item.problem.is_none());
    back.iter().try_for_each(|item| console.print(sentence(item, "has got")))?;
    all.iter().flat_map(|item| &item.notes).try_for_each(|note| console.print(shown(note)))?;
    failed.iter().try_for_each(|item| console.print_error(sentence(item, "has got")))?;
    if !failed.is_empty() {
        return console.fail(AGAIN);
    }
    let services =
        back.iter().filter_map(|item| Some(format!("{}/{}", item.project, item.service.as_ref()?)));
    await_services(api, &services.collect::<Vec<_>>()).await.map(|()| DONE)
}

fn sentence(
    Recovered { project, service, host, time, problem, .. }: &Recovered,
    verb: &str,
) -> String {
    let name = service.as_ref().map_or(project.clone(), |service| format!("{project}/{service}"));
    shown(&match (problem, host, time) {
        (Some(why), ..) => format!("{name} can't come back: {why}."),
        (None, Some(host), _) if service.is_none() => {
            format!("{name} {verb} the home host {host}.")
        }
        (None, Some(host), Some(time)) => {
            format!("{name} {verb} its backup of {} ago, on {host}.", age(wall_seconds(), *time))
        }
        (None, Some(host), None) => {
            format!("{name} has no backup, and {verb} a new container on {host}.")
        }
        (None, None, _) => format!("{name} has no backup, and {verb} empty anonymous volumes."),
    })
}

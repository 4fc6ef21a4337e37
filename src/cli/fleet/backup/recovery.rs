//! Shows how the services of lost hosts would come back, asks, and brings them back.

use anyhow::Result;
use base::time::wall_seconds;
use cli_base::api::Api;
use cli_base::columns::shown;
use cli_base::console::{Console, DONE};
use fleet_types::backups::{BackupCommand, Recovered, age};

use super::client::{ask, await_services};
use crate::volume::confirm;

/// Shows what a recovery would do after the removal of `host`. Fails unless the user agrees.
pub async fn agree_to_recovery(
    api: &Api,
    host: Option<&str>,
    has_agreed: bool,
    console: &mut Console<'_>,
) -> Result<()> {
    let plan: Vec<Recovered> =
        ask(api, &BackupCommand::TryRecovery(host.map(str::to_owned).into_iter().collect()))
            .await?;
    for item in &plan {
        console.print(sentence(item, "will get"))?;
        item.notes.iter().try_for_each(|note| console.print(shown(note)))?;
    }
    if plan.is_empty() {
        console.print("No service waits for lost data.")?;
    }
    match host {
        _ if has_agreed => Ok(()),
        Some(host) => confirm(&format!("Remove {host}, and restore its services?"), console),
        None if plan.is_empty() => Ok(()),
        None => confirm("Restore these services?", console),
    }
}

/// Restores what is lost, and waits until the services have started. The exit code says whether all are back.
pub async fn recover(api: &Api, console: &mut Console<'_>) -> Result<u8> {
    const AGAIN: &str = "Not all services are back. \"portolan backup restore -lost\" tries again for those that wait";
    let all: Vec<Recovered> =
        ask(api, &BackupCommand::Recover).await.map_err(|error| error.context(AGAIN))?;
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

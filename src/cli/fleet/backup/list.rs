//! `backup ls`.

use anyhow::Result;
use base::go_format::format_duration;
use base::time::wall_seconds;
use cli_base::api::Api;
use cli_base::columns::{row, shown, table};
use cli_base::console::{Console, DONE, FAILED};
use cli_base::listing::{Listing, print_json};
use fleet_types::backups::{BackupCommand, Saved, ServiceBackup, TestDepth, age, doubts, size};
use fleet_types::date;
use serde_json::{Value, json};

use super::client::{ask, named};

fn place(saved: &Saved) -> String {
    shown(saved.place.keeper.as_ref().map_or("target", |keeper| &keeper.name))
}

fn tested_cell(time: Option<u64>, depth: Option<TestDepth>) -> String {
    let Some(time) = time else { return "never".to_owned() };
    let ago = format!("{} ago", age(wall_seconds(), time));
    match depth {
        Some(TestDepth::ReadBack) => format!("never (read back {ago})"),
        Some(TestDepth::Started) => format!("{ago} (only started)"),
        Some(TestDepth::Passed) | None => ago,
    }
}

/// A backup for scripts. Times are in seconds since 1970, and sizes are in bytes.
fn backup_json(saved: &Saved, service: &str) -> Value {
    json!({
        "ID": saved.id,
        "Service": service,
        "Time": saved.time,
        "Size": saved.bytes(),
        "New": saved.added,
        "PauseMillis": saved.paused_millis,
        "Host": saved.place.owner.name,
        "Place": place(saved),
        "Warning": saved.warning(),
    })
}

fn service_json(service: &ServiceBackup) -> Value {
    json!({
        "Service": service.name,
        "EverySeconds": service.every,
        "Last": service.last.as_ref().map(|last| backup_json(last, &service.name)),
        "Failure": service.failure,
        "Tested": service.tested,
        "TestDepth": service.test_depth,
        "TestFailure": service.test_failure,
    })
}

pub(super) async fn list_services(
    api: &Api,
    listing: Listing,
    console: &mut Console<'_>,
) -> Result<u8> {
    let all: Vec<ServiceBackup> = ask(api, &BackupCommand::Services).await?;
    if listing.is_json() {
        return print_json(&all.iter().map(service_json).collect::<Vec<_>>(), console)
            .map(|()| DONE);
    }

    let mut rows =
        vec![row(["SERVICE", "EVERY", "LAST", "SIZE", "NEW", "PAUSE", "PLACE", "TESTED"])];
    for ServiceBackup { name, every, last, tested, test_depth, .. } in &all {
        let every = every
            .map_or("never".to_owned(), |seconds| format_duration(seconds.saturating_mul(1000)));
        let facts = last.as_ref().map(|last| {
            let ago = format!("{} ago", age(wall_seconds(), last.time));
            [
                ago,
                size(last.bytes()),
                size(last.added),
                format!("{} ms", last.paused_millis),
                place(last),
            ]
        });
        rows.push(
            [shown(name), every]
                .into_iter()
                .chain(facts.unwrap_or_else(|| ["-"; 5].map(str::to_owned)))
                .chain([tested_cell(*tested, *test_depth)])
                .collect(),
        );
    }
    console.print(table(&rows))?;
    for service in &all {
        print_doubts(service, console)?;
        for (what, failure) in [("attempt", &service.failure), ("test", &service.test_failure)] {
            if let Some(why) = failure {
                console.print_error(shown(&format!(
                    "The last {what} for {} has failed: {why}",
                    service.name
                )))?;
            }
        }
    }
    Ok(DONE)
}

pub(super) async fn list_backups(
    api: &Api,
    name: &str,
    listing: Listing,
    console: &mut Console<'_>,
) -> Result<u8> {
    let (mut rows, mut code) =
        (vec![row(["ID", "SERVICE", "TIME", "SIZE", "HOST", "PLACE"])], DONE);
    let mut objects = Vec::new();
    for service in named(api, name).await? {
        let (all, errors): (Vec<Saved>, Vec<String>) =
            ask(api, &BackupCommand::List(service.clone())).await?;
        for saved in all {
            let (id, host) = (shown(&format!("{:.8}", saved.id)), shown(&saved.place.owner.name));
            if let Some(why) = saved.warning() {
                console.print_error(format_args!("Warning: {id} may lack data: {why}."))?;
            }
            let service = if saved.service.is_empty() { &service } else { &saved.service };
            objects.push(backup_json(&saved, service));
            rows.push(vec![
                id,
                shown(service),
                date(saved.time),
                size(saved.bytes()),
                host,
                place(&saved),
            ]);
        }
        for error in errors {
            code = FAILED;
            console.print_error(shown(&format!("Error: {error}")))?;
        }
    }
    if listing.is_json() {
        return print_json(&objects, console).map(|()| code);
    }
    console.print(table(&rows)).map(|()| code)
}

/// Warns of the last backup of a service, if it is doubtful.
pub(super) fn print_doubts(service: &ServiceBackup, console: &mut Console<'_>) -> Result<()> {
    let name = &service.name;
    let Some(words) = service.last.as_ref().and_then(|last| doubts(name, last)) else {
        return Ok(());
    };
    console.print_error(shown(&format!("Warning: the backup of {name} {words}.")))
}

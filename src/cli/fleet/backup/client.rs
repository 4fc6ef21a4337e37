//! The requests that the commands for backups share.

use std::time::Duration;

use anyhow::{Result, bail};
use cli_base::api::Api;
use deploy::Fleet;
use fleet_types::backups::{BackupCommand, ServiceBackup};
use serde::de::DeserializeOwned;
use tokio::time::{Instant, sleep};

use crate::volume::await_start;

/// For how long a service may be unable to start. Its host may still get its files.
const OBSTACLE_MAX: Duration = Duration::from_secs(45);
const PAUSE: Duration = Duration::from_millis(500);

/// Sends a command for backups to a server, and returns its answer.
pub async fn ask<T: DeserializeOwned>(api: &Api, command: &BackupCommand) -> Result<T> {
    api.put("internal/compose/backups", &[], serde_json::to_vec(command)?).await?.json()
}

/// The services with backups that a name means: `PROJECT/SERVICE`, a project, or a service of any project.
pub(super) async fn named(api: &Api, name: &str) -> Result<Vec<String>> {
    if name.contains('/') {
        return Ok(vec![name.to_owned()]);
    }
    let all: Vec<ServiceBackup> = ask(api, &BackupCommand::Services).await?;
    let mut found: Vec<_> =
        all.into_iter().filter(|own| own.name.split('/').any(|part| part == name)).collect();
    // A service without backups of its own may have those of its earlier name.
    let has_backups = |own: &ServiceBackup| own.every.is_some() || own.last.is_some();
    if found.iter().any(has_backups) {
        found.retain(has_backups);
    }
    if found.is_empty() {
        bail!(
            "No deployed project or service {name} has x-backup; \"portolan backup ls\" lists them. After \"down\", run \"compose create\" first"
        );
    }
    Ok(found.into_iter().map(|own| own.name).collect())
}

/// Whether a name is that of the project of all these services.
pub(super) fn is_project(name: &str, services: &[String]) -> bool {
    services.iter().all(|own| own.split('/').next() == Some(name))
}

/// The only one of these services.
pub(super) fn only(services: &[String]) -> Result<String> {
    let [only] = services else {
        bail!("Name one of {}", cli_base::columns::shown(&services.join(", ")))
    };
    Ok(only.clone())
}

/// Waits until these services are as their projects want them.
pub(super) async fn await_services(api: &Api, services: &[String]) -> Result<()> {
    let (fleet, deadline) = (Fleet::new(api.clone(), false), Instant::now() + OBSTACLE_MAX);
    loop {
        match await_start(&fleet, services.to_vec()).await {
            Err(_) if Instant::now() < deadline => sleep(PAUSE).await,
            result => return result,
        }
    }
}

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
    let all =
        all.into_iter().filter(|own| own.every.is_some() || own.last.is_some()).map(|own| own.name);
    let found: Vec<_> = all.filter(|own| own.split('/').any(|part| part == name)).collect();
    if found.is_empty() {
        bail!(
            "No deployed project or service {name} has x-backup. After \"down\", run \"compose create\" first"
        );
    }
    Ok(found)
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

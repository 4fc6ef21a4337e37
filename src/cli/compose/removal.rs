//! Removes some services and volumes of a project that stays, as a step of a longer command.

use std::collections::BTreeSet;
use std::sync::Arc;

use anyhow::{Result, bail};
use bollard::query_parameters::RemoveVolumeOptions;
use cli_base::console::{Console, DONE};
use cli_fleet::volume::forget_removed;
use deploy::{ChangeRequest, Fleet};
use engines::volumes::{Remote, Request};
use engines::{Engines as _, found};
use fleet_types::api::{Change, FleetView};

use super::containers::{engine_error, is_conflict, not_deployed};
use super::invocation::Invocation;
use super::progress::carry_out;

/// The steps of one command. Each fails unless it is carried out in full.
pub(super) struct Steps<'a> {
    pub(super) invocation: &'a Invocation,
    pub(super) fleet: &'a Fleet,
    pub(super) project: &'a str,
    /// The command's `--timeout`.
    pub(super) timeout: Option<u32>,
}

impl Steps<'_> {
    /// Sends a change, and waits for it.
    pub(super) async fn take(&self, change: Change, console: &mut Console<'_>) -> Result<()> {
        let request =
            ChangeRequest::new(self.project, change, self.invocation.manner(self.timeout));
        let ending = carry_out(request, self.invocation, self.fleet, console).await?;
        if ending.ok_or_else(|| not_deployed(self.project))?.code != DONE {
            bail!("This step was not completed, so the rest of the command is left out");
        }
        Ok(())
    }

    /// Removes services. They stop first, because only a stop follows their dependencies.
    pub(super) async fn remove(
        &self,
        services: BTreeSet<String>,
        volumes: bool,
        console: &mut Console<'_>,
    ) -> Result<()> {
        if services.is_empty() {
            return Ok(());
        } else if !self.invocation.dry_run {
            self.take(Change::Stop(services.clone()), console).await?;
        }
        self.take(Change::Remove { services, volumes }, console).await
    }

    /// Removes an unused named volume of the project, and keeps its data as old data.
    pub(super) async fn set_volume_aside(
        &self,
        hosts: &FleetView,
        name: &str,
        console: &mut Console<'_>,
    ) -> Result<()> {
        for host in hosts_of_volume(hosts, self.project, name) {
            let remote = Remote::new(Arc::new(self.fleet.clone()), host);
            remote.ask::<()>(&Request::SetAside(name.to_owned())).await?;
            self.invocation.report(&format!("Volume {name}"), "Removed", console)?;
            let text = format_args!(
                "any data of {name} stays on {host} as {name}.old-TIME, until \"portolan volume rm\" deletes it"
            );
            self.invocation.warn(text, console)?;
        }
        self.forget_volume(name).await;
        Ok(())
    }

    /// Lets the next users of a removed volume start empty. If this fails, they wait, and `status` names the command for it.
    async fn forget_volume(&self, name: &str) {
        drop(async { forget_removed(&self.invocation.bound_target()?, name).await }.await);
    }

    /// Deletes a named volume of the project, unless a container uses it.
    pub(super) async fn delete_volume(
        &self,
        hosts: &FleetView,
        name: &str,
        console: &mut Console<'_>,
    ) -> Result<()> {
        // Docker's volume only leads to the data, which would stay and come back with the next `up`.
        if hosts.standbys.get(self.project).is_some_and(|record| record.has_volume(name)) {
            let text = format!(
                "the volume {name} stays, because it has a standby. \"down -v\" for the whole project deletes it"
            );
            return self.invocation.warn(text, console);
        }

        for host in hosts_of_volume(hosts, self.project, name) {
            if !self.invocation.dry_run {
                let engine = self.fleet.connect(host).await.map_err(engine_error)?;
                let deleted = found(engine.remove_volume(name, None::<RemoveVolumeOptions>).await);
                if deleted.as_ref().is_err_and(is_conflict) {
                    self.invocation.warn(
                        format_args!("{host} keeps the volume {name}, which is in use"),
                        console,
                    )?;
                    continue;
                }
                deleted.map_err(engine_error)?;
                self.forget_volume(name).await;
            }
            self.invocation.report(&format!("Volume {name}"), "Removed", console)?;
        }
        Ok(())
    }
}

/// The hosts on which a project has created this volume. If the fleet has recorded its host, a volume with the
/// same name on another one doesn't count.
pub(super) fn hosts_of_volume<'a>(hosts: &'a FleetView, project: &str, name: &str) -> Vec<&'a str> {
    let all = hosts.hosts.iter().filter(|(host, view)| {
        view.host.volumes.get(name).is_some_and(|of| of.as_deref() == Some(project))
            && hosts.volumes.get(name).is_none_or(|recorded| recorded == *host)
    });
    all.map(|(host, _)| host.as_str()).collect()
}

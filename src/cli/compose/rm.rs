//! `compose rm`.
//!
//! A host creates a missing container again if that should run. So a service whose containers all go is removed
//! from the stored project, as by `down SERVICE`. Otherwise the Engines remove those that the scheduler knows
//! as stopped or ended.

use std::collections::BTreeSet;

use anyhow::Result;
use bollard::Docker;
use bollard::query_parameters::RemoveContainerOptions;
use cli_base::columns::shown;
use cli_base::console::{Console, DONE};
use fleet_types::Wanted;
use fleet_types::api::{Change, ContainerView, ProjectView};

use super::deployment::is_yes;
use super::engine_calls::Named;
use super::invocation::Invocation;
use super::removal::Steps;

/// Removes stopped containers.
///
/// The next "up" creates them anew.
#[derive(Debug, clap::Args)]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag")]
pub(super) struct Rm {
    /// Don't ask.
    #[arg(short, long)]
    force: bool,
    /// The same as --force.
    #[arg(long)]
    yes: bool,
    /// Stop the containers first.
    #[arg(short, long)]
    stop: bool,
    /// Delete their anonymous volumes too.
    #[arg(short, long)]
    volumes: bool,
    /// Docker Compose still takes this, without an effect.
    #[arg(short, long, hide = true)]
    all: bool,
    /// The services; by default all.
    #[arg(value_name = "service")]
    pub(super) services: Vec<String>,
}

impl Rm {
    pub(super) async fn run(
        self,
        invocation: &Invocation,
        console: &mut Console<'_>,
    ) -> Result<u8> {
        let mut named = Named::in_files(invocation, &self.services).await?;
        named.selection.has_one_offs = false;
        let (fleet, project) = (named.fleet.clone(), named.view.name.clone());
        let steps = Steps { invocation, fleet: &fleet, project: &project, timeout: None };
        if self.stop && !named.alive().is_empty() {
            let services = named.existing().into_iter().map(|copy| copy.instance.service.clone());
            steps.take(Change::Stop(services.collect()), console).await?;
            named.view = fleet.deployed(&project).await?;
        }
        let mut stopped = named.existing();
        stopped.retain(|copy| !copy.report.phase.is_alive() || self.stop && invocation.dry_run);
        if stopped.is_empty() {
            return invocation.remark("No stopped containers", console).map(|()| DONE);
        }
        let names: Vec<_> = stopped.iter().map(|container| shown(&container.name)).collect();
        let intent = format!("Going to remove {}", names.join(", "));
        if self.force || self.yes || invocation.dry_run {
            console.print(intent)?;
        } else if !is_yes(&format!("{intent}. Go on?"), console)? {
            return Ok(DONE);
        }
        let services = whole_services(&named.view, &stopped);
        stopped.retain(|container| !services.contains(&container.instance.service));
        if !services.is_empty() {
            steps.take(Change::Remove { services, volumes: self.volumes }, console).await?;
        }
        let should_run = |copy: &mut &ContainerView| copy.instance.wanted.is_active() && !self.stop;
        for ContainerView { name, instance, .. } in stopped.extract_if(.., should_run) {
            let service = &instance.service;
            let text = format!(
                "{name} stays, because its host would create it again; stop {service} first"
            );
            invocation.warn(text, console)?;
        }
        let v = self.volumes;
        let remove = |engine: Docker, id: String| async move {
            let options = RemoveContainerOptions { v, ..Default::default() };
            engine.remove_container(&id, Some(options)).await
        };
        named.change(invocation, &stopped, ("Removed", &remove), console).await?;
        if !invocation.dry_run {
            named.wait_for_reports(&stopped, |_, _| false).await?;
        }
        Ok(DONE)
    }
}

/// The services that can leave the project with these containers. A job keeps its schedule, and a service stays
/// if its removal would restart or replace the running container of another one.
fn whole_services(view: &ProjectView, stopped: &[&ContainerView]) -> BTreeSet<String> {
    let names: BTreeSet<_> = stopped.iter().map(|container| &container.name).collect();
    let mut services: BTreeSet<_> =
        stopped.iter().map(|copy| copy.instance.service.clone()).collect();
    for container in view.containers.iter().filter(|other| !names.contains(&other.name)) {
        let Some(service) = view.project.services.get(&container.instance.service) else {
            continue;
        };
        if container.report.id.is_empty()
            && matches!(container.instance.wanted, Wanted::Stop | Wanted::Keep)
        {
            continue;
        }
        services.remove(&container.instance.service);
        for (other, _) in service.depends_on.iter().filter(|(_, on)| on.restarts || on.is_attached)
        {
            services.remove(other);
        }
    }
    services.retain(|name| view.project.services.get(name).is_some_and(|own| own.cron.is_none()));
    services
}

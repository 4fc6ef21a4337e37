//! `compose kill`, `pause` and `unpause`.
//!
//! They go to the Engines, like the same commands of `docker`. A host starts no container again that has
//! ended, and leaves a paused one alone, so the scheduler doesn't undo them. `status` reports both.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::Result;
use bollard::Docker;
use bollard::query_parameters::KillContainerOptions;
use cli_base::console::{Console, DONE, FAILED};
use deploy::ChangeRequest;
use fleet_types::api::{Change, ContainerView};
use fleet_types::{Phase, Restart};
use futures::StreamExt as _;
use tokio::time::timeout;

use super::containers::is_conflict;
use super::engine_calls::Named;
use super::invocation::Invocation;
use super::progress::carry_out;

/// The pause before a container that should have stopped is killed again.
const KILL_PAUSE: Duration = Duration::from_secs(1);

/// Sends a signal to containers.
///
/// Those that it ends stay down until "start" or "up".
#[derive(Debug, clap::Args)]
pub(super) struct Kill {
    /// The signal, by its name or its number.
    #[arg(short, long, value_name = "signal", default_value = "SIGKILL")]
    signal: String,
    /// Include the services that the files don't have.
    #[arg(long)]
    remove_orphans: bool,
    /// The services; by default all.
    #[arg(value_name = "service")]
    pub(super) services: Vec<String>,
}

/// Pauses containers.
///
/// They get no new connections.
#[derive(Debug, clap::Args)]
pub(super) struct Pause {
    /// The services; by default all.
    #[arg(value_name = "service")]
    pub(super) services: Vec<String>,
}

/// Resumes paused containers.
#[derive(Debug, clap::Args)]
pub(super) struct Unpause {
    /// The services; by default all.
    #[arg(value_name = "service")]
    pub(super) services: Vec<String>,
}

impl Kill {
    pub(super) async fn run(
        self,
        invocation: &Invocation,
        console: &mut Console<'_>,
    ) -> Result<u8> {
        let mut named = Named::in_files(invocation, &self.services).await?;
        if self.remove_orphans && self.services.is_empty() {
            named.selection.services.clear();
        }
        let predecessors = Box::pin(named.predecessors()).await?;
        let mut containers = named.alive();
        containers.extend(&predecessors);
        if containers.is_empty() {
            return invocation.remark("No container to kill", console).map(|()| DONE);
        }
        let is_fatal = matches!(self.signal.to_uppercase().as_str(), "SIGKILL" | "KILL" | "9");
        // Its host would start a singleton again, because it carries out the restart policy itself.
        let is_revived = |container: &mut &ContainerView| {
            let spec = &container.instance.spec;
            is_fatal && spec.is_singleton && spec.restart != Restart::Never
        };
        let revived: Vec<_> = containers.extract_if(.., is_revived).collect();
        let (hooked, revived): (Vec<_>, Vec<_>) = revived.into_iter().partition(|replica| {
            let service = named.view.project.services.get(&replica.instance.service);
            service.is_some_and(|service| service.has_pre_stop)
        });
        let singletons = services_of(&revived);

        // A stop would wait for their `pre_stop`, so they also get the signal.
        if !hooked.is_empty() && !invocation.dry_run {
            order_stop(&named, &hooked, invocation).await?;
        }
        containers.extend(&hooked);

        // The signal may mean "reload", after an edit of a moment ago.
        if !invocation.dry_run && self.signal.to_uppercase().trim_start_matches("SIG") == "HUP" {
            for container in &containers {
                invocation.warn_of_old_mount(&named.view.name, container, console)?;
            }
            let hosts: BTreeSet<_> = containers.iter().map(|container| &container.host).collect();
            for host in hosts.into_iter().filter(|host| **host != named.view.project.home) {
                named.fleet.refresh_files(&named.view.name, host).await?;
            }
        }
        let signal = &self.signal;
        let kill = |engine: Docker, id: String| async move {
            let options = KillContainerOptions { signal: signal.clone() };
            match engine.kill_container(&id, Some(options)).await {
                Err(error) if is_conflict(&error) => Ok(()), // it has ended just now
                killed => killed,
            }
        };
        let killed = named.change(invocation, &containers, ("Killed", &kill), console).await;
        let mut code = DONE;
        if !singletons.is_empty() {
            let (stop, manner) = (Change::Stop(singletons), invocation.manner(Some(0)));
            let request = ChangeRequest::new(&named.view.name, stop, manner);
            let ending = carry_out(request, invocation, &named.fleet, console).await?;
            code = ending.map_or(FAILED, |ending| ending.code);
        }
        killed?;
        if is_fatal && !invocation.dry_run {
            Box::pin(kill_until_stopped(&named, &hooked, &kill)).await?;
            let has_ended = |before: &ContainerView, now: &ContainerView| {
                !now.report.phase.is_alive() || now.report.started_at > before.report.started_at
            };
            named.wait_for_reports(&containers, has_ended).await?;
        }
        Ok(code)
    }
}

fn services_of(containers: &[&ContainerView]) -> BTreeSet<String> {
    containers.iter().map(|container| container.instance.service.clone()).collect()
}

/// Returns when the order to stop these containers is stored, so that their hosts don't start them again.
async fn order_stop(
    named: &Named,
    containers: &[&ContainerView],
    invocation: &Invocation,
) -> Result<()> {
    let stop = Change::Stop(services_of(containers));
    named.fleet.change(&named.view.name, &stop, invocation.manner(Some(0))).await?;
    named.wait_for_reports(containers, |_, now| !now.instance.wanted.is_active()).await
}

/// Repeats the signal until the hosts have carried out the order to stop. A host that gets the order after the first signal
/// has started the container again by then, and would wait for its `pre_stop`.
async fn kill_until_stopped<F: Future<Output = Result<(), bollard::errors::Error>>>(
    named: &Named,
    containers: &[&ContainerView],
    kill: &impl Fn(Docker, String) -> F,
) -> Result<()> {
    if containers.is_empty() {
        return Ok(());
    }

    let mut stopped = Box::pin(named.wait_for_reports(containers, |_, now| {
        let is_stopped = now.report.order == now.instance.order && !now.report.phase.is_alive();
        is_stopped || now.instance.wanted.is_active()
    }));
    loop {
        if let Ok(result) = timeout(KILL_PAUSE, &mut stopped).await {
            return result;
        }
        // The first signal has reached the Engines, so an error here is no reason to fail.
        named.call(containers, kill).count().await;
    }
}

impl Pause {
    pub(super) async fn run(
        self,
        invocation: &Invocation,
        console: &mut Console<'_>,
    ) -> Result<u8> {
        set_paused(invocation, &self.services, true, console).await
    }
}

impl Unpause {
    pub(super) async fn run(
        self,
        invocation: &Invocation,
        console: &mut Console<'_>,
    ) -> Result<u8> {
        set_paused(invocation, &self.services, false, console).await
    }
}

async fn set_paused(
    invocation: &Invocation,
    services: &[String],
    pauses: bool,
    console: &mut Console<'_>,
) -> Result<u8> {
    let mut named = Named::in_files(invocation, services).await?;
    named.selection.has_one_offs = false;
    let call = |engine: Docker, id: String| async move {
        if pauses { engine.pause_container(&id).await } else { engine.unpause_container(&id).await }
    };
    let (containers, word) = (named.alive(), if pauses { "Paused" } else { "Unpaused" });
    named.change(invocation, &containers, (word, &call), console).await?;
    if !invocation.dry_run {
        let shows_it =
            |_: &ContainerView, now: &ContainerView| (now.report.phase == Phase::Paused) == pauses;
        named.wait_for_reports(&containers, shows_it).await?;
    }
    Ok(DONE)
}

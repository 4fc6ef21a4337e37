//! `compose down`, `start`, `stop`, `restart` and `scale`. With `-p`, they need no file.

use std::collections::BTreeSet;

use anyhow::Result;
use compose::Project;
use deploy::ChangeRequest;
use model::api::Change;

use super::containers::{check_services, not_deployed};
use super::deployment::{parse_count, wait_seconds};
use super::invocation::Invocation;
use super::progress::carry_out;
use crate::cli::columns::shown;
use crate::cli::console::{Console, DONE};

/// Stops and removes the containers and the networks of the project. Its volumes stay.
#[derive(Debug, clap::Args)]
pub(super) struct Down {
    /// Delete the project's named and anonymous volumes too, on all hosts.
    #[arg(short, long)]
    volumes: bool,
    /// Remove the services that the files no longer have. The whole project goes anyway.
    #[arg(long, conflicts_with = "services")]
    remove_orphans: bool,
    #[command(flatten)]
    grace: Grace,
    /// Remove only these services. Named volumes stay then, also with --volumes.
    #[arg(value_name = "service")]
    services: Vec<String>,
}

#[derive(Debug, clap::Args)]
struct Grace {
    /// How long a container may take to stop, in place of its `stop_grace_period`.
    #[arg(short, long, value_name = "seconds")]
    timeout: Option<u32>,
}

/// Starts the stopped containers of the project.
#[derive(Debug, clap::Args)]
pub(super) struct Start {
    /// End with 0 only when all containers run and are healthy.
    #[arg(long)]
    wait: bool,
    /// Fail if the containers are not ready in this time.
    #[arg(long, value_name = "seconds")]
    wait_timeout: Option<u64>,
    /// The services; by default all.
    #[arg(value_name = "service")]
    services: Vec<String>,
}

/// Stops the containers of the project, and keeps them.
#[derive(Debug, clap::Args)]
pub(super) struct Stop {
    #[command(flatten)]
    grace: Grace,
    /// The services; by default all.
    #[arg(value_name = "service")]
    services: Vec<String>,
}

/// Restarts the containers of the project. Changes in the files need "up".
#[derive(Debug, clap::Args)]
pub(super) struct Restart {
    #[command(flatten)]
    grace: Grace,
    /// The services; by default all.
    #[arg(value_name = "service")]
    services: Vec<String>,
}

/// Sets the number of containers of services, until the next "up".
#[derive(Debug, clap::Args)]
pub(super) struct Scale {
    /// Start no other service. This command never does.
    #[arg(long)]
    no_deps: bool,
    /// Such as web=3.
    #[arg(required = true, value_name = "service=number", value_parser = parse_count)]
    counts: Vec<(String, u32)>,
}

impl Down {
    pub(super) async fn run(
        self,
        invocation: &Invocation,
        console: &mut Console<'_>,
    ) -> Result<u8> {
        let (volumes, fleet) = (self.volumes, invocation.fleet()?);
        // A broken file must not keep a project alive, unless it says which data to delete.
        let (name, files) = if volumes {
            invocation.load_if_present()?
        } else {
            (invocation.project_name()?, None)
        };
        let own = |files: Project| {
            files
                .volumes
                .into_values()
                .filter(|volume| !volume.external)
                .map(|volume| volume.name)
                .collect()
        };
        let only: Option<BTreeSet<_>> = files.map(own);
        let change = if self.services.is_empty() {
            Change::Down { volumes, only: only.clone() }
        } else {
            check_services(&fleet.deployed(&name).await?, &self.services)?;
            Change::Remove { services: self.services.into_iter().collect(), volumes }
        };
        let is_whole = matches!(change, Change::Down { .. }) && !invocation.dry_run;
        let request = ChangeRequest::new(&name, change, invocation.manner(self.grace.timeout));
        let Some(ending) = carry_out(request, invocation, &fleet, console).await? else {
            return console
                .print_error(format_args!("Warning: the fleet has no project {name}"))
                .map(|()| DONE);
        };
        if let Some(only) = only.filter(|_| is_whole && ending.code == DONE) {
            for (host, view) in fleet.hosts().await?.hosts {
                for volume in view.host.volumes.keys().filter(|name| only.contains(*name)) {
                    let text = format!(
                        "Warning: {host} keeps a volume {volume}, which is in use or not of this project"
                    );
                    console.print_error(shown(&text))?;
                }
            }
        }
        Ok(ending.code)
    }
}

impl Start {
    pub(super) async fn run(
        self,
        invocation: &Invocation,
        console: &mut Console<'_>,
    ) -> Result<u8> {
        let adjust = |request: &mut ChangeRequest| {
            request.expectation.needs_health = self.wait;
            request.expectation.wait_seconds = wait_seconds(self.wait_timeout);
        };
        send(invocation, Change::Start(self.services.iter().cloned().collect()), adjust, console)
            .await
    }
}

impl Stop {
    pub(super) async fn run(
        self,
        invocation: &Invocation,
        console: &mut Console<'_>,
    ) -> Result<u8> {
        let change = Change::Stop(self.services.into_iter().collect());
        send(invocation, change, |request| request.manner.timeout = self.grace.timeout, console)
            .await
    }
}

impl Restart {
    pub(super) async fn run(
        self,
        invocation: &Invocation,
        console: &mut Console<'_>,
    ) -> Result<u8> {
        let change = Change::Restart(self.services.into_iter().collect());
        send(invocation, change, |request| request.manner.timeout = self.grace.timeout, console)
            .await
    }
}

impl Scale {
    pub(super) async fn run(
        self,
        invocation: &Invocation,
        console: &mut Console<'_>,
    ) -> Result<u8> {
        send(invocation, Change::Scale(self.counts.into_iter().collect()), |_| (), console).await
    }
}

async fn send(
    invocation: &Invocation,
    mut change: Change,
    adjust: impl FnOnce(&mut ChangeRequest),
    console: &mut Console<'_>,
) -> Result<u8> {
    let ((name, files), fleet) = (invocation.load_if_present()?, invocation.fleet()?);
    // The services of inactive profiles are not among "all".
    if let Change::Start(services) | Change::Stop(services) | Change::Restart(services) =
        &mut change
        && let Some(files) = files.filter(|_| services.is_empty())
    {
        let stored = fleet.deployed(&name).await?.project.services.into_keys();
        services.extend(stored.filter(|service| files.services.contains_key(service)));
        if services.is_empty() {
            return Err(not_deployed(&name));
        }
    }
    let mut request = ChangeRequest::new(&name, change, invocation.manner(None));
    adjust(&mut request);
    let ending = carry_out(request, invocation, &fleet, console).await?;
    Ok(ending.ok_or_else(|| not_deployed(&name))?.code)
}

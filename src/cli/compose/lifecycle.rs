//! `compose start`, `stop`, `restart` and `scale`. With `-p`, they need no file.

use std::collections::BTreeSet;

use anyhow::{Result, bail};
use cli_base::console::{Console, DONE};
use deploy::ChangeRequest;
use fleet_types::api::{Change, Definition, Deployment};

use super::containers::{is_in_files, not_deployed};
use super::deployment::{Accept, parse_count, parse_timeout, wait_seconds};
use super::invocation::Invocation;
use super::progress::carry_out;
use super::removal::Steps;
use super::up::Up;

#[derive(Debug, clap::Args)]
pub(super) struct Grace {
    /// How long a container may take to stop, in place of its `stop_grace_period`.
    #[arg(short, long, value_name = "seconds", value_parser = parse_timeout)]
    pub(super) timeout: Option<u32>,
}

/// Starts stopped containers.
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

/// Stops containers without removing them.
#[derive(Debug, clap::Args)]
pub(super) struct Stop {
    #[command(flatten)]
    grace: Grace,
    /// The services; by default all.
    #[arg(value_name = "service")]
    services: Vec<String>,
}

/// Restarts containers.
///
/// Changes in the files need "up".
#[derive(Debug, clap::Args)]
pub(super) struct Restart {
    /// Leave out the services that depend on these with "restart: true".
    #[arg(long)]
    no_deps: bool,
    #[command(flatten)]
    grace: Grace,
    /// The services; by default all.
    #[arg(value_name = "service")]
    services: Vec<String>,
}

/// Sets the number of replicas.
///
/// The number holds until the next "up".
#[derive(Debug, clap::Args)]
pub(super) struct Scale {
    /// If a service is not deployed yet, leave out those that it depends on.
    #[arg(long)]
    no_deps: bool,
    #[command(flatten)]
    pub(super) accept: Accept,
    /// Such as web=3.
    #[arg(required = true, value_name = "service=number", value_parser = parse_count)]
    counts: Vec<(String, u32)>,
}

/// Docker Compose mounts the file of a secret, so a restart reads it again. Here it would keep the old one.
async fn check_secret_files(invocation: &Invocation, services: &BTreeSet<String>) -> Result<()> {
    let Ok((_, Some(files))) = invocation.load_unless_named() else { return Ok(()) };
    deploy::check_secret_files(&invocation.fleet()?, &files, services).await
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
        let services = self.services.iter().cloned().collect();
        check_secret_files(invocation, &services).await?;
        send(invocation, Change::Start(services), adjust, console).await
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
        let services: BTreeSet<_> = self.services.into_iter().collect();
        check_secret_files(invocation, &services).await?;
        if self.no_deps && !services.is_empty() {
            let (project, fleet) = (&invocation.project_name()?, &invocation.fleet()?);
            let stored = fleet.deployed(project).await?.project;
            let others = stored.services.iter().filter(|(name, _)| !services.contains(*name));
            let mut needed = others.flat_map(|(_, other)| &other.depends_on);
            if needed.any(|(name, dependency)| dependency.restarts && services.contains(name)) {
                let steps = Steps { invocation, fleet, project, timeout: self.grace.timeout };
                return stop_and_start(&steps, services, stored, console).await;
            }
        }
        let change = Change::Restart(services);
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
        let name = invocation.project_name()?;
        let stored = invocation.fleet()?.project(&name).await?.unwrap_or_default().project;
        let mut absent = self
            .counts
            .iter()
            .filter(|(service, _)| !stored.services.contains_key(service))
            .peekable();
        if absent.peek().is_some()
            && let (_, Some(files)) = invocation.load_unless_named()?
            && absent.all(|(service, _)| is_in_files(&files, service))
        {
            if let Some(error) = &invocation.secrets_error {
                bail!("{error}");
            }
            return Box::pin(Up::of_scale(self.counts, self.no_deps).run(invocation, console))
                .await;
        }

        send(invocation, Change::Scale(self.counts.into_iter().collect()), |_| (), console).await
    }
}

/// Dependents follow a restart, but not this. The start is that of `up --no-deps --no-recreate`, because `start`
/// would run a migration again on which the services depend.
async fn stop_and_start(
    steps: &Steps<'_>,
    services: BTreeSet<String>,
    stored: fleet_types::Project,
    console: &mut Console<'_>,
) -> Result<u8> {
    let Steps { invocation, fleet, project, timeout } = *steps;
    let stop =
        ChangeRequest::new(project, Change::Stop(services.clone()), invocation.manner(timeout));
    let stopped =
        carry_out(stop, invocation, fleet, console).await?.ok_or_else(|| not_deployed(project))?;
    // A failed hook must not leave the services down.
    if invocation.dry_run || stopped.code != DONE && !stopped.has_failed_hook {
        return Ok(stopped.code);
    }

    let start = Deployment {
        config_files: stored.config_files,
        services: services.iter().map(|name| (name.clone(), Definition::default())).collect(),
        keep: services,
        ..Deployment::default()
    };
    steps.take(Change::Up(Box::new(start)), console).await.map(|()| stopped.code)
}

async fn send(
    invocation: &Invocation,
    mut change: Change,
    adjust: impl FnOnce(&mut ChangeRequest),
    console: &mut Console<'_>,
) -> Result<u8> {
    let (name, files) = match invocation.load_if_present() {
        Err(_) if invocation.is_only_named() => (invocation.project_name()?, None),
        loaded => loaded?,
    };
    let fleet = invocation.fleet()?;
    let needs_project = matches!(change, Change::Start(_));
    if let Change::Start(services) | Change::Stop(services) | Change::Restart(services) =
        &mut change
        && let Some(files) = files
    {
        let stored = match fleet.project(&name).await? {
            None if needs_project => return Err(not_deployed(&name)),
            view => view.unwrap_or_default().project.services,
        };
        if services.is_empty() && invocation.is_only_named() {
            // The files of this folder may be those of another project.
            let lasting = stored.iter().filter(|(_, service)| service.one_off_of.is_none());
            services.extend(lasting.map(|(name, _)| name.clone()));
        } else if services.is_empty() {
            // The services of inactive profiles are not among "all".
            services.extend(files.services.keys().cloned());
        }
        // As in Docker Compose, a service of the files that has no containers is no error.
        services.retain(|service| stored.contains_key(service) || !is_in_files(&files, service));
        if services.is_empty() {
            let text = format_args!("these services of {name} have no containers");
            return invocation.warn(text, console).map(|()| DONE);
        }
    }
    let mut request = ChangeRequest::new(&name, change, invocation.manner(None));
    adjust(&mut request);
    let ending = carry_out(request, invocation, &fleet, console).await?;
    Ok(ending.ok_or_else(|| not_deployed(&name))?.code)
}

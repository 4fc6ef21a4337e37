//! `compose run`.
//!
//! The container is a service of its own in the stored project, so it gets a host, its image, its files
//! and its secrets as all others do. The host only creates it. This command attaches to it and starts it.

use std::collections::BTreeSet;
use std::path::PathBuf;

use anyhow::{Context as _, Result, anyhow, bail};
use base::time::random;
use cli_base::console::{Console, DONE, FAILED};
use compose::{Options, Project, Service};
use deploy::{ChangeRequest, Context, FleetSnapshot, Prepared, select};
use fleet_types::api::Change;
use serde_json::json;

use super::deployment::Accept;
use super::images::ImageFlags;
use super::invocation::Invocation;
use super::linked_folder::load_for_deployment;
use super::one_off::OneOff;
use super::progress::{Ending, INTERRUPTED, carry_out};
use super::terminal::{Streams, TerminalFlags};

/// Runs a command in a new container.
///
/// The exit code is that of the command.
///
/// The service's dependencies start first. The container runs where the service's volumes are.
#[derive(Debug, clap::Args)]
#[command(mut_arg("tty", |arg| arg.conflicts_with("no_tty")))]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag")]
pub(super) struct Run {
    /// Start the container, print its name, and don't wait for it.
    #[arg(short, long)]
    detach: bool,
    /// Remove the container and its anonymous volumes when it has exited.
    #[arg(long)]
    rm: bool,
    /// Remove the services that the files no longer have, and finished containers of "run".
    #[arg(long)]
    remove_orphans: bool,
    /// Show no progress.
    #[arg(short, long)]
    pub(super) quiet: bool,
    /// Name of the container.
    #[arg(long, value_name = "name")]
    name: Option<String>,
    /// Don't start the dependencies.
    #[arg(long)]
    no_deps: bool,
    /// Program that takes the place of the entry point.
    #[arg(long, value_name = "command")]
    entrypoint: Option<String>,
    /// Variable, as NAME=VALUE. A name alone takes the value from this shell or from .env.
    #[arg(short, long, value_name = "variable")]
    env: Vec<String>,
    /// File with variables.
    #[arg(long, value_name = "path")]
    env_from_file: Vec<PathBuf>,
    /// Label, as NAME=VALUE.
    #[arg(short, long, alias = "labels", value_name = "label")]
    label: Vec<String>,
    /// Port to publish.
    #[arg(short, long, value_name = "port", conflicts_with = "service_ports")]
    publish: Vec<String>,
    /// Publish the ports of the service.
    #[arg(short = 'P', long)]
    service_ports: bool,
    /// Answer to the names of the service.
    #[arg(long)]
    use_aliases: bool,
    /// User, as NAME, UID or UID:GID.
    #[arg(short, long, value_name = "user")]
    user: Option<String>,
    /// Further path or existing volume to mount.
    #[arg(short, long, alias = "volumes", value_name = "mount")]
    volume: Vec<String>,
    /// Folder in which the command runs.
    #[arg(short, long, value_name = "path")]
    workdir: Option<String>,
    /// Capability to add.
    #[arg(long, value_name = "name")]
    cap_add: Vec<String>,
    /// Capability to drop.
    #[arg(long, value_name = "name")]
    cap_drop: Vec<String>,
    #[command(flatten)]
    pub(super) accept: Accept,
    #[command(flatten)]
    images: ImageFlags,
    #[command(flatten)]
    terminal: TerminalFlags,
    service: String,
    #[arg(trailing_var_arg = true)]
    command: Vec<String>,
}

impl Run {
    pub(super) async fn run(
        self,
        invocation: &Invocation,
        console: &mut Console<'_>,
    ) -> Result<u8> {
        let (streams, named) = (self.terminal.for_run(self.detach)?, [self.service.clone()]);
        let files = load_for_deployment(invocation, &named, console).await?;
        let mut project = select(&files, &named, self.no_deps)?;
        let key = format!("{}-run-{:012x}", self.service, random() >> 16);
        self.add_one_off(invocation, &mut project, &key, streams)?;
        let (fleet, name) = (&invocation.fleet()?, &project.name);
        let snapshot =
            FleetSnapshot::read_for_deployment(fleet, &project, invocation.dry_run).await?;
        if snapshot.former_host.is_some() {
            bail!(
                "Docker Compose runs the project {}; \"portolan compose up\" takes it over",
                project.name
            );
        }
        let is_disposable = self.detach && self.rm;
        if is_disposable && !snapshot.hosts.knows_compose_steps {
            bail!(
                "--detach with --rm needs a later release on all servers; \"portolan cluster upgrade\" installs it"
            );
        }

        let context = Context {
            one_off: Some(key.clone()),
            one_off_of: Some(self.service.clone()),
            one_off_has_aliases: self.use_aliases,
            ..Context::default()
        };
        let (images, print) =
            (self.images.options(invocation), self.images.quiet(invocation).printer(console));
        let Prepared { mut deployment, edits } =
            snapshot.prepare(&project, context, &images, &print).await?;
        deployment.orphans = snapshot.orphans(&project, self.remove_orphans, &print);
        drop(print);
        deployment.create_only = BTreeSet::from([key.clone()]);
        if let Some(own) = deployment.services.get_mut(&key) {
            own.service.is_disposable = is_disposable;
        }
        let change = Change::Up(Box::new(deployment));
        let request =
            ChangeRequest { edits, ..ChangeRequest::new(name, change, invocation.manner(None)) };
        let ending = carry_out(request, invocation, fleet, console).await?;
        let Ending { code, view, .. } = ending.unwrap_or(Ending::without_view(FAILED));
        if invocation.dry_run {
            return Ok(code);
        }

        let mut containers = view.iter().flat_map(|view| &view.containers);
        let container =
            containers.find(|container| container.instance.service == key).filter(|_| code == DONE);
        let one_off = OneOff { invocation, fleet, project: name, key: &key };
        let Some(container) = container else {
            // After Ctrl-C, the user doesn't want to wait.
            one_off.remove(code != INTERRUPTED, console).await?;
            return Ok(code.max(FAILED));
        };
        let hooks = &project.services[&key].post_start;
        let ended = if self.detach {
            Box::pin(one_off.start(container, hooks, console)).await.map(|()| None)
        } else {
            Box::pin(one_off.attend(container, hooks, streams, console)).await
        };
        if self.rm && !matches!(ended, Ok(None)) {
            one_off.remove(true, console).await?;
        }
        Ok(ended?.unwrap_or(DONE))
    }

    /// Puts the container in the place of its service, which this command leaves as it is.
    fn add_one_off(
        &self,
        invocation: &Invocation,
        project: &mut Project,
        key: &str,
        streams: Streams,
    ) -> Result<()> {
        let origin = project
            .services
            .remove(&self.service)
            .ok_or_else(|| anyhow!("no such service: {}", self.service))?;
        let mut flags = self.read_flags(invocation, project)?;
        let extra = flags.services.remove(&self.service).unwrap_or_default();
        let mut service = Service {
            container_name: self.name.clone().unwrap_or_else(|| format!("{}-{key}", project.name)),
            image: origin.image_name(&project.name),
            tty: streams.has_terminal,
            stdin_open: self.terminal.is_interactive(),
            ..origin.clone()
        };
        if !self.command.is_empty() || self.entrypoint.is_some() {
            service.command = Some(self.command.clone());
        }
        service.entrypoint = extra.entrypoint.or(service.entrypoint);
        if !self.service_ports {
            service.ports = extra.ports;
        }
        service.volumes.retain(|own| extra.volumes.iter().all(|added| added.target != own.target));
        service.volumes.extend(extra.volumes);
        service.environment.extend(extra.environment);
        service.labels.extend(extra.labels);
        service.cap_add.retain(|name| !self.cap_drop.contains(name));
        service.cap_drop.retain(|name| !self.cap_add.contains(name));
        service.cap_add.extend(self.cap_add.iter().cloned());
        service.cap_drop.extend(self.cap_drop.iter().cloned());
        service.user = self.user.clone().unwrap_or(service.user);
        service.working_dir = self.workdir.clone().unwrap_or(service.working_dir);
        for (name, volume) in flags.volumes {
            project.volumes.entry(name).or_insert(volume);
        }
        project.disabled_services.insert(self.service.clone(), origin);
        project.services.insert(key.to_owned(), service);
        Ok(())
    }

    /// Reads the flags that have the short forms of a Compose file, as such a file.
    fn read_flags(&self, invocation: &Invocation, project: &Project) -> Result<Project> {
        let sources = self.volume.iter().filter_map(|mount| Some(mount.split_once(':')?.0));
        let named = sources.filter(|source| !source.starts_with(['.', '/', '~']));
        let volumes: serde_json::Map<_, _> =
            named.map(|name| (name.to_owned(), json!({"external": true}))).collect();
        // A name without a value that is set nowhere leaves the service's value alone.
        let with_value = |variable: &String| {
            if variable.contains('=') {
                return Some(variable.clone());
            }
            Some(format!("{variable}={}", project.environment.get(variable)?))
        };
        let variables: Vec<_> = self.env.iter().filter_map(with_value).collect();
        let mut service = json!({
            "image": "none", "network_mode": "none", "environment": variables, "env_file": self.env_from_file,
            "labels": self.label, "ports": self.publish, "volumes": self.volume,
        });
        if let Some(entrypoint) = &self.entrypoint {
            service["entrypoint"] = json!(entrypoint);
        }
        let file = json!({"services": {&self.service: service}, "volumes": volumes});
        let options = Options {
            files: vec!["-".into()],
            stdin: Some(file.to_string().replace('$', "$$")),
            project_name: Some(project.name.clone()),
            project_directory: None,
            environment: project.environment.clone(),
            services: Vec::new(),
            ..invocation.options(&[])?
        };
        compose::load(&options).context("Error in the flags")
    }
}

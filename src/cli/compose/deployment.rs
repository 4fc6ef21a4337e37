//! What `up` and `run` share: turns a loaded project into what a server gets.

use std::collections::BTreeSet;
use std::io::IsTerminal as _;

use anyhow::{Result, bail};
use compose::Project;
use deploy::{Context, translate};
use model::Phase;
use model::api::{Deployment, FleetView, ProjectView};

use super::fleet::Fleet;
use super::images::{Destination, ImageFlags, for_up};
use super::invocation::Invocation;
use crate::cli::columns::shown;
use crate::cli::console::Console;

/// What the fleet has before a deployment.
pub(super) struct FleetSnapshot {
    pub(super) fleet: Fleet,
    pub(super) hosts: FleetView,
    pub(super) stored: Option<ProjectView>,
    /// The host on which Docker Compose runs a project with this name, if the fleet has none.
    pub(super) former_host: Option<String>,
}

impl FleetSnapshot {
    pub(super) async fn read(invocation: &Invocation, name: &str) -> Result<Self> {
        let fleet = invocation.fleet()?;
        let (stored, hosts) = (fleet.project(name).await?, fleet.hosts().await?);
        if !hosts.hosts.values().any(|host| host.is_up) && !invocation.dry_run {
            bail!(
                "No host can run containers. Each needs a running Docker Engine, and an agent with \
                 -docker; \"portolan status\" there shows what is wrong"
            );
        }
        let has_it =
            hosts.hosts.iter().filter(|(_, it)| it.host.foreign_projects.contains_key(name));
        let former: Vec<_> = has_it.map(|(host, _)| host).filter(|_| stored.is_none()).collect();
        let former_host = match former.as_slice() {
            [] => None,
            [only] => Some((*only).clone()),
            several if several.contains(&&hosts.server) => Some(hosts.server.clone()),
            [one, other, ..] => bail!(
                "Docker Compose runs a project {name} on {} and on {}. Run this command on the host whose \
                 data counts, or choose another name with -p",
                shown(one),
                shown(other)
            ),
        };
        Ok(Self { fleet, hosts, stored, former_host })
    }

    /// Shows what restarts if the project of Docker Compose is taken over, and asks unless `is_agreed`.
    pub(super) fn confirm_take_over(
        &self,
        project: &Project,
        is_agreed: bool,
        console: &mut Console<'_>,
    ) -> Result<()> {
        let Some((host, view)) =
            self.former_host.as_ref().and_then(|it| self.hosts.hosts.get_key_value(it))
        else {
            return Ok(());
        };
        let (name, host) = (&project.name, shown(host));
        for (container, service) in view.host.foreign_projects.get(name).into_iter().flatten() {
            let Some(own) = project.services.get(service).map(|it| &it.container_name) else {
                continue;
            };
            let prefix = format!("{name}-{service}-");
            let is_numbered =
                container.strip_prefix(&prefix).is_some_and(|it| it.parse::<u32>().is_ok());
            // Only a container with the right name passes its volumes on.
            if if own.is_empty() { !is_numbered } else { container != own } {
                let (container, right) =
                    (shown(container), if own.is_empty() { &format!("{prefix}1") } else { own });
                bail!(
                    "Docker Compose runs {service} as {container} on {host}. To take it over, first give it \
                     the name that the file means, as in \"docker rename {container} {right}\""
                );
            }
        }
        console.print_error(format_args!(
            "Docker Compose runs the project {name} on {host}. If the fleet takes it over:"
        ))?;
        for (container, service) in view.host.foreign_projects.get(name).into_iter().flatten() {
            let fate = if project.services.contains_key(service) {
                "restarts with its volumes"
            } else {
                "stops"
            };
            console.print_error(format_args!("  {} {fate}", shown(container)))?;
        }
        if is_agreed {
            return Ok(());
        }
        let mut answer = String::new();
        if std::io::stdin().is_terminal() {
            console.print_error("Take it over? [y/N]")?;
            std::io::stdin().read_line(&mut answer)?;
        }
        if !matches!(answer.trim().to_lowercase().as_str(), "y" | "yes") {
            bail!("Nothing has changed. --yes takes the project over, and -p chooses another name");
        }
        Ok(())
    }

    /// Gets the images of a project, and translates it. `context` has what concerns `run`.
    pub(super) async fn prepare(
        &self,
        (invocation, flags): (&Invocation, &ImageFlags),
        project: &Project,
        mut context: Context,
        console: &mut Console<'_>,
    ) -> Result<Deployment> {
        // The images that Docker Compose has run count, and not others with the same tags.
        let former = self.former_host.clone().map(|home| ProjectView {
            project: model::Project { home, ..model::Project::default() },
            ..ProjectView::default()
        });
        let stored = self.stored.as_ref().or(former.as_ref());
        context.home.clone_from(stored.map_or(&self.hosts.server, |view| &view.project.home));
        context.is_folder_on_home = !self.fleet.is_remote() && context.home == self.hosts.server;
        // A mistake in the files shows before a long build.
        translate(project, &context)?;
        let mut with_images = project.clone();
        with_images.services.retain(|name, _| Some(name) != context.one_off.as_ref());
        if let Some((name, service)) =
            context.one_off_of.as_ref().and_then(|it| project.disabled_services.get_key_value(it))
        {
            with_images.services.insert(name.clone(), service.clone());
        }
        let destination = Destination { fleet: &self.fleet, hosts: &self.hosts, stored };
        for (name, resolved) in
            for_up(invocation, flags, &with_images, destination, console).await?
        {
            context.credentials.extend(resolved.credentials.map(|it| (name.clone(), it)));
            context.images.insert(name, resolved.image);
        }
        let translated = translate(project, &context)?;
        for warning in &translated.warnings {
            console.print_error(format_args!("Warning: {warning}"))?;
        }
        Ok(Deployment { take_over: self.former_host.clone(), ..translated.deployment })
    }
}

/// The named services, with their dependencies unless `no_deps`. The server then skips their conditions.
pub(super) fn select(all: &Project, services: &[String], no_deps: bool) -> Result<Project> {
    let mut project = all.select(services, !no_deps)?;
    // The entries stay, because they also say what restarts together, and in which order all stops.
    for (name, service) in &mut project.services {
        if let Some(whole) = all.services.get(name) {
            service.depends_on.clone_from(&whole.depends_on);
        }
    }
    Ok(project)
}

/// The stored services to remove. Those that stay although the files don't have them get a warning.
pub(super) fn orphans(
    removes: bool,
    project: &Project,
    stored: Option<&ProjectView>,
    console: &mut Console<'_>,
) -> Result<BTreeSet<String>> {
    let Some(view) = stored else { return Ok(BTreeSet::new()) };
    let is_set = |name: &str| {
        project
            .environment
            .get(name)
            .is_some_and(|it| matches!(it.to_lowercase().as_str(), "1" | "t" | "true"))
    };
    let runs = |name: &String| {
        view.containers
            .iter()
            .any(|it| it.instance.service == *name && it.report.phase != Phase::Exited)
    };
    let is_orphan = |(name, service): &(&String, &model::Service)| {
        let is_known =
            project.services.contains_key(*name) || project.disabled_services.contains_key(*name);
        !is_known && (service.one_off_of.is_none() || !runs(name))
    };
    let orphans: BTreeSet<_> =
        view.project.services.iter().filter(is_orphan).map(|(it, _)| it.clone()).collect();
    if removes || is_set("COMPOSE_REMOVE_ORPHANS") {
        return Ok(orphans);
    }
    if !orphans.is_empty() && !is_set("COMPOSE_IGNORE_ORPHANS") {
        let names = Vec::from_iter(orphans).join(", ");
        console.print_error(format_args!(
                "Warning: the fleet has services that the files don't: {names}. --remove-orphans removes them"
            ))?;
    }
    Ok(BTreeSet::new())
}

/// Reads `SERVICE=NUMBER`.
pub(super) fn parse_count(text: &str) -> Result<(String, u32), &'static str> {
    let pair =
        text.split_once('=').and_then(|(name, it)| Some((name.to_owned(), it.parse().ok()?)));
    pair.ok_or("write a service and its number of containers, such as web=3")
}

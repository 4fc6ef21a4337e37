//! `compose down`. With `-p`, it needs no file.

use std::collections::BTreeSet;
use std::io::IsTerminal as _;

use anyhow::{Result, bail};
use cli_base::columns::shown;
use cli_base::console::{Console, DONE};
use compose::Project;
use deploy::images::{Context, Removal};
use deploy::{ChangeRequest, FleetSnapshot};
use fleet_types::OwnData;
use fleet_types::api::{Change, FleetView, ProjectView};
use fleet_types::images::ImageOrder;

use super::containers::check_known;
use super::deployment::is_yes;
use super::images::Quiet;
use super::invocation::{Invocation, ProgressStyle};
use super::lifecycle::Grace;
use super::progress::{INTERRUPTED, carry_out};
use super::removal::Steps;

/// The values of `--rmi`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Images {
    Local,
    All,
}

/// Removes the project's containers and networks.
///
/// Its volumes stay.
///
/// The services of profiles that are not active keep running.
#[derive(Debug, clap::Args)]
pub(super) struct Down {
    /// Delete the project's named and anonymous volumes too, on all hosts.
    #[arg(short, long, alias = "volume")]
    volumes: bool,
    /// Remove the images of the services too, on all hosts: with local only those that were built.
    #[arg(long, value_name = "which")]
    rmi: Option<Images>,
    /// Remove the services that the files no longer have. They go anyway, unless services are named.
    #[arg(long)]
    remove_orphans: bool,
    /// Don't ask before the volumes of a remote cluster are deleted.
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    grace: Grace,
    /// Remove only these services. Named volumes stay then, also with --volumes.
    #[arg(value_name = "service")]
    services: Vec<String>,
}

impl Down {
    pub(super) async fn run(
        self,
        invocation: &Invocation,
        console: &mut Console<'_>,
    ) -> Result<u8> {
        // A broken file must not keep a project alive, unless it says which data to delete.
        let (name, files) = match invocation.load_if_present() {
            Err(error) if !self.volumes => {
                let name = invocation.project_name()?;
                if self.services.is_empty() && !invocation.is_only_named() {
                    let text = format!("the services of all profiles go, because of {error:#}");
                    invocation.warn(text, console)?;
                }
                (name, None)
            }
            loaded => loaded?,
        };
        let fleet = invocation.fleet()?;
        let before = FleetSnapshot::read(&fleet, &name).await?;
        let steps =
            Steps { invocation, fleet: &fleet, project: &name, timeout: self.grace.timeout };
        let volumes_of = |files: &Project| deploy::own_volumes(files, before.hosts.volumes.keys());
        let own_volumes = files.as_ref().filter(|_| self.volumes).map(volumes_of);
        self.confirm(invocation, (&name, &before), own_volumes.as_ref(), console)?;
        let stored = before.stored.as_ref().filter(|view| !view.project.is_ending);
        if let Some(view) = stored {
            self.run_hooks(&steps, view, files.as_ref(), console).await?;
        }

        let files = files.filter(|_| !invocation.is_only_named());
        let code = if !self.services.is_empty() {
            self.remove_named(&steps, before.stored.as_ref(), files.as_ref(), console).await?
        } else if let Some((view, files)) = stored.zip(files.as_ref()) {
            let scope = Scope::new(&view.project, files, volumes_of(files));
            Box::pin(self.remove_scope(&steps, &before.hosts, scope, console)).await?
        } else {
            self.remove_project(&steps, own_volumes, console).await?
        };
        if self.volumes && !invocation.dry_run && invocation.progress() == ProgressStyle::Json {
            report_deleted_volumes(&steps, &before.hosts, console).await?;
        }
        if let Some(which) = self.rmi.filter(|_| code == DONE) {
            let removal = Removal {
                names: self.image_names(before.stored.as_ref(), files.as_ref()),
                project: name,
                is_only_built: which == Images::Local,
                is_dry_run: invocation.dry_run,
            };
            let forgotten = removed_names(&removal, before.stored.as_ref());
            let work = async |context: &Context<'_>| removal.run(context).await;
            before.work_on_images(&Quiet::of(invocation, false).printer(console), work).await?;
            if !invocation.dry_run {
                fleet.order_images(&removal.project, &ImageOrder::Forget(forgotten)).await?;
            }
        }
        Ok(code)
    }

    /// At a terminal, lists what `-v` would delete on a remote cluster, and asks. `only` has the volumes of the files.
    fn confirm(
        &self,
        invocation: &Invocation,
        (project, before): (&str, &FleetSnapshot),
        only: Option<&BTreeSet<String>>,
        console: &mut Console<'_>,
    ) -> Result<()> {
        let has_user = std::io::stdin().is_terminal();
        if !self.volumes || self.yes || invocation.dry_run || !has_user {
            return Ok(());
        }
        let Some(cluster) = invocation.cluster_name()? else { return Ok(()) };

        let mut doomed = Vec::new();
        for (host, view) in before.hosts.hosts.iter().filter(|_| self.services.is_empty()) {
            for (volume, owner) in &view.host.volumes {
                if owner.as_deref() == Some(project)
                    && only.is_none_or(|only| only.contains(volume))
                {
                    doomed.push(format!("{volume} on {host}"));
                }
            }
        }
        for (name, service) in before.stored.iter().flat_map(|view| &view.project.services) {
            let is_named = self.services.is_empty() || self.services.contains(name);
            if is_named && service.placement.stays_for == Some(OwnData::Anonymous) {
                doomed.push(format!("the anonymous volumes of {name}"));
            }
        }
        if doomed.is_empty() {
            return Ok(());
        }

        console.print_error(shown(&format!("This deletes data of {project} on {cluster}:")))?;
        for line in doomed {
            console.print_error(format_args!("  {}", shown(&line)))?;
        }
        if !is_yes("Delete it?", console)? {
            bail!(
                "Nothing has changed. --yes deletes without asking, and --context chooses another cluster"
            );
        }
        Ok(())
    }

    /// Stops the services first if one has a `pre_stop`, so that nothing is removed whose state it has failed to save.
    async fn run_hooks(
        &self,
        steps: &Steps<'_>,
        view: &ProjectView,
        files: Option<&Project>,
        console: &mut Console<'_>,
    ) -> Result<()> {
        let Steps { invocation, fleet, project, timeout } = *steps;
        let is_disabled =
            |name: &String| files.is_some_and(|all| all.disabled_services.contains_key(name));
        let goes = |name: &&String| match self.services.as_slice() {
            [] => invocation.is_only_named() || !is_disabled(name),
            named => named.contains(name),
        };
        let services: BTreeSet<_> = view.project.services.keys().filter(goes).cloned().collect();
        if invocation.dry_run || !services.iter().any(|name| has_pre_stop(name, view, files)) {
            return Ok(());
        }

        check_known(invocation, view, &self.services)?;
        let request =
            ChangeRequest::new(project, Change::Stop(services), invocation.manner(timeout));
        let ending = carry_out(request, invocation, fleet, console).await?;
        if ending.is_some_and(|ending| ending.has_failed_hook || ending.code == INTERRUPTED) {
            bail!(
                "Nothing was removed. Repeat \"down\" when the pre_stop works, or end its container with \"compose kill\" first"
            );
        }
        Ok(())
    }

    async fn remove_named(
        &self,
        steps: &Steps<'_>,
        stored: Option<&ProjectView>,
        files: Option<&Project>,
        console: &mut Console<'_>,
    ) -> Result<u8> {
        let Steps { invocation, fleet, project, timeout } = *steps;
        let empty = ProjectView { name: project.to_owned(), ..ProjectView::default() };
        check_known(invocation, stored.unwrap_or(&empty), &self.services)?;
        if let Some((view, files)) = stored.zip(files).filter(|_| self.remove_orphans) {
            let orphans = Scope::new(&view.project, files, BTreeSet::new()).orphans;
            let unnamed = orphans.into_iter().filter(|name| !self.services.contains(name));
            steps.remove(unnamed.collect(), false, console).await?;
        }

        let services = self.services.iter().cloned().collect();
        let change = Change::Remove { services, volumes: self.volumes };
        let request = ChangeRequest::new(project, change, invocation.manner(timeout));
        Ok(carry_out(request, invocation, fleet, console).await?.map_or(DONE, |end| end.code))
    }

    /// Removes all but the services of inactive profiles. Orphans keep their data, as in Docker Compose, because
    /// a forgotten `-f` is enough to make a database one.
    async fn remove_scope(
        &self,
        steps: &Steps<'_>,
        hosts: &FleetView,
        scope: Scope,
        console: &mut Console<'_>,
    ) -> Result<u8> {
        let Scope { mut active, inactive, orphans, mut volumes, shared_with_orphans } = scope;
        if self.volumes {
            for volume in shared_with_orphans.iter().filter(|_| !self.remove_orphans) {
                volumes.remove(volume);
                let text = format!(
                    "the volume {volume} stays, because a service that the files don't have has used it. \
                     Another \"down -v\" deletes it"
                );
                steps.invocation.warn(text, console)?;
            }
            steps.remove(orphans, false, console).await?;
        } else {
            active.extend(orphans);
        }
        let volumes = self.volumes.then_some(volumes);
        if inactive.is_empty() {
            return self.remove_project(steps, volumes, console).await;
        }
        steps.remove(active, self.volumes, console).await?;
        for volume in volumes.iter().flatten() {
            steps.delete_volume(hosts, volume, console).await?;
        }
        let names = Vec::from_iter(inactive).join(", ");
        let text = format!(
            "the services of inactive profiles stay: {names}. \"--profile '*' down\" removes them"
        );
        steps.invocation.warn(text, console).map(|()| DONE)
    }

    /// `only` has the named volumes that may be deleted, if the files say that.
    async fn remove_project(
        &self,
        steps: &Steps<'_>,
        only: Option<BTreeSet<String>>,
        console: &mut Console<'_>,
    ) -> Result<u8> {
        let Steps { invocation, fleet, project, timeout } = *steps;
        let change = Change::Down { volumes: self.volumes, only: only.clone() };
        let request = ChangeRequest::new(project, change, invocation.manner(timeout));
        let Some(ending) = carry_out(request, invocation, fleet, console).await? else {
            return invocation
                .warn(format_args!("the fleet has no project {project}"), console)
                .map(|()| DONE);
        };
        if let Some(only) = only.filter(|_| !invocation.dry_run && ending.code == DONE) {
            for (host, view) in fleet.hosts().await?.hosts {
                for volume in view.host.volumes.keys().filter(|name| only.contains(*name)) {
                    let text = format!(
                        "{host} keeps a volume {volume}, which is in use or not of this project"
                    );
                    invocation.warn(text, console)?;
                }
            }
        }
        Ok(ending.code)
    }

    /// The images of the removed services, by the files or else by the stored project.
    fn image_names(
        &self,
        stored: Option<&ProjectView>,
        files: Option<&Project>,
    ) -> BTreeSet<String> {
        let is_named = |name: &String| self.services.is_empty() || self.services.contains(name);
        let Some(files) = files else {
            let all = stored.iter().flat_map(|view| &view.project.services);
            return all
                .filter(|(name, _)| is_named(name))
                .map(|(_, own)| own.image.name.clone())
                .collect();
        };
        let inactive = files.disabled_services.iter().filter(|_| !self.services.is_empty());
        let all = files.services.iter().chain(inactive).filter(|(name, _)| is_named(name));
        all.map(|(_, service)| deploy::images::image_name(files, service)).collect()
    }
}

/// For a service that an earlier release has deployed, only the files know this.
fn has_pre_stop(name: &str, view: &ProjectView, files: Option<&Project>) -> bool {
    let written = files.and_then(|all| all.services.get(name).or(all.disabled_services.get(name)));
    view.project.services.get(name).is_some_and(|stored| stored.has_pre_stop)
        || written.is_some_and(|service| !service.pre_stop.is_empty())
}

/// Tools tell by these events whether `down -v` has done anything.
async fn report_deleted_volumes(
    steps: &Steps<'_>,
    before: &FleetView,
    console: &mut Console<'_>,
) -> Result<()> {
    let own = |hosts: &FleetView| -> BTreeSet<String> {
        let all = hosts.hosts.values().flat_map(|view| &view.host.volumes);
        all.filter(|(_, of)| of.as_deref() == Some(steps.project))
            .map(|(name, _)| name.clone())
            .collect()
    };
    for name in &own(before) - &own(&steps.fleet.hosts().await?) {
        steps.invocation.report(&format!("Volume {name}"), "Removed", console)?;
    }
    Ok(())
}

/// The names that the cluster shall forget. `--rmi local` leaves the images of registries.
fn removed_names(removal: &Removal, stored: Option<&ProjectView>) -> BTreeSet<String> {
    if !removal.is_only_built {
        return removal.names.clone();
    }
    let images =
        stored.iter().flat_map(|view| view.project.services.values()).map(|own| &own.image);
    let built =
        images.filter(|image| image.digest.is_none() && removal.names.contains(&image.name));
    built.map(|image| image.name.clone()).collect()
}

/// The deployed services, by what the files say of them.
#[derive(Default)]
struct Scope {
    /// Those of `run` are among these.
    active: BTreeSet<String>,
    inactive: BTreeSet<String>,
    /// The services that the files don't have.
    orphans: BTreeSet<String>,
    /// The named volumes of the active services, except for external ones.
    volumes: BTreeSet<String>,
    /// Those of them that an orphan mounts too.
    shared_with_orphans: BTreeSet<String>,
}

impl Scope {
    fn new(stored: &fleet_types::Project, files: &Project, volumes: BTreeSet<String>) -> Self {
        let mut scope = Self { volumes, ..Self::default() };
        for (name, service) in &stored.services {
            if files.services.contains_key(name) || service.one_off_of.is_some() {
                scope.active.insert(name.clone());
            } else if files.disabled_services.contains_key(name) {
                scope.inactive.insert(name.clone());
            } else {
                scope.orphans.insert(name.clone());
                scope.shared_with_orphans.extend(&service.all_volumes() & &scope.volumes);
            }
        }
        scope
    }
}

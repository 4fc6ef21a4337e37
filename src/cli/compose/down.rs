//! `compose down`. With `-p`, it needs no file.

use std::collections::BTreeSet;

use anyhow::Result;
use compose::Project;
use deploy::images::{Context, Removal};
use deploy::{ChangeRequest, FleetSnapshot};
use model::api::{Change, ProjectView};

use super::containers::{check_services, not_deployed};
use super::images::Quiet;
use super::invocation::Invocation;
use super::lifecycle::Grace;
use super::progress::carry_out;
use super::removal::Steps;
use crate::cli::console::{Console, DONE};

/// The values of `--rmi`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Images {
    Local,
    All,
}

/// Stops and removes the containers and the networks of the project. Its volumes stay.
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
    /// Remove the services that the files no longer have. They go anyway.
    #[arg(long, conflicts_with = "services")]
    remove_orphans: bool,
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
            Err(_) if !self.volumes => (invocation.project_name()?, None),
            loaded => loaded?,
        };
        let fleet = invocation.fleet()?;
        let before = FleetSnapshot::read(&fleet, &name).await?;
        let steps =
            Steps { invocation, fleet: &fleet, project: &name, timeout: self.grace.timeout };
        let own_volumes = files.as_ref().filter(|_| self.volumes).map(own_volumes);
        let files = files.filter(|_| !invocation.is_only_named());
        let staying = before.stored.as_ref().zip(files.as_ref()).map(inactive_services);
        let code = if !self.services.is_empty() {
            check_services(
                before.stored.as_ref().ok_or_else(|| not_deployed(&name))?,
                &self.services,
            )?;
            let services = self.services.iter().cloned().collect();
            let change = Change::Remove { services, volumes: self.volumes };
            let request = ChangeRequest::new(&name, change, invocation.manner(steps.timeout));
            carry_out(request, invocation, &fleet, console).await?.map_or(DONE, |end| end.code)
        } else if let Some(staying) = staying.filter(|services| !services.is_empty()) {
            let stored = before.stored.iter().flat_map(|view| view.project.services.keys());
            let active = stored.filter(|name| !staying.contains(*name)).cloned().collect();
            steps.remove(active, self.volumes, console).await?;
            for volume in own_volumes.iter().flatten() {
                steps.delete_volume(&before.hosts, volume, console).await?;
            }
            let names = Vec::from_iter(staying).join(", ");
            let text = format!(
                "the services of inactive profiles stay: {names}. \"--profile '*' down\" removes them"
            );
            invocation.warn(text, console).map(|()| DONE)?
        } else {
            self.remove_project(&steps, own_volumes, console).await?
        };
        if let Some(which) = self.rmi.filter(|_| code == DONE) {
            let removal = Removal {
                names: self.image_names(before.stored.as_ref(), files.as_ref()),
                project: name,
                is_only_built: which == Images::Local,
                is_dry_run: invocation.dry_run,
            };
            let work = async |context: &Context<'_>| removal.run(context).await;
            before.work_on_images(&Quiet::of(invocation, false).printer(console), work).await?;
        }
        Ok(code)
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

fn own_volumes(files: &Project) -> BTreeSet<String> {
    let own = files.volumes.values().filter(|volume| !volume.external);
    own.map(|volume| volume.name.clone()).collect()
}

/// The deployed services whose profiles are not active.
fn inactive_services((view, files): (&ProjectView, &Project)) -> BTreeSet<String> {
    let stored = view.project.services.keys().filter(|_| !view.project.is_ending);
    stored.filter(|name| files.disabled_services.contains_key(*name)).cloned().collect()
}

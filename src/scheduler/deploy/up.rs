//! The steps of `up`, from loaded files to the change that a server gets.

use std::collections::BTreeSet;

use anyhow::Result;
use compose::Project;
use fleet_types::api::{Change, Deployment, FleetView, Manner};
use fleet_types::standby::Rule;

use crate::error::DeployError;
use crate::files::renew_mounts;
use crate::fleet::Fleet;
use crate::images::{self, Notice, PullPolicy, Rebuild};
use crate::pending::{ChangeRequest, Sent};
use crate::snapshot::{FleetSnapshot, Notify, Prepared};
use crate::translate::{Context, relies_on_shared_key, standby_rule};

/// What the flags of `up` ask for. The default deploys all services, and waits until they have started.
#[derive(Clone, Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag")]
pub struct UpOptions {
    /// The services; empty for all.
    pub services: Vec<String>,
    /// Whether the dependencies of these services are left out.
    pub no_deps: bool,
    /// Whether the containers of the named services are replaced even if nothing has changed.
    pub force_recreate: bool,
    /// The same for their dependencies.
    pub always_recreate_deps: bool,
    /// Whether the services that the fleet has already stay as they are, but for their numbers of copies.
    pub no_recreate: bool,
    /// Whether containers are only created.
    pub no_start: bool,
    /// Whether the services that the files no longer have are removed.
    pub remove_orphans: bool,
    /// The numbers of copies that take the place of those in the files.
    pub scale: Vec<(String, u32)>,
    /// Whether existing data may move into a standby or out of it.
    pub converts: bool,
    /// Whether the standby stays as it is, whatever the files say.
    pub keeps_standby: bool,
    /// When images are built.
    pub build: Rebuild,
    /// What takes the place of each service's `pull_policy`.
    pub pull: Option<PullPolicy>,
    /// Whether the deployment succeeds only when the containers are healthy.
    pub needs_health: bool,
    /// After how many seconds it fails.
    pub wait_seconds: Option<u64>,
    /// Whether it is a dry run, and how long containers may take to stop.
    pub manner: Manner,
}

/// One `up`. [`Self::send`] takes all steps. A caller that asks its user about a take-over takes them one by
/// one: [`Self::read`], [`FleetSnapshot::take_over`], [`Self::prepare`], [`ChangeRequest::send`].
#[derive(Debug)]
pub struct Up<'a> {
    files: &'a Project,
    selected: Project,
    options: UpOptions,
    standby: Option<Rule>,
}

impl<'a> Up<'a> {
    /// Selects and scales the services of loaded files.
    ///
    /// # Errors
    ///
    /// If an option names a service that the files don't have, or that can't be scaled, and if `x-standby` is invalid.
    pub fn new(files: &'a Project, options: UpOptions) -> Result<Self> {
        let mut selected = select(files, &options.services, options.no_deps)?;
        for (name, count) in &options.scale {
            scale(&mut selected, name, *count)?;
        }
        let standby = if options.keeps_standby { None } else { standby_rule(files)? };
        Ok(Self { files, selected, options, standby })
    }

    /// The project with only the services that are deployed.
    pub fn project(&self) -> &Project {
        &self.selected
    }

    /// Prepares the deployment and sends it, unless it would take a project over from Docker Compose.
    ///
    /// # Errors
    ///
    /// Those of the steps, and [`DeployError::TakeOverDeclined`].
    pub async fn send(&self, fleet: &Fleet, notify: Notify<'_>) -> Result<Sent> {
        let snapshot = self.read(fleet).await?;
        if snapshot.take_over(&self.selected)?.is_some() {
            return Err(DeployError::TakeOverDeclined.into());
        }

        let sent = self.prepare(&snapshot, notify).await?.send_with_report(fleet).await?;
        let Some((sent, report)) = sent else {
            return Err(DeployError::NotDeployed { project: self.selected.name.clone() }.into());
        };

        report.notices().for_each(notify);
        Ok(sent)
    }

    /// Reads what the fleet has.
    ///
    /// # Errors
    ///
    /// Those of [`FleetSnapshot::read_for_deployment`], and if only a part of a project would be taken over.
    pub async fn read(&self, fleet: &Fleet) -> Result<FleetSnapshot> {
        let (name, is_dry_run) = (&self.selected.name, self.options.manner.is_dry_run);
        let snapshot =
            FleetSnapshot::read_for_deployment(fleet, &self.selected, is_dry_run).await?;
        if snapshot.former_host.is_some() && !self.options.services.is_empty() {
            return Err(DeployError::PartialTakeOver { project: name.clone() }.into());
        }
        Ok(snapshot)
    }

    /// Gets the images, and returns the change for the server.
    ///
    /// # Errors
    ///
    /// Those of [`FleetSnapshot::prepare`].
    pub async fn prepare(
        &self,
        snapshot: &FleetSnapshot,
        notify: Notify<'_>,
    ) -> Result<ChangeRequest> {
        // A server of an earlier release would drop the key.
        if self.standby.is_some() && !snapshot.hosts.knows_standby {
            return Err(DeployError::StandbyUnknown.into());
        }
        // It would fail the service over without fencing it. Both keys came with the same release.
        if relies_on_shared_key(&self.selected) && !snapshot.hosts.knows_standby {
            return Err(DeployError::SharedUnknown.into());
        }

        let UpOptions { build, pull, manner, remove_orphans, .. } = self.options;
        let images = images::Options { build, pull, is_dry_run: manner.is_dry_run };
        let context = Context { may_replace: !self.options.no_recreate, ..Context::default() };
        let Prepared { mut deployment, edits } =
            snapshot.prepare(&self.selected, context, &images, notify).await?;
        self.apply_options(&mut deployment);
        for edit in &edits {
            edit.recreate_users(&mut deployment);
        }
        rescale_kept(snapshot, &mut deployment, notify);
        check_gated_keys(&snapshot.hosts, &deployment)?;
        // A server of an earlier release would drop the key. It also drops this field of all hosts from its answer.
        let is_old = snapshot.hosts.hosts.values().all(|view| view.host.files.is_none());
        if is_old && deployment.services.values().any(|own| own.service.upkeep.backup.is_some()) {
            return Err(DeployError::BackupsUnknown.into());
        }
        let knows_tests =
            snapshot.hosts.hosts.values().any(|view| has_restic(&view.host).is_some());
        let mut rules =
            deployment.services.values().filter_map(|own| own.service.upkeep.backup.as_ref());
        if !knows_tests && rules.any(|rule| rule.test.is_some()) {
            return Err(DeployError::BackupsUnknown.into());
        }
        if !knows_options(&snapshot.hosts, &deployment) {
            anyhow::bail!(fleet_types::IngressProblem::ServersOutdated);
        }
        if let Some(view) = &snapshot.stored {
            for warning in renew_mounts(&view.containers, &mut deployment) {
                notify(Notice::Warning(&warning));
            }
        }
        deployment.orphans = snapshot.orphans(self.files, remove_orphans, notify);
        if let Some(view) = &snapshot.stored {
            check_renamed_services(self.files, &view.project, &deployment)?;
        }
        for warning in backup_warnings(snapshot, &deployment) {
            notify(Notice::Warning(&warning));
        }
        let change = Change::Up(Box::new(deployment));
        Ok(ChangeRequest { edits, ..ChangeRequest::new(&self.selected.name, change, manner) })
    }

    fn apply_options(&self, deployment: &mut Deployment) {
        let options = &self.options;
        let all: BTreeSet<_> = deployment.services.keys().cloned().collect();
        deployment.recreate =
            all.iter().filter(|name| is_recreated(options, name)).cloned().collect();
        deployment.keep = if options.no_recreate { all.clone() } else { BTreeSet::new() };
        deployment.create_only = if options.no_start { all } else { BTreeSet::new() };
        deployment.needs_health = options.needs_health && !options.no_start;
        deployment.wait_seconds = options.wait_seconds;

        deployment.standby.clone_from(&self.standby);
        deployment.knows_standby = !options.keeps_standby;
        deployment.converts_standby = options.converts;
    }
}

/// Whether the flags ask to replace the containers of a service even if nothing has changed.
fn is_recreated(options: &UpOptions, name: &str) -> bool {
    let is_named =
        options.services.is_empty() || options.services.iter().any(|service| service == name);
    if is_named { options.force_recreate } else { options.always_recreate_deps }
}

/// Lets the services that `--no-recreate` keeps get their new numbers of copies, or says that they don't.
fn rescale_kept(snapshot: &FleetSnapshot, deployment: &mut Deployment, notify: Notify<'_>) {
    let Some(view) = &snapshot.stored else { return };
    for name in &deployment.keep {
        let Some(old) = view.project.services.get(name) else { continue };
        let new = &deployment.services[name].service;
        if old.replicas == new.replicas
            || old.upkeep.autoscale.is_some()
            || new.upkeep.autoscale.is_some()
        {
            continue;
        }

        let mut scaled = old.clone();
        scaled.follow_scale(new.replicas);
        if snapshot.hosts.knows_compose_steps
            && scaled.replicas == new.replicas
            && new.cron.is_none()
        {
            deployment.rescale.insert(name.clone());
            if new.replicas > old.replicas {
                notify(Notice::Warning(&format!(
                    "the new replicas of {name} get its deployed version, and no change of the files; \"up\" without \
                     --no-recreate updates the replicas one at a time"
                )));
            }
        } else {
            notify(Notice::Warning(&format!(
                "{name} keeps its number of replicas because of --no-recreate; \"compose scale {name}={}\" changes it",
                new.replicas
            )));
        }
    }
}

/// Refuses to start a service beside an orphan with the same volumes for each copy, which is the service under its
/// former name. Lock files don't work across containers, so two servers would write to one folder.
fn check_renamed_services(
    files: &Project,
    stored: &fleet_types::Project,
    deployment: &Deployment,
) -> Result<(), DeployError> {
    let staying = stored.services.iter().filter(|(name, service)| {
        let is_known =
            files.services.contains_key(*name) || files.disabled_services.contains_key(*name);
        !is_known && service.one_off_of.is_none() && !deployment.orphans.contains(*name)
    });
    for (orphan, old) in staying {
        let mut new = deployment.services.iter().filter(|(name, _)| {
            !stored.services.get(*name).is_some_and(|own| own.shares_copy_volumes(old))
        });
        if let Some((name, _)) = new.find(|(_, own)| own.service.shares_copy_volumes(old)) {
            return Err(DeployError::SharesCopyVolumes {
                service: name.clone(),
                orphan: orphan.clone(),
            });
        }
    }
    Ok(())
}

/// Refuses a key that a server of an earlier release would drop.
fn check_gated_keys(fleet: &FleetView, deployment: &Deployment) -> Result<(), DeployError> {
    for definition in deployment.services.values() {
        for (key, feature) in definition.service.gated_keys() {
            if !fleet.servers_support(feature) {
                return Err(DeployError::KeyUnknown { key });
            }
        }
    }
    Ok(())
}

/// Whether the server can read the options of all routes. An earlier release also drops the hosts' flag from its answer.
fn knows_options(fleet: &FleetView, deployment: &Deployment) -> bool {
    let knows_recent = fleet.hosts.values().any(|view| view.host.knows_forward_auth);
    deployment.services.values().flat_map(|own| &own.service.routes).all(|route| {
        (fleet.knows_route_options || !route.has_options())
            && (knows_recent || !route.options.are_recent())
    })
}

fn has_restic(host: &fleet_types::Host) -> Option<bool> {
    host.files.as_ref()?.has_restic
}

/// A warning for each backup that ends with its service, and one if hosts can't make the others.
fn backup_warnings(snapshot: &FleetSnapshot, deployment: &Deployment) -> Vec<String> {
    let mut warnings = Vec::new();
    for (name, old) in snapshot.stored.iter().flat_map(|view| &view.project.services) {
        if old.upkeep.backup.is_some() && deployment.orphans.contains(name) {
            warnings.push(format!(
                "{name} loses its x-backup, and gets no further backup; the earlier ones stay"
            ));
        }
    }
    let lacking =
        snapshot.hosts.hosts.iter().filter(|(_, view)| has_restic(&view.host) == Some(false));
    let lacking: Vec<_> = lacking.map(|(name, _)| name.as_str()).collect();
    if !lacking.is_empty()
        && deployment.services.values().any(|own| own.service.upkeep.backup.is_some())
    {
        warnings.push(format!(
            "x-backup needs the program restic, which is missing on {}",
            lacking.join(", ")
        ));
    }
    warnings
}

/// The named services, with their dependencies unless `no_deps`. The server then skips their conditions.
///
/// # Errors
///
/// If the files don't have one of the services.
pub fn select(files: &Project, services: &[String], no_deps: bool) -> Result<Project> {
    let mut project = files.select(services, !no_deps)?;
    // The entries stay, because they also say what restarts together, and in which order all stops.
    for (name, service) in &mut project.services {
        if let Some(whole) = files.services.get(name) {
            service.depends_on.clone_from(&whole.depends_on);
        }
    }
    Ok(project)
}

fn scale(project: &mut Project, name: &str, count: u32) -> Result<(), DeployError> {
    let Some(service) = project.services.get_mut(name) else {
        return Err(DeployError::NoSuchService { service: name.to_owned() });
    };
    let of_deploy = service.deploy.iter().flat_map(|deploy| deploy.extensions.keys());
    if of_deploy.chain(service.extensions.keys()).any(|key| key == "x-autoscale") {
        return Err(DeployError::ScalesItself { service: name.to_owned() });
    }
    service.scale = Some(count.into());
    if let Some(deploy) = &mut service.deploy {
        deploy.replicas = service.scale;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_up_itself_speaks_of_the_standby() {
        let extensions = [("x-standby".to_owned(), true.into())].into();
        let files = Project { extensions, ..Project::default() };
        for (converts, keeps_standby, expected) in [
            (false, false, [true, true, false]),
            (true, false, [true, true, true]),
            (false, true, [false, false, false]),
        ] {
            let options = UpOptions { converts, keeps_standby, ..UpOptions::default() };
            let mut sent = Deployment::default();
            Up::new(&files, options).unwrap().apply_options(&mut sent);
            let found = [sent.standby.is_some(), sent.knows_standby, sent.converts_standby];
            assert_eq!(found, expected);
        }
    }
}

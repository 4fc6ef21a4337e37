//! What the fleet has before a deployment, and the deployment that follows from that and the files.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use base::environment::all_variables;
use compose::Project;
use engines::{Engines as _, found};
use fleet_types::api::{Deployment, FleetView, ProjectView};
use fleet_types::confinement::check_template;
use fleet_types::harms::Harms;
use fleet_types::images::{Asker, ImageMemory};
use fleet_types::{DataHome, Phase};

use crate::error::DeployError;
use crate::files::{Edit, Files};
use crate::fleet::Fleet;
use crate::fresh_reports::wait_for_reports;
use crate::health::check_health_checks;
use crate::images::{self, Keychain, Notice, local_engine};
use crate::ownership::origin_of;
use crate::proxies::proxy_variables;
use crate::translate::{Context, add_side_images, misspelt_keys, translate};

/// Receives the lines that a user may want to read while a deployment is prepared.
pub type Notify<'a> = &'a dyn Fn(Notice<'_>);

/// The hosts, and what they have of one project.
#[derive(Clone)]
pub struct FleetSnapshot {
    /// The server that has answered.
    pub fleet: Fleet,
    /// The hosts.
    pub hosts: FleetView,
    /// The project, if it is deployed.
    pub stored: Option<ProjectView>,
    /// The host on which Docker Compose runs a project with this name, if the fleet has none.
    pub former_host: Option<String>,
    /// Where the project has writable paths, also after `down`.
    pub data_home: Option<DataHome>,
    /// The host with the data of the project's standby, also after `down`.
    pub active_host: Option<String>,
    /// What the cluster remembers of its images; `None` if a server is too old for that.
    pub images: Option<ImageMemory>,
}

/// What happens to the containers of Docker Compose if the fleet takes their project over.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TakeOver {
    /// Their host.
    pub host: String,
    /// Their names, each with whether it restarts with its volumes. Otherwise it stops.
    pub containers: Vec<(String, bool)>,
}

/// The result of [`FleetSnapshot::prepare`].
#[derive(Clone, Debug)]
pub struct Prepared {
    /// What the server gets.
    pub deployment: Deployment,
    /// The writable paths that were edited on this machine, for [`ChangeRequest::edits`](crate::ChangeRequest::edits).
    pub edits: Vec<Edit>,
}

/// Warns of a build from another commit than this folder's. The version then doesn't count as that commit.
fn mark_other_commit(
    (service, resolved): (&str, &images::Resolved),
    asker: &Asker,
    commit: &mut Option<String>,
    notify: Notify<'_>,
) {
    let (Some(own), Some(built)) = (commit, &asker.commit) else { return };
    if resolved.image.pulled_at > 0 || own == built {
        return;
    }

    notify(Notice::Warning(&format!(
        "{service} gets what {} has built from the commit {built}; \"up --build\" builds this folder instead",
        asker.author
    )));
    if !own.ends_with("-dirty") {
        own.push_str("-dirty");
    }
}

impl FleetSnapshot {
    /// Who has ordered the image that a service gets.
    fn asker(&self, service: &str, resolved: &images::Resolved) -> Option<&Asker> {
        let asker = self.images.as_ref()?.askers.get(service)?;
        (resolved.origin == images::Origin::Ordered && asker.id == resolved.image.id)
            .then_some(asker)
    }

    /// Reads the hosts and the project, for work on its images.
    ///
    /// # Errors
    ///
    /// If the server can't be reached.
    pub async fn read(fleet: &Fleet, name: &str) -> Result<Self> {
        let (stored, hosts) = (fleet.project(name).await?, fleet.hosts().await?);
        let data_home = hosts.data_homes.get(name).cloned();
        let images = fleet.image_memory(name).await?;
        let standby = hosts.standbys.get(name).filter(|record| !record.parts.is_empty());
        let active_host = standby.map(|record| record.active.name.clone());
        let fleet = fleet.clone();
        Ok(Self { fleet, hosts, stored, former_host: None, data_home, active_host, images })
    }

    /// The same for a deployment. This also looks for the project among those of Docker Compose.
    ///
    /// # Errors
    ///
    /// Also if no host is up, except in a dry run, and if it is unclear which host has the project's data.
    pub async fn read_for_deployment(
        fleet: &Fleet,
        project: &Project,
        is_dry_run: bool,
    ) -> Result<Self> {
        let name = project.name.as_str();
        let mut snapshot = Self::read(fleet, name).await?;
        if snapshot.stored.is_none() {
            let reread = async || fleet.hosts().await;
            wait_for_reports(&mut snapshot.hosts, project, fleet, reread).await?;
        }

        let FleetView { hosts, server, .. } = &snapshot.hosts;
        if !is_dry_run && !hosts.values().any(|host| host.is_up) {
            return Err(DeployError::NoHost.into());
        }
        let former = hosts.iter().filter(|(_, view)| view.host.foreign_projects.contains_key(name));
        let former: Vec<_> = former.map(|(host, _)| host.clone()).collect();
        let former_host = match former.as_slice() {
            _ if snapshot.stored.is_some() => None,
            [] => None,
            [only] => Some(only.clone()),
            several if several.contains(server) => Some(server.clone()),
            [one, other, ..] => {
                let (project, one, other) = (name.to_owned(), one.clone(), other.clone());
                return Err(DeployError::TwoFormerHosts { project, one, other }.into());
            }
        };
        Ok(Self { former_host, ..snapshot })
    }

    /// What a deployment would take over from Docker Compose, if anything. The user has to agree to that.
    ///
    /// # Errors
    ///
    /// If a container would lose its volumes, which only one with the right name passes on.
    pub fn take_over(&self, project: &Project) -> Result<Option<TakeOver>, DeployError> {
        let former = self.former_host.as_ref();
        let Some((host, view)) = former.and_then(|host| self.hosts.hosts.get_key_value(host))
        else {
            return Ok(None);
        };
        let mut containers = Vec::new();
        for (container, service) in
            view.host.foreign_projects.get(&project.name).into_iter().flatten()
        {
            if let Some(expected) = expected_name(project, service, container) {
                let (service, container, host) = (service.clone(), container.clone(), host.clone());
                return Err(DeployError::MisnamedContainer { service, container, host, expected });
            }
            containers.push((container.clone(), project.services.contains_key(service)));
        }
        Ok(Some(TakeOver { host: host.clone(), containers }))
    }

    /// Gets the images of a project, sends its large files, and translates it. `context` has only what concerns the
    /// command.
    ///
    /// # Errors
    ///
    /// If the fleet can't carry the files out, or an image can't be had.
    pub async fn prepare(
        &self,
        project: &Project,
        mut context: Context,
        options: &images::Options,
        notify: Notify<'_>,
    ) -> Result<Prepared> {
        self.confirm(&misspelt_keys(project), notify)?;
        self.home().clone_into(&mut context.home);
        self.check_home(project, &context)?;
        check_health_checks(self, project, notify).await?;
        context.is_fleet_old = !self.hosts.knows_replication;
        context.lacks_pre_start = !self.hosts.knows_compose_steps
            || self.hosts.hosts.values().any(|view| !view.host.knows_pre_start);
        // The key came with the same release as `x-standby`.
        context.lacks_balanced_ports = !self.hosts.knows_standby
            || self.hosts.hosts.values().any(|view| !view.host.knows_balanced_ports);
        context.is_traffic_encrypted = self.hosts.is_traffic_encrypted;
        context.is_folder_on_home =
            !self.fleet.is_remote() && !self.hosts.is_confined && context.home == self.hosts.server;
        context.proxies = proxy_variables(&Keychain::new(all_variables().collect()), notify).await;
        let (home, is_on_home) = (self.home(), context.is_folder_on_home);
        let is_dry_run = options.is_dry_run;
        let files = Files { snapshot: self, project, home, is_on_home, is_dry_run, notify };
        files.begin(&mut context);
        // A mistake in the files shows before a long build.
        let first = translate(project, &context)?;
        // The server decides, but would first refuse the work on a path without naming its key.
        for (name, own) in first.deployment.services.iter().filter(|_| self.hosts.is_confined) {
            let name = own.service.one_off_of.as_ref().unwrap_or(name);
            check_template(&project.name, &own.template).map_err(|forbidden| forbidden.of(name))?;
        }
        let with_images = needing_images(project, &context);
        let resolve = async |images: &images::Context<'_>| {
            images::resolve(&with_images, images, options).await
        };
        let mut origins = BTreeMap::new();
        let (mut commit, origin) =
            tokio::join!(crate::author::commit(&project.working_dir), Box::pin(origin_of(project)));
        for (name, resolved) in self.work_on_images(notify, resolve).await? {
            let is_service = project.services.contains_key(&name)
                || project.disabled_services.contains_key(&name);
            if is_service && let Some(mut origin) = resolved.origin_in_words() {
                if let Some(asker) = self.asker(&name, &resolved) {
                    origin = format!("{origin} by {}", asker.author);
                    mark_other_commit((&name, &resolved), asker, &mut commit, notify);
                }
                origins.insert(name.clone(), origin);
            }
            context.credentials.extend(resolved.credentials.map(|login| (name.clone(), login)));
            context.images.insert(name, resolved.image);
        }
        let (mut translated, edits) = Box::pin(files.send_all(first, context)).await?;
        self.add_former_subnets(&mut translated.deployment).await?;
        translated.warnings.extend(self.foreign_networks(&project.name, &translated.deployment));
        for warning in &translated.warnings {
            notify(Notice::Warning(warning));
        }
        let deployment = Deployment {
            take_over: self.former_host.clone(),
            commit,
            origins,
            origin: Some(origin),
            ..translated.deployment
        };
        Ok(Prepared { deployment, edits })
    }

    /// Warns of the harms that only the files show. Fails with those that the user has not confirmed.
    pub(crate) fn confirm(&self, harms: &Harms, notify: Notify<'_>) -> Result<(), Harms> {
        for warning in harms.check(|_, name| self.fleet.consent().covers(name))? {
            notify(Notice::Warning(&warning));
        }
        Ok(())
    }

    /// A warning for each network that the project would use without having created it. Anybody who creates a
    /// network chooses its labels, so the project's record must have it too.
    fn foreign_networks(&self, project: &str, deployment: &Deployment) -> Vec<String> {
        let own = deployment.networks.iter().filter(|(_, network)| !network.is_external);
        own.filter_map(|(name, _)| {
            let origin = match self.hosts.networks.get(name)?.as_deref() {
                Some(owner) if owner == project && self.has_stored_network(name) => return None,
                Some(owner) if owner == project => "from before this deployment".to_owned(),
                Some(owner) => format!("and was created for the project {owner}"),
                None => "and was not created for this project".to_owned(),
            };
            Some(format!(
                "the network {name} exists {origin}. It is used as it is, with its subnet and its other \
                 containers. Set \"external: true\" if you mean to share it"
            ))
        })
        .collect()
    }

    fn has_stored_network(&self, name: &str) -> bool {
        self.stored.as_ref().is_some_and(|view| view.project.networks.contains_key(name))
    }

    /// Notes the subnets that the networks have, or had, under Docker Compose.
    async fn add_former_subnets(&self, deployment: &mut Deployment) -> Result<()> {
        for (name, network) in &mut deployment.networks {
            if network.is_external || network.subnet.is_some() {
                continue;
            }

            let stored = self.stored.as_ref().and_then(|view| view.project.networks.get(name));
            network.former_subnet = stored.and_then(|stored| stored.former_subnet);

            let Some(host) = &self.former_host else { continue };
            let former = found(self.fleet.connect(host).await?.inspect_network(name, None).await)?;
            let mut pools = former.and_then(|former| former.ipam?.config).into_iter().flatten();
            network.former_subnet = pools.find_map(|pool| pool.subnet?.parse().ok());
        }
        Ok(())
    }

    /// Refuses services that need a home host which is gone. They would never start.
    fn check_home(&self, project: &Project, context: &Context) -> Result<()> {
        let (home, server) = (self.home().to_owned(), self.hosts.server.clone());
        let host = self.hosts.hosts.get(&home).map(|view| &view.host);
        let is_new = self.stored.is_none() && self.former_host.is_none();
        if let Some(data) = self.data_home.as_ref().filter(|data| is_new && data.is_lost(host)) {
            let paths = data.listed_paths();
            return Err(DeployError::DataHomeLost { paths, home, server }.into());
        }
        if !self.stored.as_ref().is_some_and(|view| view.project.has_lost_home(host)) {
            return Ok(());
        }
        let at_home =
            Context { is_folder_on_home: true, trees: Some([].into()), ..context.clone() };
        let services = translate(project, &at_home)?.deployment.services;
        match services.into_iter().find(|(_, definition)| definition.service.needs_home()) {
            Some((service, _)) => Err(DeployError::HomeLost { service, home, server }.into()),
            None => Ok(()),
        }
    }

    /// Does some work on the project's images, with the credentials and the Engine of this process's user.
    pub async fn work_on_images<T>(
        &self,
        notify: Notify<'_>,
        work: impl AsyncFnOnce(&images::Context<'_>) -> T,
    ) -> T {
        // A take-over goes on with what Docker Compose runs.
        let none = ImageMemory::default();
        let memory =
            self.images.as_ref().map(|own| if self.former_host.is_some() { &none } else { own });
        let project = self.stored.as_ref().map(|view| &view.project);
        let stored = memory.unwrap_or(&none).present(project);

        let keychain = &Keychain::new(all_variables().collect());
        let mut local = None;
        if self.fleet.is_remote() && !self.hosts.is_confined {
            local = local_engine(keychain).await.unwrap_or_else(|why| {
                notify(Notice::Warning(&format!("the images of this machine are not used: {why}")));
                None
            });
        }

        let context = images::Context {
            engines: &self.fleet,
            fleet: &self.hosts,
            home: self.home(),
            stored: &stored,
            local: local.as_ref(),
            ordered: memory.map(|memory| &memory.ordered),
            is_on_server: !self.fleet.is_remote() && !self.hosts.is_confined,
            keychain,
            progress: notify,
        };
        Box::pin(work(&context)).await
    }

    /// The stored services to remove because the files don't have them. Unless the caller or
    /// `COMPOSE_REMOVE_ORPHANS` asks for that, they stay and get a warning.
    pub fn orphans(
        &self,
        project: &Project,
        removes: bool,
        notify: Notify<'_>,
    ) -> BTreeSet<String> {
        let Some(view) = &self.stored else { return BTreeSet::new() };
        let alive = view.containers.iter().filter(|copy| copy.report.phase != Phase::Exited);
        let alive: BTreeSet<_> = alive.map(|copy| &copy.instance.service).collect();

        let orphans = view.project.services.iter().filter(|(name, service)| {
            let is_known = project.services.contains_key(*name)
                || project.disabled_services.contains_key(*name);
            !is_known && (service.one_off_of.is_none() || !alive.contains(name))
        });
        let orphans: BTreeSet<_> = orphans.map(|(name, _)| name.clone()).collect();

        if removes || is_switched_on(project, "COMPOSE_REMOVE_ORPHANS") {
            return orphans;
        }

        if !orphans.is_empty() && !is_switched_on(project, "COMPOSE_IGNORE_ORPHANS") {
            let names = Vec::from_iter(orphans).join(", ");
            notify(Notice::Warning(&format!(
                "the fleet has services that the files don't: {names}. --remove-orphans removes them"
            )));
        }
        BTreeSet::new()
    }

    /// The project's home host. In a take-over, the images that Docker Compose has run there count, and not
    /// others with the same tags.
    fn home(&self) -> &str {
        let stored = self.stored.as_ref().map(|view| &view.project.home);
        let with_data =
            self.active_host.as_ref().or(self.data_home.as_ref().map(|home| &home.host));
        stored.or(self.former_host.as_ref()).or(with_data).unwrap_or(&self.hosts.server)
    }
}

/// The project with a service for each image that a deployment needs. The container of `run` has that of its origin.
fn needing_images(project: &Project, context: &Context) -> Project {
    let mut all = project.clone();
    all.services.retain(|name, _| Some(name) != context.one_off.as_ref());
    let origin = context.one_off_of.as_ref();
    if let Some((name, service)) =
        origin.and_then(|name| project.disabled_services.get_key_value(name))
    {
        all.services
            .insert(name.clone(), compose::Service { pre_start: Vec::new(), ..service.clone() });
    }
    add_side_images(&mut all);
    all
}

/// The name that a container of Docker Compose should have, if it has another one.
fn expected_name(project: &Project, service: &str, container: &str) -> Option<String> {
    let own = &project.services.get(service)?.container_name;
    if !own.is_empty() {
        return (own != container).then(|| own.clone());
    }
    let prefix = format!("{}-{service}-", project.name);
    let number = container.strip_prefix(&prefix).and_then(|number| number.parse::<u32>().ok());
    number.is_none().then(|| format!("{prefix}1"))
}

/// Whether one of Docker Compose's own variables is true for the project.
fn is_switched_on(project: &Project, variable: &str) -> bool {
    let value = project.environment.get(variable);
    value.is_some_and(|value| units::boolean::is_true_in_any_case(value))
}

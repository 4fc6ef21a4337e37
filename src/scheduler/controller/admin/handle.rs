//! Reads and changes projects and hosts in the store.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use base::model::{
    Answer, Consistency, Feature, Index, Query, ReadOptions, SCHEDULER_PREFIX, Unavailable,
};
use base::time;
use client::{Batch, Client, Raw, Record, Stored};
use fleet_commands::{
    Changed, Given, apply, data_home, is_name, kept_images, move_data_home, rollback_effects,
};
use fleet_types::api::{
    Accepted, Action, Change, Decision, Deployment, FleetView, HostChange, HostView, Manner,
    ProjectView, Relocation,
};
use fleet_types::confinement::ambiguous_volume;
use fleet_types::images::ImageMemory;
use fleet_types::ingress::{CLAIMS, dns_changes};
use fleet_types::labels::{HOST_INGRESS_ADDRESS, HOST_LOGIN};
use fleet_types::limits::{LABELS_MAX, NAME_BYTES_MAX, PROJECT_BYTES_MAX};
use fleet_types::standby::Standby;
use fleet_types::template::Blobs;
use fleet_types::{HostSettings, Options, Project, Service, State, Summary, keys};
use futures::future::BoxFuture;
use overlay::Directory;
use planner::standby::Commanded;
use planner::transfers::{add_other_projects, relocation};

use super::dry_run::foresee;
use super::error::{AdminError, refuse};
use super::memory::decoded;
use super::renewed_networks::Renewed;
use super::review::Command;
use super::sender::Sender;
use super::views;
use crate::confinement::Review;
use crate::project_store::{note_external_volumes, remove_left_keys};
use crate::{networks, store};

/// How often a command begins anew if others change the same record at the same moment.
pub(super) const ATTEMPTS_MAX: usize = 20;
/// How long the read of a project waits for a change.
const WAIT_MAX: Duration = Duration::from_secs(2);

type Result<T> = std::result::Result<T, AdminError>;

/// Carries out the commands of administrators on a server. Cheap to clone.
#[derive(Clone)]
pub struct Admin {
    /// The store.
    pub client: Client,
    /// This server's name.
    pub name: String,
    /// Returns the names of all servers.
    pub servers: Arc<dyn Fn() -> BTreeSet<String> + Send + Sync>,
    /// Returns whether this release has founded the cluster. An upgraded one keeps its earlier defaults.
    pub is_new_cluster: Arc<dyn Fn() -> bool + Send + Sync>,
    /// Returns the cluster's id, once it has one.
    pub cluster_id: Arc<dyn Fn() -> Option<String> + Send + Sync>,
    /// The cluster's networks. A simulation has none.
    pub networks: Option<Directory>,
    /// The way to the hosts' files. A simulation has none.
    pub engines: Option<Arc<dyn engines::Engines>>,
}

impl std::fmt::Debug for Admin {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Admin").finish_non_exhaustive()
    }
}

/// The records that a command needs, at one moment.
struct Snapshot {
    records: BTreeMap<String, Stored<Raw>>,
    state: State,
}

impl Admin {
    /// Reads the records that are `needed`.
    async fn read(
        &self,
        needed: impl Fn(&str) -> bool,
    ) -> std::result::Result<Snapshot, Unavailable> {
        let query = Query::KvTree(SCHEDULER_PREFIX.to_owned());
        let read = self.client.read(query, ReadOptions::default()).await?;
        let Answer::Kv(entries) = &*read.answer else {
            return Err(Unavailable::NotApplied("a server answered another query".to_owned()));
        };
        let records = entries.iter().filter_map(|entry| {
            let key = entry.key.strip_prefix(SCHEDULER_PREFIX).filter(|key| needed(key))?;
            Some((key.to_owned(), Stored::<Raw>::decode(Arc::clone(entry)).ok()?))
        });
        let records: BTreeMap<_, _> = records.collect();
        let state = store::decode(&records, (self.servers)());
        Ok(Snapshot { records, state })
    }

    /// All records, decoded.
    ///
    /// # Errors
    ///
    /// If the store can't be reached. So do the other methods.
    pub async fn state(&self) -> Result<State> {
        Ok(self.read(|_| true).await?.state)
    }

    /// The same with the blobs.
    pub(crate) async fn state_with_blobs(&self) -> Result<(State, Blobs)> {
        let Snapshot { records, state } = self.read(|_| true).await?;
        Ok((state, Blobs::among(records.into_iter().map(|(key, stored)| (key, stored.value)))))
    }

    /// What a command for one project needs, decoded and as it is stored.
    pub(crate) async fn project_records(
        &self,
        name: &str,
    ) -> Result<(State, BTreeMap<String, Stored<Raw>>)> {
        let Snapshot { records, state } = self.read(|key| is_for(name, key)).await?;
        Ok((state, records))
    }

    /// What is wrong in the fleet.
    ///
    /// # Errors
    ///
    /// See [`Self::state`].
    pub async fn summary(&self) -> Result<Summary> {
        let Snapshot { records, mut state } = self.read(|_| true).await?;
        self.read_samples(&mut state).await;
        let (summary, problems) = views::summary(&state, &records);
        Ok(Summary {
            backups: fleet_types::backups::notes(&state),
            ..summary.with_problems(&problems)
        })
    }

    /// All projects.
    ///
    /// # Errors
    ///
    /// See [`Self::state`].
    pub async fn projects(&self) -> Result<Vec<ProjectView>> {
        let state = self.state().await?;
        Ok(state.projects.keys().filter_map(|name| views::project(&state, name, 0)).collect())
    }

    /// One project. With `after`, this waits a while for a change.
    ///
    /// # Errors
    ///
    /// If there is no such project.
    pub async fn project(&self, name: &str, after: Option<u64>) -> Result<ProjectView> {
        let since = Index(after.unwrap_or(u64::MAX));
        let options =
            ReadOptions { after: after.map(Index), wait: Some(WAIT_MAX), ..ReadOptions::default() };
        let query = Query::KvChanges { prefix: SCHEDULER_PREFIX.to_owned(), since };
        let index = self.client.read(query, options).await?.index;
        let snapshot = self.read(|key| is_for(name, key)).await?;
        views::project(&snapshot.state, name, index.0)
            .ok_or_else(|| AdminError::NotFound(format!("there is no project {name}")))
    }

    /// All hosts.
    ///
    /// # Errors
    ///
    /// See [`Self::state`].
    pub async fn fleet(&self) -> Result<FleetView> {
        let snapshot = self.read(|key| !key.starts_with(keys::STATUS)).await?;
        let mut view = views::fleet(&snapshot.state, &self.name);
        view.server_version = Feature::supported_version(|feature| self.client.supports(feature));
        view.knows_compose_steps = self.client.supports(Feature::ComposeSteps);
        view.knows_standby = self.client.supports(Feature::Standby);
        view.knows_replication &= self.client.supports(Feature::ReplicatingServices);
        if let Some(directory) = &self.networks {
            view.is_traffic_encrypted = directory.accepts_only_encrypted().await?;
            let all = directory.networks().await?;
            view.networks =
                all.iter().map(|found| (found.name.clone(), networks::project_of(found))).collect();
        }
        Ok(view)
    }

    /// The login at which ssh has reached a host, as far as this server knows without the leader.
    pub async fn login_of(&self, host: &str) -> Option<String> {
        let query = Query::Kv(keys::full(&format!("{}{host}", keys::SETTINGS)));
        let options = ReadOptions { consistency: Consistency::Stale, ..ReadOptions::default() };
        let read = self.client.read(query, options).await.ok()?;
        let Answer::Kv(entries) = &*read.answer else { return None };
        HostSettings::decode(&entries.first()?.value).ok()?.labels.remove(HOST_LOGIN)
    }

    /// Changes a project, or in a dry run only says what would happen.
    ///
    /// # Errors
    ///
    /// If the command is invalid.
    pub async fn change(&self, name: &str, change: &Change, manner: Manner) -> Result<Accepted> {
        self.carry_out(name, change, manner, &Sender::default()).await
    }

    /// The same for a caller of the API.
    ///
    /// # Errors
    ///
    /// Also if the command leads out of the caller's project.
    pub async fn change_for(
        &self,
        sender: &Sender,
        name: &str,
        mut change: Change,
        manner: Manner,
    ) -> Result<Accepted> {
        // An administrator's `up` would look for the project's data beside these paths of the home host.
        if let Change::Up(deployment) = &mut change
            && sender.is_confined
        {
            let (mut state, _) = self.project_records(name).await?;
            deployment.config_files = state.projects.remove(name).unwrap_or_default().config_files;
        }
        // A leader of an earlier release would delete their blobs.
        if let Change::Up(deployment) = &mut change
            && !self.client.supports(Feature::DeployedSecrets)
        {
            deployment.secrets.clear();
        }
        self.carry_out(name, &change, manner, sender).await
    }

    /// Reads the records for a command, and fails if its sender may not have it applied to them.
    async fn admit(
        &self,
        project: &str,
        change: &Change,
        manner: Manner,
        is_confined: bool,
    ) -> Result<Snapshot> {
        let snapshot = self.read(|key| manner.is_dry_run || is_for(project, key)).await?;
        let Snapshot { records, state } = &snapshot;
        if let Some(key) = state.unreadable.first() {
            return refuse(format!("a newer version wrote {key}; upgrade this server"));
        }
        if is_confined {
            let review = Review { admin: self, project, state, records };
            Box::pin(review.change(change, manner.is_dry_run)).await?;
        } else if let Change::Up(deployment) = change
            && let Some((volume, other)) = ambiguous_volume(state, project, deployment)
        {
            return refuse(format!(
                "project {other} has a volume {volume} already; rename this one, or mark it as external to share it"
            ));
        }
        Ok(snapshot)
    }

    fn carry_out<'a>(
        &'a self,
        name: &'a str,
        change: &'a Change,
        manner: Manner,
        sender: &'a Sender,
    ) -> BoxFuture<'a, Result<Accepted>> {
        Box::pin(async move {
            let outcome = Box::pin(self.attempt(name, change, manner, sender)).await;
            if let (Err(AdminError::NotFound(_)), Change::Down { volumes: true, .. }, false) =
                (&outcome, change, manner.is_dry_run)
            {
                remove_left_keys(&self.client, &self.state().await?, name).await?;
            }
            outcome
        })
    }

    async fn attempt(
        &self,
        name: &str,
        change: &Change,
        manner: Manner,
        sender: &Sender,
    ) -> Result<Accepted> {
        let Manner { is_dry_run, timeout } = manner;
        for _ in 0..ATTEMPTS_MAX {
            let Snapshot { records, mut state } =
                self.admit(name, change, manner, sender.is_confined).await?;
            if moves_only_data(&state, name, change) {
                match self.move_data((&state, &records), name, change, is_dry_run).await? {
                    Some(accepted) => return Ok(accepted),
                    None => continue,
                }
            }

            let conversions = self.assume_converted(&mut state, name, change, manner)?;
            let blob = |id: &str| stored_blob(&records, name, id).cloned();
            let (mut changed, mut relocation) = self.apply(&state, name, change, &records)?;
            if let Some(relocation) = &mut relocation {
                add_other_projects(&state, name, relocation, |project, id| {
                    stored_blob(&records, project, id)
                });
            }

            self.for_ingress().check_route_options(&state, name, &changed.project)?;
            changed.project.timeout = timeout;
            let standby = self.command_standby(&state, (name, &changed), change, &blob)?;
            let command =
                Command { project: name, change, sender, state: &state, records: &records };
            command.describe_version(&mut changed);

            let dns = dns_after(&state, name, change, &changed.project);
            let mut accepted = Accepted { relocation, conversions, dns, ..Accepted::default() };
            accepted.revision = changed.project.revision;
            accepted.warnings = standby.warnings;
            accepted.warnings.extend(command.check_harms(&changed)?);
            command.review_secrets(&mut changed);
            if let Change::Up(deployment) = change {
                command.review_deployment(deployment, &changed, &mut accepted)?;
                accepted.templates =
                    templates(&changed.project, |name, _| deployment.services.contains_key(name));
                let sent = (name, &**deployment);
                let renewed =
                    self.review_networks(&state, sent, &mut changed.project, &mut accepted).await?;
                self.check_feasible((&state, &records), name, change, &changed.project).await?;
                if !is_dry_run {
                    Box::pin(self.remove_renewed(&state, name, &renewed)).await?;
                    self.create_networks(&state, deployment).await?;
                }
            }
            if let (Change::Rollback(_), Some(before)) = (change, state.projects.get(name)) {
                describe_rollback(name, before, &changed.project, &mut accepted);
            }
            accepted.warnings.extend(fleet_commands::reach_warnings(
                &state,
                name,
                &changed.project,
            ));

            if is_dry_run {
                let dns = self.for_ingress().preview_dns(&state, name, &changed.project).await;
                let after = (changed.project, standby.record);
                accepted.decisions.extend(foresee(state, (name, change), after, blob));
                return Ok(dns.add_to(accepted));
            }

            changed.project.keeps_keys =
                Box::pin(note_external_volumes(&self.client, &state, name, change)).await?;
            let snapshot = Snapshot { records, state };
            let result = (change, &changed, standby.record.as_ref());
            if self.write(name, result, &snapshot, sender.is_confined).await? {
                Box::pin(self.check_dns(&snapshot.state, change, &changed.project)).await;
                return Ok(accepted);
            }
        }
        refuse(format!("others change project {name} at the same time; try again"))
    }

    /// The project after a change, and the data that has to move for it.
    fn apply(
        &self,
        state: &State,
        name: &str,
        change: &Change,
        records: &BTreeMap<String, Stored<Raw>>,
    ) -> Result<(Changed, Option<Relocation>)> {
        let memory: ImageMemory = decoded(records.get(&format!("{}{name}", keys::PINNED)))?;
        let given = Given {
            first: Project {
                data_hosts: memory.data_hosts,
                ..self.first_record(state, name, change)
            },
            now: time::wall_seconds(),
            blob: &|id| stored_blob(records, name, id).cloned(),
        };
        let changed = apply(state, name, change, &given)?;
        let relocation = relocation_of(state, (name, &changed.project), change, &given)?;
        Ok((changed, relocation))
    }

    /// Gives the data of a project that is not deployed another host. Returns `None` if the store has changed meanwhile.
    async fn move_data(
        &self,
        (state, records): (&State, &BTreeMap<String, Stored<Raw>>),
        name: &str,
        change: &Change,
        is_dry_run: bool,
    ) -> Result<Option<Accepted>> {
        if let (Change::Home(host), None, Some(home)) =
            (change, state.standby(name), state.data_homes.get(name))
        {
            let home = move_data_home(state, home, host)?;
            let is_done = is_dry_run || self.write_alone(keys::HOME, name, &home, records).await?;
            return Ok(is_done.then(Accepted::default));
        }

        let Commanded { record, warnings } =
            planner::standby::apply(state, (name, &Project::default()), change, &|_| None)?;
        let is_done = match record.filter(|_| !is_dry_run) {
            Some(record) => self.write_alone(keys::STANDBY, name, &record, records).await?,
            None => true,
        };
        Ok(is_done.then(|| Accepted { warnings, ..Accepted::default() }))
    }

    /// What a command that has made `changed` means for the project's standby.
    fn command_standby(
        &self,
        state: &State,
        (name, changed): (&str, &Changed),
        change: &Change,
        stored: &dyn Fn(&str) -> Option<Raw>,
    ) -> Result<Commanded> {
        let asks = matches!(change, Change::Up(deployment) if deployment.standby.is_some());
        if asks && !state.standbys.contains_key(name) && !self.client.supports(Feature::Standby) {
            return refuse(
                "x-standby needs a later release on all servers; finish the upgrade first".into(),
            );
        }

        Ok(planner::standby::apply(state, (name, &changed.project), change, &|id: &str| {
            changed.blobs.get(id).cloned().or_else(|| stored(id))
        })?)
    }

    async fn create_networks(&self, state: &State, deployment: &Deployment) -> Result<()> {
        // The networks of Docker Compose have the same names, so the leader creates ours later.
        if let Some(directory) = self.networks.as_ref().filter(|_| deployment.take_over.is_none()) {
            let preferences = networks::preferences(&deployment.networks, &state.hosts, None);
            networks::create(directory, &self.name, &deployment.networks, &preferences).await?;
        }
        Ok(())
    }

    fn first_record(&self, state: &State, name: &str, change: &Change) -> Project {
        let taken_over =
            if let Change::Up(deployment) = change { deployment.take_over.clone() } else { None };
        let with_data = state.data_homes.get(name).filter(|_| taken_over.is_none());
        let active = state.standby(name).map(|standby| &standby.active);
        let home = with_data.map(|home| home.host.clone()).or(taken_over);
        let home = active.map(|host| host.name.clone()).or(home);
        let home = home.unwrap_or_else(|| self.name.clone());
        let present = state.hosts.get(&home).map(|record| &record.id);
        Project {
            home_id: active
                .map(|host| &host.id)
                .or(with_data.map(|home| &home.id))
                .or(present)
                .cloned(),
            home,
            salt: format!("{:016x}{:016x}", time::random(), time::random()),
            ..Project::default()
        }
    }

    /// Finds out which external networks are Portolan's. The answer names those that are new, or can't change.
    /// Returns those that the deployment replaces.
    async fn review_networks(
        &self,
        state: &State,
        (name, deployment): (&str, &Deployment),
        project: &mut Project,
        accepted: &mut Accepted,
    ) -> Result<Renewed> {
        let Some(directory) = &self.networks else { return Ok(Renewed::new()) };
        let mut existing = directory.networks().await?;
        let renewed = Box::pin(self.renewed_networks(name, deployment, &existing)).await?;
        existing.retain(|network| !renewed.contains_key(&network.name));

        project.local_networks.clear();
        for (network, wanted) in &project.networks {
            let found = existing.iter().find(|known| known.name == *network);
            // The networks of services that are not selected are no reason to refuse.
            let mut selected =
                project.services.iter().filter(|(own, _)| deployment.services.contains_key(*own));
            let is_used =
                selected.any(|(_, service)| service.placement.external_networks.contains(network));
            match found {
                Some(_) if wanted.is_external || !deployment.networks.contains_key(network) => {}
                Some(found) => {
                    networks::difference(name, wanted, found).map_or(Ok(()), refuse)?;
                    accepted.warnings.extend(networks::kept_settings(name, wanted, found));
                }
                None if !wanted.is_external => {
                    let (name, reason) = (network.clone(), "the project needs it".into());
                    accepted.decisions.push(Decision {
                        action: Action::CreateNetwork,
                        name,
                        host: String::new(),
                        reason,
                    });
                }
                None if is_used
                    && !state.hosts.values().any(|host| host.local_networks.contains(network)) =>
                {
                    return refuse(format!(
                        "no host has the external network {network}; create it with \"portolan network create {network}\""
                    ));
                }
                None => drop(project.local_networks.insert(network.clone())),
            }
        }
        Ok(renewed)
    }

    /// Stores a record of a project that is not deployed. Returns whether the store was still as it was read.
    async fn write_alone(
        &self,
        prefix: &str,
        name: &str,
        record: &(impl Record + Sync),
        read: &BTreeMap<String, Stored<Raw>>,
    ) -> Result<bool> {
        let (all, key) = (store::records::<Raw>(&self.client, ""), format!("{prefix}{name}"));
        let record = Raw(record.encode(read.get(&key).map(|stored| &stored.value.0)));
        let is_absent = all.expect(&format!("{}{name}", keys::PROJECT), None);
        let save = all.save(&key, read.get(&key), &record);
        Ok(self.client.transact([is_absent, save]).await?.is_applied())
    }

    /// Returns whether the store was still as it was read.
    async fn write(
        &self,
        name: &str,
        (change, changed, standby): (&Change, &Changed, Option<&Standby>),
        Snapshot { records: read, state }: &Snapshot,
        is_confined: bool,
    ) -> Result<bool> {
        let (all, key) =
            (store::records::<Raw>(&self.client, ""), format!("{}{name}", keys::PROJECT));
        let record = Raw(changed.project.encode(read.get(&key).map(|stored| &stored.value.0)));
        if record.0.len() > PROJECT_BYTES_MAX {
            return refuse(format!(
                "the project has too many services: its record may have {PROJECT_BYTES_MAX} bytes"
            ));
        }

        let (mut batch, mut conditions) = (Batch::default(), Vec::new());
        for (id, blob) in &changed.blobs {
            let key = format!("{}{name}/{id}", keys::BLOB);
            match read.get(&key) {
                // The leader deletes old blobs that no service refers to.
                Some(stored) => conditions.push(all.expect(&key, Some(stored))),
                None => batch.add(all.set(&key, blob), blob.0.len()),
            }
        }

        if is_confined || changed.project.routes().next().is_some() {
            // Of two commands that claim a route, a port or a name at the same moment, one begins anew and sees the other.
            let claims = all.save(CLAIMS, read.get(CLAIMS), &Raw::default());
            conditions.push(claims.with_new_version());
        }

        // Hosts remove images by this record, so it must never be older than the project.
        let kept = Raw::of(&kept_images(&changed.project, |id| {
            new_or_stored_blob(changed, read, name, id)
        }));
        conditions.push(all.set(&format!("{}{name}", keys::IMAGES), &kept));
        conditions.push(all.save(&key, read.get(&key), &record));
        let mut bytes = record.0.len() + kept.0.len();

        // The leader may have moved the data, and with it the home host of a project that is not deployed.
        let standby_key = format!("{}{name}", keys::STANDBY);
        let stored_standby = read.get(&standby_key);
        if let Some(standby) = standby {
            let standby = Raw(standby.encode(stored_standby.map(|stored| &stored.value.0)));
            conditions.push(all.save(&standby_key, stored_standby, &standby));
            bytes += standby.0.len();
        } else if stored_standby.is_some() {
            conditions.push(all.expect(&standby_key, stored_standby));
        }

        let home = data_home(state, (name, &changed.project), change, |id| {
            new_or_stored_blob(changed, read, name, id)
        });
        if let Some(home) = home {
            let key = format!("{}{name}", keys::HOME);
            let home = Raw(home.encode(read.get(&key).map(|stored| &stored.value.0)));
            conditions.push(all.save(&key, read.get(&key), &home));
            bytes += home.0.len();
        }
        if let Some((save, size)) =
            self.remember_images((name, &changed.project), change, state, read)?
        {
            conditions.push(save);
            bytes += size;
        }

        batch.add_together(conditions, bytes);
        for part in batch.parts {
            if !self.client.transact(part).await?.is_applied() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Returns the options of the fleet, after it has stored `new`.
    ///
    /// # Errors
    ///
    /// See [`Self::state`].
    pub async fn options(&self, new: Option<Options>) -> Result<Options> {
        let Snapshot { records, state } = self.read(|key| key == keys::OPTIONS).await?;
        let Some(mut new) = new else { return Ok(state.options) };
        new.guards_variables = new.guards_variables.or(state.options.guards_variables);
        let stored = records.get(keys::OPTIONS);
        let record = Raw(new.encode(stored.map(|stored| &stored.value.0)));
        let save = store::records::<Raw>(&self.client, "").save(keys::OPTIONS, stored, &record);
        if !self.client.transact([save]).await?.is_applied() {
            return refuse("others change the options at the same time; try again".to_owned());
        }
        Ok(new)
    }

    /// Changes the settings of a host.
    ///
    /// # Errors
    ///
    /// If the host can't run containers, or if a label is invalid.
    pub async fn change_host(&self, name: &str, change: &HostChange) -> Result<HostView> {
        for _ in 0..ATTEMPTS_MAX {
            let Snapshot { records, mut state } =
                self.read(|key| !key.starts_with(keys::STATUS)).await?;
            let host = state
                .hosts
                .keys()
                .find(|host| host.eq_ignore_ascii_case(name))
                .ok_or_else(|| missing_host(name))?
                .clone();

            let settings = state.settings.entry(host.clone()).or_default();
            for (label, value) in &change.labels {
                check_label(label, value.as_deref())?;
                match value {
                    Some(value) => settings.labels.insert(label.clone(), value.clone()),
                    None => settings.labels.remove(label),
                };
            }
            if settings.labels.len() > LABELS_MAX {
                return refuse(format!("a host may have {LABELS_MAX} labels"));
            }

            if let Some(is_drained) = change.is_drained {
                settings.is_drained = is_drained;
                settings.discards_anonymous = is_drained && change.discards_anonymous;
            }
            settings.capacity.millicpus = change.millicpus.unwrap_or(settings.capacity.millicpus);
            settings.capacity.memory = change.memory.unwrap_or(settings.capacity.memory);

            let key = format!("{}{host}", keys::SETTINGS);
            let record = Raw(settings.encode(records.get(&key).map(|stored| &stored.value.0)));
            let save =
                store::records::<Raw>(&self.client, "").save(&key, records.get(&key), &record);
            if self.client.transact([save]).await?.is_applied() {
                return views::fleet(&state, &self.name)
                    .hosts
                    .remove(&host)
                    .ok_or_else(|| missing_host(name));
            }
        }
        refuse(format!("others change host {name} at the same time; try again"))
    }
}

fn missing_host(name: &str) -> AdminError {
    AdminError::NotFound(format!("there is no host {name} with a Docker Engine"))
}

fn check_label(label: &str, value: Option<&str>) -> Result<()> {
    if !is_name(&label.replace('/', ".")) || !value.is_none_or(is_label_value) {
        return refuse(format!(
            "{label:?} is no valid label; its name has letters, digits and _.-/"
        ));
    }

    if label == HOST_INGRESS_ADDRESS
        && value.is_some_and(|text| ingress::parse_addresses(text).is_none())
    {
        return refuse(format!("{label} takes up to four IP addresses, with commas between them"));
    }
    Ok(())
}

fn is_label_value(text: &str) -> bool {
    text.len() <= NAME_BYTES_MAX && !text.contains(char::is_control)
}

pub(super) fn stored_blob<'a>(
    records: &'a BTreeMap<String, Stored<Raw>>,
    project: &str,
    id: &str,
) -> Option<&'a Raw> {
    Some(&records.get(&format!("{}{project}/{id}", keys::BLOB))?.value)
}

fn new_or_stored_blob<'a>(
    changed: &'a Changed,
    records: &'a BTreeMap<String, Stored<Raw>>,
    project: &str,
    id: &str,
) -> Option<&'a Raw> {
    changed.blobs.get(id).or(stored_blob(records, project, id))
}

/// The ids of the templates of some services, by their names.
fn templates(
    project: &Project,
    is_meant: impl Fn(&str, &Service) -> bool,
) -> BTreeMap<String, String> {
    let meant = project.services.iter().filter(|(name, service)| is_meant(name, service));
    meant.map(|(name, service)| (name.clone(), service.template.clone())).collect()
}

/// Whether a command for this project needs a record. The containers of other projects don't matter.
fn is_for(project: &str, key: &str) -> bool {
    let is_of_containers =
        [keys::ASSIGN, keys::STATUS, keys::JOURNAL].iter().any(|kind| key.starts_with(kind));
    !is_of_containers || key.rsplit_once('/').is_some_and(|(_, name)| name == project)
}

/// Whether a change concerns the data that has outlasted `down`.
fn moves_only_data(state: &State, name: &str, change: &Change) -> bool {
    let has_standby = state.standby(name).is_some();
    let is_move = match change {
        Change::Home(_) => has_standby || state.data_homes.contains_key(name),
        Change::Failover { .. } => has_standby,
        _ => false,
    };
    is_move && !state.projects.contains_key(name)
}

/// What has to be copied if a change gives a project another home host.
fn relocation_of(
    state: &State,
    (name, project): (&str, &Project),
    change: &Change,
    given: &Given<'_>,
) -> Result<Option<Relocation>> {
    let Change::Home(host) = change else { return Ok(None) };
    let moved = Project { home: host.clone(), ..project.clone() };
    Ok(Some(relocation(state, (name, &moved), given)?))
}

fn describe_rollback(name: &str, before: &Project, after: &Project, accepted: &mut Accepted) {
    accepted.decisions = rollback_effects(name, before, after);
    accepted.templates = templates(after, |_, service| service.started == accepted.revision);
}

/// What DNS needs if a change gives a project another home host.
fn dns_after(state: &State, name: &str, change: &Change, project: &Project) -> Vec<String> {
    let Change::Home(host) = change else { return Vec::new() };
    let mut after = state.clone();
    let home_id = state.hosts.get(host).map(|record| record.id.clone());
    after
        .projects
        .insert(name.to_owned(), Project { home: host.clone(), home_id, ..project.clone() });
    dns_changes(&ingress::names(state, None), &ingress::names(&after, None))
}

//! Carries out the commands for backups, on any server.

use std::collections::BTreeMap;

use base::model::Feature;
use base::time;
use client::Raw;
use engines::backups::{Repository, Restic};
use engines::volumes::Result;
use fleet_types::State;
use fleet_types::api::Change;
use fleet_types::backups::{
    ATTEMPTS, Attempts, BackupCommand, REPOSITORY, SERVICE, SETTINGS, Settings, Target, Task,
    data_host, jobs, services,
};
use futures::future::BoxFuture;
use serde_json::{Value, json};

use super::handle::{Backups, failure};
use super::services::Listings;
use crate::admin::AdminError;
use crate::store;

/// What has become of jobs: each in words, with its failure.
type Outcomes = Vec<(String, Option<String>)>;

impl Backups {
    /// Starts the leader's work if this is the first deployment with `x-backup`.
    ///
    /// # Errors
    ///
    /// If the store can't be reached.
    pub async fn prepare_for(&self, change: &Change) -> std::result::Result<(), AdminError> {
        let Change::Up(deployment) = change else { return Ok(()) };
        if deployment.services.values().any(|own| own.service.upkeep.backup.is_some()) {
            self.check_servers()?;
            self.store_settings(None)
                .await
                .map_err(|error| AdminError::Refused(error.to_string()))?;
        }
        Ok(())
    }

    /// Returns the answer to a command.
    ///
    /// # Errors
    ///
    /// If the command fails as a whole.
    pub fn command(
        &self,
        command: BackupCommand,
    ) -> BoxFuture<'_, std::result::Result<Value, AdminError>> {
        Box::pin(async move {
            self.check_servers()?;
            self.answer(command).await.map_err(|error| AdminError::Refused(error.to_string()))
        })
    }

    fn check_servers(&self) -> std::result::Result<(), AdminError> {
        let why = "backups need a later release on all servers; finish the upgrade first";
        if self.admin.client.supports(Feature::Backups) {
            Ok(())
        } else {
            Err(AdminError::Refused(why.to_owned()))
        }
    }

    async fn answer(&self, command: BackupCommand) -> Result<Value> {
        let records = self.read().await?;
        let state = &records.state;
        Ok(match command {
            BackupCommand::ShowTarget => {
                json!(state.backups.settings.target.as_ref().map(|target| &target.url))
            }
            BackupCommand::SetTarget(target) => json!(self.set_target(state, target).await?),
            BackupCommand::Services => json!(services(state)),
            BackupCommand::List(name) => {
                let host = name
                    .split_once('/')
                    .and_then(|(project, service)| data_host(state, project, service));
                json!(self.list(state, &name, host, &mut Listings::new()).await)
            }
            BackupCommand::Now(name) => {
                let is_meant = |project: &str, service: &str| {
                    name.as_deref().is_none_or(|name| {
                        name == project || name.split_once('/') == Some((project, service))
                    })
                };
                let mut outcomes = self.ask_for(state, |task| matches!(task, Task::Service(project, service) if is_meant(project, service))).await?;
                outcomes.extend(
                    self.ask_for(state, |task| *task == Task::Cluster && name.is_none()).await?,
                );
                json!(outcomes)
            }
            BackupCommand::Check => {
                let mut outcomes =
                    self.ask_for(state, |task| matches!(task, Task::Check(_))).await?;
                // A repair may need the data that no backup names.
                if outcomes.iter().all(|(_, failure)| failure.is_none()) {
                    outcomes
                        .extend(self.ask_for(state, |task| matches!(task, Task::Prune(_))).await?);
                }
                json!(outcomes)
            }
            BackupCommand::Restore(name, id) => {
                json!(self.restore_service(&records, &name, &id).await?)
            }
            BackupCommand::TryRecovery(hosts) => json!(self.recover(Some(&hosts)).await?),
            BackupCommand::Recover => json!(self.recover(None).await?),
            BackupCommand::Rebuild
                if self.server.hosts().iter().any(|host| *host != self.admin.name) =>
            {
                return Err(failure("the cluster has other hosts"));
            }
            BackupCommand::Rebuild => json!(self.rebuild().await?),
            BackupCommand::MoveTarget(target) => {
                if state
                    .backups
                    .settings
                    .target
                    .as_ref()
                    .is_none_or(|own| own.password != target.password)
                {
                    return Err(failure("this host is of another cluster than the backups"));
                }
                json!(self.store_settings(Some(&target)).await?)
            }
        })
    }

    async fn store_settings(&self, target: Option<&Target>) -> Result {
        let change = |settings: &mut Settings| {
            settings.target = target.cloned().or(settings.target.take());
            settings
                .passwords
                .extend(target.map(|target| (target.url.clone(), target.password.clone())));
            if settings.secret.is_empty() {
                settings.secret = self.server.secret();
            }
        };
        self.update(SETTINGS, "", change).await
    }

    /// Returns the password if it is new. An address that was used before keeps its password, and gets the new credentials.
    async fn set_target(&self, state: &State, mut target: Target) -> Result<Option<String>> {
        let same = state.backups.settings.target.as_ref().filter(|old| old.url == target.url);
        let known = state.backups.settings.passwords.get(&target.url);
        target.password =
            known.cloned().unwrap_or_else(|| engines::files::hash(self.server.secret().as_bytes()));
        let restic =
            Restic::open(Repository::of_cluster(&target), &self.folder.join("server")).await?;
        restic.create(None).await.map_err(|error| {
            let taken = "it has backups with another password. Choose another path, or see \"portolan cluster create -restore\"";
            failure(format!("{} can't be used: {}", target.url, if error.0.contains("wrong password") { taken } else { &error.0 }))
        })?;
        // The repositories of the hosts are created again where they are missing.
        let all = store::records::<Raw>(&self.admin.client, "");
        for (key, _) in
            state.backups.repositories.iter().filter(|(_, record)| record.place.keeper.is_none())
        {
            self.admin
                .client
                .transact([all.remove(&format!("{REPOSITORY}{key}"))])
                .await
                .map_err(failure)?;
        }
        for (name, record) in state.backups.services.iter().filter(|_| same.is_none()) {
            if record.last.place.keeper.is_none() {
                self.admin
                    .client
                    .transact([all.remove(&format!("{SERVICE}{name}"))])
                    .await
                    .map_err(failure)?;
            }
        }
        // Each gets a backup soon, because its last one may have been in such a repository.
        for name in state.backups.attempts.keys() {
            self.update(ATTEMPTS, name, |attempts: &mut Attempts| attempts.basis.clear()).await?;
        }
        // This comes last, because a failure after it would keep the password from the user.
        self.store_settings(Some(&target)).await?;
        Ok(Some(target.password).filter(|_| known.is_none()))
    }

    /// Asks the leader for some jobs, and waits until an attempt of each has ended that began after that.
    async fn ask_for(&self, state: &State, is_meant: impl Fn(&Task) -> bool) -> Result<Outcomes> {
        let (mut awaited, mut outcomes) = (BTreeMap::new(), Vec::new());
        let mut meant = jobs(state);
        meant.retain(|_, job| is_meant(&job.task));
        for (name, job) in meant {
            let request = |attempts: &mut Attempts| {
                attempts.requested += 1;
                attempts.since =
                    if attempts.since == 0 { time::wall_seconds() } else { attempts.since };
                attempts.requested
            };
            awaited.insert(
                name.clone(),
                (job.task.to_string(), self.update(ATTEMPTS, &name, request).await?),
            );
        }
        let all = store::records::<Attempts>(&self.admin.client, ATTEMPTS);
        let mut watcher = all.watch();
        while !awaited.is_empty() {
            watcher.next().await;
            let records = all.list().await.map_err(failure)?;
            awaited.retain(|name, (words, number)| {
                let failure = match records
                    .get(name)
                    .map(|stored| &stored.value)
                    .filter(|own| own.requested >= *number)
                {
                    Some(attempts) if attempts.answered < *number => return true,
                    Some(attempts) => attempts.failure.clone(),
                    None => Some("it is no longer needed".to_owned()),
                };
                outcomes.push((words.clone(), failure));
                false
            });
        }
        Ok(outcomes)
    }
}

//! Carries out the commands for backups, on any server.

use std::collections::BTreeMap;

use base::model::Feature;
use base::time;
use engines::backups::{Result, failure};
use fleet_types::State;
use fleet_types::api::Change;
use fleet_types::backups::{
    ATTEMPTS, Attempts, BackupCommand, Choice, RestoreRequest, SERVICE, SETTINGS, ServiceRecord,
    Settings, Task, deployed, drill_notes, jobs, services,
};
use futures::future::BoxFuture;
use serde_json::{Value, json};

use super::handle::{Backups, Records};
use super::listing::{Listings, sharing};
use crate::admin::AdminError;
use crate::store;

/// Maximum number of jobs that one transaction asks for.
const REQUESTS_MAX: usize = 64;

/// What has become of jobs: each in words, with its failure.
pub(super) type Outcomes = Vec<(String, Option<String>)>;

impl Backups {
    /// Starts the leader's work if this is the first deployment with `x-backup`.
    ///
    /// # Errors
    ///
    /// If the store can't be reached.
    pub async fn prepare_for(&self, change: &Change) -> std::result::Result<(), AdminError> {
        let Change::Up(deployment) = change else { return Ok(()) };
        if deployment.services.values().any(|own| own.service.upkeep.backup.is_some()) {
            self.check_servers(Feature::Backups)?;
            self.store_settings(None)
                .await
                .map_err(|error| AdminError::Refused(error.to_string()))?;
        }
        Ok(())
    }

    /// Refuses a change that could give a drill's containers a way outside.
    ///
    /// # Errors
    ///
    /// If this cluster is a drill, or the store can't be reached.
    pub async fn check_drill(&self, change: &Change) -> std::result::Result<(), AdminError> {
        if !matches!(change, Change::Up(_) | Change::Rollback(_)) {
            return Ok(());
        }
        let settings = store::records::<Settings>(&self.admin.client, SETTINGS).list().await?;
        if settings.values().any(|stored| stored.value.is_drill) {
            let why = "this cluster is a drill, and runs only what its backup has; \"compose exec\" works";
            return Err(AdminError::Refused(why.to_owned()));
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
            // A leader of an earlier release would not understand the records that a repair writes.
            let is_new = matches!(command, BackupCommand::Repair);
            self.check_servers(if is_new { Feature::BackupHistories } else { Feature::Backups })?;
            self.answer(command).await.map_err(|error| AdminError::Refused(error.to_string()))
        })
    }

    fn check_servers(&self, feature: Feature) -> std::result::Result<(), AdminError> {
        let why = "backups need a later release on all servers; finish the upgrade first";
        if self.admin.client.supports(feature) {
            Ok(())
        } else {
            Err(AdminError::Refused(why.to_owned()))
        }
    }

    async fn answer(&self, command: BackupCommand) -> Result<Value> {
        use BackupCommand as Command;
        let records = &self.read().await?;
        let state = &records.state;
        let settings = &state.backups.settings;
        if matches!(
            command,
            Command::SetTarget(_)
                | Command::Now(_)
                | Command::Check
                | Command::Repair
                | Command::Remove(..)
        ) {
            require_no_drill(state)?;
        }
        let everything = &RestoreRequest::default();
        Ok(match command {
            Command::ShowTarget => json!(settings.target.as_ref().map(|target| &target.url)),
            Command::SetTarget(target) => json!(self.set_target(state, target).await?),
            Command::Services => json!(services(state)),
            Command::List(name) => self.list(records, &name).await,
            Command::Now(name) => json!(self.save_now(state, name).await?),
            Command::SaveCluster => {
                json!(self.ask_for(state, |task| *task == Task::Cluster).await?)
            }
            Command::Accept(name) => json!(self.accept(state, &name).await?),
            Command::Check => json!(self.check_all(state).await?),
            Command::Repair => json!(Box::pin(self.repair(state)).await?),
            Command::Remove(name, id) => {
                json!(Box::pin(self.remove_backup(state, &name, &id)).await?)
            }
            Command::Test(name, words) => json!(self.test(records, &name, words).await?),
            Command::Plan(request) => json!(self.plan(records, &request, u64::MAX).await?),
            Command::CarryOut(request, plan) => json!(self.restore(&request, &plan).await?),
            Command::Restore(name, id) => {
                let request = RestoreRequest { name, choice: Choice::Id(id), path: None, to: None };
                let plan = self.plan(records, &request, u64::MAX).await?;
                json!(self.restore(&request, &plan).await?)
            }
            Command::TryRecovery(hosts) => {
                json!(self.recover_or_try(everything, Some(&hosts)).await?)
            }
            Command::TryRecoveryOf(request) => {
                json!(self.recover_or_try(&request, Some(&[])).await?)
            }
            Command::Recover => json!(self.recover(everything).await?),
            Command::RecoverOnly(request) => json!(self.recover(&request).await?),
            Command::HandOver(host) => json!(Box::pin(self.hand_over(state, &host)).await?),
            Command::IsDrill => json!(settings.is_drill),
            Command::DrillNotes => json!(drill_notes(settings)),
            Command::Rebuild | Command::PrepareRestore(..)
                if self.server.hosts().iter().any(|host| *host != self.admin.name) =>
            {
                return Err(failure("the cluster has other hosts"));
            }
            Command::PrepareRestore(source, is_drill) => {
                let change = |own: &mut Settings| {
                    (own.source, own.is_drill) = (Some(source.clone()), is_drill);
                };
                json!(self.update(SETTINGS, "", change).await?)
            }
            Command::Rebuild => json!(self.rebuild().await?),
            Command::MoveTarget(target) => {
                if settings.target.as_ref().is_none_or(|own| own.password != target.password) {
                    return Err(failure("this host is of another cluster than the backups"));
                }
                json!(self.store_settings(Some(&target)).await?)
            }
        })
    }

    /// The list also has the backups of the same data under a name that is no longer deployed.
    async fn list(&self, records: &Records, name: &str) -> Value {
        let state = &records.state;
        let mut names = sharing(state, name, &records.data_of(name).unwrap_or_default().parts);
        names.retain(|other| other == name || deployed(state, other).is_none());
        let found = Listings::new(self).of(state, &names).await;
        json!((found.all, found.errors))
    }

    async fn save_now(&self, state: &State, name: Option<String>) -> Result<Outcomes> {
        let is_meant = |task: &Task| {
            let Task::Service(project, service) = task else { return false };
            name.as_deref().is_none_or(|name| {
                name == project || name.split_once('/') == Some((project, service))
            })
        };
        let mut outcomes = self.ask_for(state, is_meant).await?;
        outcomes
            .extend(self.ask_for(state, |task| *task == Task::Cluster && name.is_none()).await?);
        Ok(outcomes)
    }

    async fn accept(&self, state: &State, name: &str) -> Result {
        if !state.backups.services.contains_key(name) {
            return Ok(());
        }
        self.update(SERVICE, name, |record: &mut ServiceRecord| {
            record.accepted.extend(&record.last.doubts);
        })
        .await
    }

    async fn check_all(&self, state: &State) -> Result<Outcomes> {
        let mut outcomes = self.ask_for(state, |task| matches!(task, Task::Check(_))).await?;
        if outcomes.iter().all(|(_, failure)| failure.is_none()) {
            outcomes.extend(self.ask_for(state, |task| matches!(task, Task::Prune(_))).await?);
        }
        Ok(outcomes)
    }

    /// Asks for jobs in one transaction, so that the leader finds them due together. Returns the number of each request.
    async fn request_jobs(&self, names: &[&String]) -> Result<Vec<u64>> {
        let all = store::records::<Attempts>(&self.admin.client, ATTEMPTS);
        loop {
            let stored = all.list().await.map_err(failure)?;
            let mut operations = Vec::new();
            let mut numbers = Vec::new();
            for &name in names {
                let new = Attempts { since: time::wall_seconds(), ..Attempts::default() };
                let mut attempts = stored.get(name).map_or(new, |stored| stored.value.clone());
                attempts.requested += 1;
                numbers.push(attempts.requested);
                operations.push(all.save(name, stored.get(name), &attempts));
            }
            if self.admin.client.transact(operations).await.map_err(failure)?.is_applied() {
                return Ok(numbers);
            }
        }
    }

    /// Asks the leader for some jobs, and waits until an attempt of each has ended that began after that.
    pub(super) async fn ask_for(
        &self,
        state: &State,
        is_meant: impl Fn(&Task) -> bool,
    ) -> Result<Outcomes> {
        let mut awaited = BTreeMap::new();
        let mut outcomes = Vec::new();
        let mut meant = jobs(state);
        meant.retain(|_, job| is_meant(&job.task));
        for names in meant.keys().collect::<Vec<_>>().chunks(REQUESTS_MAX) {
            for (&name, number) in names.iter().zip(self.request_jobs(names).await?) {
                awaited.insert(name.clone(), (meant[name].task.to_string(), number));
            }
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

pub(super) fn require_no_drill(state: &State) -> Result {
    if state.backups.settings.is_drill {
        Err(failure("this cluster is a drill, and writes to no target"))
    } else {
        Ok(())
    }
}

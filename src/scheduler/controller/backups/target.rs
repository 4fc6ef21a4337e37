//! Sets the target, and gives a restored cluster a history of its own there.
//!
//! A directory is refused unless all hosts that are up see the same one. `backup now` and `status` report a target that is on the
//! disk of a service's data. Setting the same address again also begins missing repositories anew. To restore from an earlier
//! target, the user sets its address again.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use base::model::{Backup, KvEntry, SCHEDULER_PREFIX};
use client::Raw;
use engines::backups::{Fault, Histories, Repository, Restic, Result, failure};
use engines::volumes::on_thread;
use fleet_types::State;
use fleet_types::backups::{
    self, ATTEMPTS, Attempts, History, Machine, REPOSITORY, SERVICE, SETTINGS, Settings, Target,
};

use super::handle::{Backups, Records};
use crate::admin::AdminError;
use crate::store;

/// The beginning of the keys of all records of backups.
const OF_BACKUPS: &str = "backup/";

impl Backups {
    /// Changes a full backup before it replaces this cluster's state, so that the cluster is never a second writer of the
    /// backup's history. A drill also gets nothing that leads outside.
    ///
    /// # Errors
    ///
    /// If the store can't be reached, or a later release has written the records.
    pub async fn adopt(&self, backup: &mut Backup) -> std::result::Result<(), AdminError> {
        let name = |entry: &KvEntry| {
            entry.key.strip_prefix(SCHEDULER_PREFIX).unwrap_or_default().to_owned()
        };
        let Some(model) = backup.kv.iter().find(|entry| name(entry) == SETTINGS).cloned() else {
            return Ok(());
        };
        let stored = store::records::<Raw>(&self.admin.client, OF_BACKUPS).list().await;
        let mut present = backups::Records::default();
        for (key, record) in stored.map_err(|error| AdminError::Refused(error.to_string()))? {
            present.apply(&format!("{OF_BACKUPS}{key}"), Some(&record.value));
        }
        let mut restored = backups::Records::default();
        if !backup
            .kv
            .iter()
            .all(|entry| restored.apply(&name(entry), Some(&Raw(entry.value.clone()))))
        {
            return Err(AdminError::Refused("a later release has saved this backup".to_owned()));
        }
        restored.take_into(&present);
        if restored.settings.is_drill {
            let left_out = self.confine(backup, &restored).await?;
            restored.settings.left_out.extend(left_out);
        }
        let mut changed = BTreeMap::from([(SETTINGS.to_owned(), Raw::of(&restored.settings))]);
        changed.extend(
            restored
                .repositories
                .iter()
                .map(|(key, record)| (format!("{REPOSITORY}{key}"), Raw::of(record))),
        );
        changed.extend(
            restored
                .services
                .iter()
                .map(|(key, record)| (format!("{SERVICE}{key}"), Raw::of(record))),
        );
        backup.kv.retain(|entry| {
            !changed.contains_key(&name(entry)) && !name(entry).starts_with(super::turn::TURN)
        });
        // New jobs wait a minute, in which the images and the data come back.
        if restored.settings.history().number.is_none() {
            backup.kv.retain(|entry| !name(entry).starts_with(ATTEMPTS));
        }
        for (key, Raw(value)) in changed {
            backup.kv.push(KvEntry {
                key: format!("{SCHEDULER_PREFIX}{key}").into(),
                value,
                ..model.clone()
            });
        }
        backup.kv.sort_by(|one, other| one.key.cmp(&other.key));
        Ok(())
    }

    /// Makes a backup that of a drill. This needs a thread, because a file server may not answer.
    async fn confine(
        &self,
        backup: &mut Backup,
        restored: &backups::Records,
    ) -> std::result::Result<BTreeMap<String, String>, AdminError> {
        let mut entries = std::mem::take(&mut backup.kv);
        let restored = restored.clone();
        let server = Arc::clone(&self.server);
        let confining = on_thread(move || {
            let all = restored.services.values();
            let identities = all.flat_map(|record| record.last.identities.clone()).collect();
            let is_shared = |path: &Path| server.is_shared_path(path, &identities);
            let left_out = super::drill::confine(&mut entries, &restored, &is_shared);
            Ok((entries, left_out))
        });
        let (entries, left_out) =
            confining.await.map_err(|error| AdminError::Refused(error.to_string()))?;
        backup.kv = entries;
        Ok(left_out)
    }

    pub(super) async fn change_history(&self, change: impl Fn(&mut History)) -> Result {
        self.update(SETTINGS, "", |settings: &mut Settings| settings.change_history(&change)).await
    }

    /// The records for work that writes to the target. A restored cluster begins its history first.
    pub(super) async fn read_with_history(&self) -> Result<Records> {
        let records = self.read().await?;
        super::commands::require_no_drill(&records.state)?;
        if records.state.backups.settings.history().number.is_some() {
            return Ok(records);
        }
        self.in_turn("history", Box::pin(self.begin_history())).await?;
        self.read().await
    }

    async fn begin_history(&self) -> Result {
        let state = self.read().await?.state;
        let history = state.backups.settings.history();
        let (Some(target), None) = (&state.backups.settings.target, history.number) else {
            return Ok(());
        };
        let inherited = state
            .backups
            .repositories
            .values()
            .filter(|record| record.is_closed && record.place.keeper.is_none());
        let inherited: Vec<_> = inherited.map(|record| record.place.clone()).collect();
        let histories = Histories { target, folder: &self.folder.join("upkeep") };
        let (number, ranks) =
            histories.begin(history.ancestors.last().copied().unwrap_or(1), &inherited).await?;
        tracing::info!(number, "the backups of this cluster begin a history of their own");
        self.check_target(&state).await?;
        for (place, rank) in inherited.iter().zip(ranks) {
            let until = (rank > 0).then_some(rank);
            self.change_repository(place, |record| {
                record.inherited_until = record.inherited_until.or(until);
            })
            .await?;
        }
        self.change_history(|history| history.number = Some(number)).await
    }

    pub(super) async fn store_settings(&self, target: Option<&Target>) -> Result {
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
    pub(super) async fn set_target(
        &self,
        state: &State,
        mut target: Target,
    ) -> Result<Option<String>> {
        let settings = &state.backups.settings;
        let is_same = settings.target.as_ref().is_some_and(|old| old.url == target.url);
        let known = settings.passwords.get(&target.url);
        target.password =
            known.cloned().unwrap_or_else(|| engines::files::hash(self.server.secret().as_bytes()));
        Box::pin(self.try_target(state, &target)).await.map_err(|mut error| {
            if error.fault == Fault::WrongPassword {
                error = failure("it has backups with another password. Choose another path, or see \"portolan cluster create --restore\"");
            }
            error.context(format!("{} can't be used", target.url))
        })?;
        if is_same {
            for record in state.backups.repositories.values() {
                self.change_repository(&record.place, |record| record.key.clear()).await?;
            }
        } else {
            self.put_records_aside(state).await?;
            self.bring_records_back(state, &target).await?;
        }
        // Each gets a backup soon, because its last one may be in a repository that is gone.
        for name in state.backups.attempts.keys() {
            self.update(ATTEMPTS, name, |attempts: &mut Attempts| attempts.basis.clear()).await?;
        }
        // This comes last, because a failure after it would keep the password from the user.
        self.store_settings(Some(&target)).await?;
        Ok(known.is_none().then_some(target.password))
    }

    /// Takes the records of the present target out of use. They say which repositories it has, and which of them are damaged.
    async fn put_records_aside(&self, state: &State) -> Result {
        let Some(target) = &state.backups.settings.target else { return Ok(()) };
        let repositories =
            state.backups.repositories.iter().filter(|(_, record)| record.place.keeper.is_none());
        let services =
            state.backups.services.iter().filter(|(_, record)| record.last.place.keeper.is_none());
        let mut moved: Vec<_> = repositories
            .map(|(key, record)| (format!("{REPOSITORY}{key}"), Raw::of(record)))
            .collect();
        moved.extend(services.map(|(name, record)| (format!("{SERVICE}{name}"), Raw::of(record))));
        let all = store::records::<Raw>(&self.admin.client, "");
        for (key, record) in moved {
            let operations = [all.set(&(aside(target) + &key), &record), all.remove(&key)];
            self.admin.client.transact(operations).await.map_err(failure)?;
        }
        Ok(())
    }

    async fn bring_records_back(&self, state: &State, target: &Target) -> Result {
        let mut earlier = backups::Records::default();
        for (key, stored) in store::records::<Raw>(&self.admin.client, &aside(target))
            .list()
            .await
            .map_err(failure)?
        {
            earlier.apply(&key, Some(&stored.value));
        }
        let is_inherited = state
            .backups
            .settings
            .histories
            .get(&target.password)
            .is_some_and(|history| history.number.is_none());
        for (key, mut record) in earlier.repositories {
            record.is_closed |= is_inherited;
            record.key.clear();
            record.known.clear();
            self.update(REPOSITORY, &key, |stored| *stored = record.clone()).await?;
        }
        for (name, record) in earlier.services {
            self.update(SERVICE, &name, |stored| *stored = record.clone()).await?;
        }
        Ok(())
    }

    /// Opens the cluster's repository, or provides for a new one.
    async fn try_target(&self, state: &State, target: &Target) -> Result {
        if Path::new(&target.url).is_absolute() {
            self.require_shared(state, &target.url).await?;
        }
        let history =
            state.backups.settings.histories.get(&target.password).cloned().unwrap_or_default();
        let number = history.number.or(history.ancestors.last().copied()).unwrap_or(1);
        let restic =
            Restic::open(Repository::of_cluster(target, number), &self.folder.join("server"))
                .await?;
        let mut next = history.clone();
        let is_known = state.backups.settings.passwords.contains_key(&target.url);
        if !is_known
            || history.number.is_some()
                && restic.repository.path().is_some_and(|path| !path.exists())
        {
            restic.create(None).await?;
            next.last = 0;
            next.damage = None;
        } else {
            match restic.snapshots().await {
                // Some of it may be left, which a new repository in its place would make unreadable.
                Err(error) if error.fault == Fault::Missing => next.fork(),
                found => drop(found?),
            }
        }
        if next == history {
            return Ok(());
        }
        let change = |settings: &mut Settings| {
            settings.histories.insert(target.password.clone(), next.clone())
        };
        self.update(SETTINGS, "", change).await.map(drop)
    }

    /// Fails unless all hosts that are up see a file which this server writes into the folder.
    async fn require_shared(&self, state: &State, folder: &str) -> Result {
        let mark = format!("{folder}/.portolan-{:x}", base::time::random());
        tokio::fs::create_dir_all(folder).await?;
        tokio::fs::write(&mark, "").await?;
        let hosts: Vec<_> =
            Machine::all_ready(state).filter(|host| host.is_upgraded(state)).collect();
        let mut result = Ok(());
        for host in hosts {
            let name = &host.name;
            result = match self.probe(state, &host, Some(mark.clone())).await {
                Ok(found) if found.has_file => continue,
                Ok(_) => Err(failure(format!(
                    "{name} doesn't share this folder with {}; mount it on all hosts",
                    self.admin.name
                ))),
                Err(error) => Err(error.context(name)),
            };
            break;
        }
        tokio::fs::remove_file(mark).await?;
        result
    }
}

/// The beginning of the keys under which the records of an earlier target wait.
fn aside(target: &Target) -> String {
    format!("{OF_BACKUPS}earlier/{:.16}/", engines::files::hash(target.password.as_bytes()))
}

//! The operator's snapshots of the store, and backups of the database.

use std::sync::Arc;

use backup_planner::start_from_copy;
use base::limits::BACKUP_PART_BYTES;
use base::model::{Answer, KvEntry, Query, ReadOptions, SCHEDULER_PREFIX};
use base::time;
use client::{Collection, Outcome, Raw};
use fleet_types::backups::{DataCopy, copy_to_restore};
use fleet_types::volumes::{self, Intent, Step, VolumeChange};
use fleet_types::{State, VolumePattern, keys};
use tokio::time::sleep;

use super::super::project::{PROJECT, VOLUME};
use super::operator::{Operator, PATIENCE, PAUSE};

impl Operator {
    /// Restores the last snapshot if there is one, and else saves one. Returns whether it has restored.
    pub(super) async fn use_snapshot(&mut self) -> bool {
        let Some(mut snapshot) = self.snapshot.take() else {
            self.save_snapshot().await;
            return false;
        };
        let Ok(spared) = self.admin.protect_data(&mut snapshot).await else { return false };
        // The way around older servers belongs to the HTTP API, which is not simulated.
        if !spared.keys_to_copy.is_empty() {
            return false;
        }

        let kept = spared.projects;
        let answer = self.admin.client.restore(snapshot.parts(BACKUP_PART_BYTES)).await;
        tracing::info!(?kept, error = ?answer.as_ref().err(), "restoring a snapshot");
        answer.is_ok()
    }

    /// Only an administrator's snapshot has the records of the scheduler, so they are added here.
    pub(super) async fn save_snapshot(&mut self) {
        let read = |query| self.admin.client.read(query, ReadOptions::default());
        if let Ok(all) = read(Query::Backup).await
            && let Ok(records) = read(Query::KvTree(SCHEDULER_PREFIX.to_owned())).await
            && let Answer::Backup(mut backup) = Arc::unwrap_or_clone(all.answer)
            && let Answer::Kv(entries) = &*records.answer
        {
            backup.kv.splice(..0, entries.iter().map(|entry| KvEntry::clone(entry)));
            self.snapshot = Some(*backup);
        }
    }

    /// The same for a backup. The simulation has no restic, so this takes the steps of a restore itself.
    pub(super) async fn use_backup(&mut self) -> bool {
        let Some(rows) = self.backup.take() else {
            self.backup = Some(self.database.lock().acknowledged.clone());
            return false;
        };
        let name = format!("{PROJECT}/{}", self.file.service);
        let Ok(state) = self.admin.state().await else { return false };
        let Some(copy) = copy_to_restore(&state, &name) else { return false };
        let volume = VolumePattern::numbered(VOLUME).name(copy.number);

        let host = Some(copy.host.name.clone());
        let intent = Intent { volumes: [volume.clone()].into(), host, ..Intent::default() };
        let hold = VolumeChange::Hold(intent, [name.clone()].into());
        let Ok(Some(transfer)) = self.admin.change_volumes(&hold).await else { return false };

        self.database.lock().is_closed = true;
        let is_restored = self.start_from(&copy, &name, transfer.id).await;
        {
            let mut database = self.database.lock();
            if is_restored {
                database.restore(&copy.host.name, &volume, rows);
            }
            database.is_closed = false;
        }
        drop(self.admin.change_volumes(&VolumeChange::Cancel(transfer.id)).await);
        is_restored
    }

    /// Waits until the copies have stopped, and writes the records of a restore. Returns whether it has.
    async fn start_from(&self, copy: &DataCopy, name: &str, transfer: u64) -> bool {
        let all = Collection::<Raw>::new(&self.admin.client, &keys::full(""));
        let deadline = time::now() + PATIENCE;
        let mut written = None;
        loop {
            sleep(PAUSE).await;
            let Ok(records) = all.list().await else { continue };
            let mut state = State::default();
            for (key, stored) in &records {
                state.apply(key, Some((&stored.value, stored.version().0)));
            }

            // A write with an unknown outcome may have been applied.
            let revision = state.projects.get(PROJECT).map(|project| project.revision);
            let restored =
                fleet_types::backups::deployed(&state, name).and_then(|own| own.restored_copy);
            if written.is_some() && written == revision && restored.is_some() {
                return true;
            }
            match state.transfers.open().find(|own| own.id == transfer).map(|own| &own.step) {
                Some(Step::Working) => {}
                Some(_) if time::now() < deadline => continue,
                _ => return false,
            }

            start_from_copy(&mut state, name, copy.number);
            written = state.projects.get(PROJECT).map(|project| project.revision);
            let mut wanted = vec![(volumes::KEY.to_owned(), Raw::of(&state.transfers))];
            for (name, record) in &state.projects {
                wanted.push((format!("{}{name}", keys::PROJECT), Raw::of(record)));
            }
            for (name, record) in &state.volumes {
                wanted.push((format!("{}{name}", keys::VOLUME), Raw::of(record)));
            }

            let saves = wanted.iter().map(|(key, raw)| all.save(key, records.get(key), raw));
            let gone = records.keys().filter(|key| {
                key.strip_prefix(keys::VOLUME).is_some_and(|name| !state.volumes.contains_key(name))
            });
            let operations: Vec<_> = saves.chain(gone.map(|key| all.remove(key))).collect();
            if self.admin.client.transact(operations).await.is_ok_and(Outcome::is_applied) {
                return true;
            }
        }
    }
}

//! Checks, prunes and repairs the repositories of hosts.
//!
//! A check also compares each repository with the cluster's records, so a deleted backup counts as damage. Damage stays in `status`
//! until a check of all data passes. Meanwhile nothing is deleted there, and new backups fail, because they could share the damaged
//! data.
//!
//! A repair writes the repository's index anew, and begins a new repository if that is not enough. Either way it then makes new
//! backups. The intact backups in a damaged repository can still be restored by their IDs.

use backup_planner::missing;
use engines::backups::{Fault, Result, Work, failure};
use fleet_types::State;
use fleet_types::backups::{
    ATTEMPTS, History, Place, REPOSITORY, RepositoryRecord, SERVICE, Saved, ServiceRecord, Task,
    saving_host,
};

use super::commands::Outcomes;
use super::handle::Backups;
use super::listing::{Listings, may_be_deleted};
use super::reserve;
use crate::store;

/// What an outcome says about damage in its repository.
pub(super) fn damage_in<T>(result: &Result<T>) -> Option<String> {
    let error = result.as_ref().err()?;
    matches!(error.fault, Fault::Damaged | Fault::WrongPassword).then(|| error.to_string())
}

/// Fails unless the last check of the repository with this key has passed. A repair may need the data that no backup names.
pub(super) fn require_passed_check(state: &State, key: &str) -> Result {
    let has_failed = state
        .backups
        .attempts
        .get(&format!("check/{key}"))
        .is_some_and(|last| last.failure.is_some());
    if has_failed {
        Err(failure("nothing is pruned until \"portolan backup check\" has passed"))
    } else {
        Ok(())
    }
}

impl Backups {
    /// Stores the damage that some work has met, and passes its outcome on.
    pub(super) async fn note_damage<T>(
        &self,
        state: &State,
        place: &Place,
        result: Result<T>,
    ) -> Result<T> {
        if let Some(damage) = damage_in(&result).filter(|_| place.record(state).is_some()) {
            self.change_repository(place, |record| record.damage = Some(damage.clone())).await?;
        }
        result
    }

    pub(super) async fn change_repository(
        &self,
        place: &Place,
        change: impl Fn(&mut RepositoryRecord),
    ) -> Result {
        let change = |record: &mut RepositoryRecord| {
            record.place = place.clone();
            change(record);
        };
        self.update(REPOSITORY, &place.key(), change).await
    }

    /// Fails if a repository lacks backups that the records have. restic itself would find nothing wrong then.
    pub(super) async fn compare(&self, before: &State, place: &Place, listed: &[Saved]) -> Result {
        let mut ids = missing(before, place, listed);
        if !ids.is_empty() {
            // Other work may have deleted some since.
            ids = &ids & &missing(&self.read().await?.state, place, listed);
        }
        let Some(first) = ids.first() else { return Ok(()) };
        let more = if ids.len() > 1 {
            format!(", and so are {} more", ids.len() - 1)
        } else {
            String::new()
        };
        let error =
            Fault::Damaged.because(format!("the backup {first} is missing or damaged{more}"));
        self.note_damage(before, place, Err(error)).await
    }

    /// Compares a repository with the records, and then lets its host or else this server check or prune it.
    async fn maintain(&self, state: &State, place: &Place, work: Work) -> Result {
        reserve::release(state).await;
        let working = async {
            self.compare(state, place, &Listings::new(self).at(state, place).await?).await?;
            if !place.owner.is_gone(state) {
                return self.on(state, &place.owner)?.at(state, place, work).await;
            }
            let restic = self.open_for_long(state, place).await?;
            match work {
                Work::Check(reads_all) => {
                    self.connected(&restic, place, restic.check(reads_all)).await
                }
                _ => self.connected(&restic, place, restic.prune()).await,
            }
        };
        match Box::pin(working).await {
            Err(error) if error.fault == Fault::Missing && may_be_deleted(state, place) => Ok(()),
            Err(error) if error.fault == Fault::Missing && self.is_mounted(state).await => {
                self.note_damage(state, place, Err(Fault::Damaged.because(error))).await
            }
            result => self.note_damage(state, place, result).await,
        }
    }

    /// Whether the place of the repositories is there, so that a missing one is really gone.
    async fn is_mounted(&self, state: &State) -> bool {
        let listing = async { self.open_cluster(state).await?.snapshots().await };
        state.backups.settings.target.is_none() || Box::pin(listing).await.is_ok()
    }

    pub(super) async fn check(&self, state: &State, place: &Place, reads_all: bool) -> Result {
        let is_damaged = place.record(state).is_some_and(|record| record.damage.is_some());
        self.maintain(state, place, Work::Check(reads_all || is_damaged)).await?;
        if is_damaged {
            self.change_repository(place, |record| record.damage = None).await
        } else {
            Ok(())
        }
    }

    pub(super) async fn prune(&self, place: &Place) -> Result {
        let state = &self.read().await?.state;
        require_writable(state, place)?;
        require_passed_check(state, &place.key())?;
        // A recovery may be reading it, and takes no lock.
        if place.owner.is_gone(state) && place.is_needed(state) {
            return Ok(());
        }
        self.maintain(state, place, Work::Prune).await
    }

    /// Deletes backups. The records forget them first, so that they never count as missing.
    pub(super) async fn remove(&self, state: &State, place: &Place, ids: &[String]) -> Result {
        require_writable(state, place)?;
        reserve::release(state).await;
        let is_kept = |known: &String| !ids.iter().any(|id| id.starts_with(known));
        self.change_repository(place, |record| record.known.retain(is_kept)).await?;
        if place.owner.is_ready(state) && place.owner.is_upgraded(state) {
            return self
                .on(state, &place.owner)?
                .at(state, place, Work::Remove(ids.to_vec()))
                .await;
        }
        let restic = self.open(state, place).await?;
        self.connected(&restic, place, restic.remove(ids)).await
    }

    /// `backup rm`.
    pub(super) async fn remove_backup(&self, state: &State, name: &str, id: &str) -> Result {
        let mut found = Listings::new(self).of(state, &[name.to_owned()].into()).await;
        let saved = backup_planner::by_id(&found.all, id, name).map_err(failure)?.clone();
        require_writable(state, &saved.place)?;
        found.all.retain(|other| other.id != saved.id);
        if state
            .backups
            .services
            .get(name)
            .is_some_and(|record| record.last.short_id() == saved.short_id())
        {
            match (found.errors.first(), found.all.last()) {
                (Some(error), _) => return Err(failure(error)),
                (None, Some(last)) => {
                    self.update(SERVICE, name, |record: &mut ServiceRecord| {
                        record.last = last.clone();
                    })
                    .await?;
                }
                (None, None) => self.remove_record(SERVICE, name).await?,
            }
        }
        self.remove(state, &saved.place, std::slice::from_ref(&saved.id)).await
    }

    pub(super) async fn remove_record(&self, prefix: &str, name: &str) -> Result {
        let removal = store::records::<client::Raw>(&self.admin.client, prefix).remove(name);
        self.admin.client.transact([removal]).await.map(drop).map_err(failure)
    }

    /// Deletes no data. If a new index doesn't mend a repository, it is closed, and a new one gets the next backups.
    pub(super) async fn repair(&self, state: &State) -> Result<(Vec<String>, Outcomes)> {
        let damaged = state.backups.repositories.values().filter(|record| record.damage.is_some());
        let damaged = damaged.filter(|record| !record.is_closed || record.place.is_needed(state));
        let damaged: Vec<_> =
            damaged.map(|record| &record.place).filter(|place| !place.is_lost(state)).collect();
        let mut notes = Vec::new();
        for &place in &damaged {
            let restic = self.open_for_long(state, place).await?;
            drop(self.connected(&restic, place, restic.rebuild_index()).await); // the check decides
            drop(restic);
            let is_whole =
                self.conclude(&place.key(), self.check(state, place, true).await).await?;
            if !is_whole {
                self.change_repository(place, |record| record.is_closed = true).await?;
            }
            notes.push(repair_note(&place.owner.name, &place.folder(), is_whole));
        }
        let history = state.backups.settings.history();
        if history.damage.is_some() {
            drop(self.open_cluster(state).await?.rebuild_index().await);
            let is_whole = self.conclude("cluster", self.check_cluster(state, true).await).await?;
            if !is_whole {
                self.change_history(History::fork).await?;
            }
            notes.push(repair_note(
                "the cluster",
                &format!("of history {}", history.number.unwrap_or(1)),
                is_whole,
            ));
        }
        let is_affected = |task: &Task| {
            let Task::Service(project, service) = task else { return false };
            let last = state
                .backups
                .services
                .get(&format!("{project}/{service}"))
                .map(|record| &record.last.place);
            let host = saving_host(state, &format!("{project}/{service}"));
            damaged.iter().any(|place| last == Some(place) || host.as_ref() == Some(&place.owner))
        };
        let mut outcomes = self.ask_for(state, is_affected).await?;
        outcomes
            .extend(self.ask_for(state, |task| *task == Task::Cluster && !notes.is_empty()).await?);
        Ok((notes, outcomes))
    }

    /// Whether the check of a repair has passed. This fails if it has found out nothing, as when a host is down.
    async fn conclude(&self, key: &str, checked: Result) -> Result<bool> {
        let is_whole =
            if damage_in(&checked).is_some() { false } else { checked.map(|()| true)? };
        // Its job begins anew, without its earlier failure.
        self.remove_record(ATTEMPTS, &format!("check/{key}")).await?;
        self.remove_record(ATTEMPTS, &format!("prune/{key}")).await.map(|()| is_whole)
    }
}

fn require_writable(state: &State, place: &Place) -> Result {
    let why = "nothing is deleted from a repository that is damaged, or of another history";
    if place.is_writable(state) { Ok(()) } else { Err(failure(why)) }
}

fn repair_note(owner: &str, repository: &str, is_whole: bool) -> String {
    if is_whole {
        return format!("The backups of {owner} are whole.");
    }
    format!(
        "The backups of {owner} go to a new repository. The damaged one, {repository}, stays until you delete it, and what is \
         whole there can still be restored."
    )
}

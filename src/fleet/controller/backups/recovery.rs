//! Brings the services of lost hosts back. [`planner::backups`] decides how.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use base::time;
use client::{Collection, Operation, Raw, Record};
use engines::backups::{ServiceData, Work};
use engines::volumes::{PathFacts, PathRequest, Remote, Result};
use fleet_types::backups::{Machine, Recovered, Saved, size};
use fleet_types::{State, keys};
use planner::backups::{Loss, Recovery, losses};
use tokio::time::sleep;

use super::handle::{Backups, Records, failure};
use super::services::{Listings, has_last};
use crate::store;

/// How long a host may take to list the volumes that it has got.
const LISTING_MAX: Duration = Duration::from_mins(1);
const PAUSE: Duration = Duration::from_millis(100);

impl Backups {
    /// With `removed`, this changes nothing, and says what would happen without these hosts.
    pub(super) async fn recover(&self, removed: Option<&[String]>) -> Result<Vec<Recovered>> {
        let mut records = self.read().await?;
        records.state.hosts.retain(|name, _| !removed.unwrap_or_default().contains(name));
        let (mut outcomes, mut listings) = (Vec::new(), Listings::new());
        for loss in losses(&records.state, |project, id| records.template(project, id)) {
            let newest = Box::pin(self.newest(&records.state, &loss, &mut listings)).await;
            let mut recovery = Recovery::new(&loss, &newest.clone().unwrap_or_default());
            let mut notes = Vec::new();
            let result = async {
                newest?;
                let Some(host) = self.choose_host(&records.state, &loss, &mut recovery).await?
                else {
                    return Ok(None);
                };
                notes = recovery.paths_left_behind(&records.state);
                if removed.is_some() {
                    recovery.apply(&mut records.state, &host);
                } else {
                    notes.extend(self.restore(&records, &loss, &recovery, &host).await?);
                    records = self.commit(&recovery, &host).await?;
                }
                Result::Ok(Some(host))
            };
            let result = Box::pin(result).await.map_err(|error| error.to_string());
            outcomes.extend(recovery.outcome(&result));
            if let Some(last) = outcomes.last_mut() {
                last.notes.extend(notes);
            }
        }
        Ok(outcomes)
    }

    /// The last backup of each service. An older one never stands in for one that can't be read.
    async fn newest(
        &self,
        state: &State,
        loss: &Loss,
        listings: &mut Listings,
    ) -> Result<BTreeMap<String, Saved>> {
        let mut newest = BTreeMap::new();
        for lost in &loss.services {
            let (mut all, errors) =
                self.list(state, &lost.name(), Some(lost.machine.clone()), listings).await;
            let last = state.backups.services.get(&lost.name()).map(|record| &record.last);
            if !errors.is_empty()
                && last.is_none_or(|last| last.place.owner != lost.machine || !has_last(&all, last))
            {
                return Err(failure(errors.join("; ")));
            }
            newest.extend(all.pop().map(|saved| (lost.name(), saved)));
        }
        Ok(newest)
    }

    /// The best host with room on its disk; `None` if there is nothing to do.
    async fn choose_host(
        &self,
        state: &State,
        loss: &Loss,
        recovery: &mut Recovery<'_>,
    ) -> Result<Option<Machine>> {
        if !recovery.is_useful() {
            return Ok(None);
        }
        // A path is on the disk twice while it is restored, and all data is with its working copy.
        let needed = recovery
            .backups
            .iter()
            .fold(0_u64, |sum, (_, saved)| sum.saturating_add(saved.bytes()))
            .saturating_mul(2);
        let mut why = failure(format!("no host that fits has {} free", size(needed)));
        for host in recovery.hosts(state).map_err(failure)? {
            let remote = Remote::new(Arc::clone(&self.engines), &host.name);
            match remote.free_bytes().await {
                Ok(free) if free >= needed => {
                    recovery.missing_paths = missing_paths(&remote, loss).await?;
                    return Ok(Some(host).filter(|_| recovery.is_useful()));
                }
                Ok(_) => {}
                Err(error) => why = error,
            }
        }
        Err(why)
    }

    /// Returns sentences on other data that the host has had, and on files that it lacks.
    async fn restore(
        &self,
        records: &Records,
        loss: &Loss,
        recovery: &Recovery<'_>,
        host: &Machine,
    ) -> Result<Vec<String>> {
        let mut notes = Vec::new();
        let mut worker = self.on(&records.state, host)?;
        worker.stops_services = false;
        if let Some(volume) = recovery
            .volumes()
            .iter()
            .find(|volume| records.state.transfers.is_leftover(&host.name, volume))
        {
            return Err(failure(format!("{} has not yet renamed its old {volume}", host.name)));
        }
        for (lost, saved) in &recovery.backups {
            let parts = saved.parts.iter().map(|(part, _)| part.clone()).collect();
            // With the labels of its project, the planner would take a volume for the lost one before it is complete.
            let data = ServiceData {
                parts,
                labels: BTreeMap::new(),
                ..records.data_of(&lost.project, &lost.service)?
            };
            notes.extend(
                worker
                    .at::<Vec<String>>(
                        &records.state,
                        &saved.place,
                        Work::Restore(data, saved.id.clone()),
                    )
                    .await?,
            );
        }
        for project in &loss.homes {
            notes.extend(self.bring_originals(records, project, &host.name).await?);
        }
        Ok(notes.iter().map(|note| format!("On {}, {note}.", host.name)).collect())
    }

    /// Lets the services start, and returns the new records.
    async fn commit(&self, recovery: &Recovery<'_>, host: &Machine) -> Result<Records> {
        let deadline = time::now() + LISTING_MAX;
        while time::now() < deadline {
            let records = self.read().await?;
            let (before, mut after) = (&records.state, records.state.clone());
            recovery.apply(&mut after, host);
            let mut changes = Changes {
                all: store::records(&self.admin.client, ""),
                records: &records,
                operations: Vec::new(),
            };
            changes.add_all(keys::PROJECT, &before.projects, &after.projects);
            changes.add_all(keys::HOME, &before.data_homes, &after.data_homes);
            changes.add_all(keys::VOLUME, &before.volumes, &after.volumes);
            changes.add(fleet_types::volumes::KEY, &after.transfers);
            // If the host's list lacked a volume, the planner would treat it as deleted.
            let is_listed =
                recovery.volumes().iter().all(|volume| before.has_volume(&host.name, volume));
            if is_listed
                && self
                    .admin
                    .client
                    .transact(changes.operations)
                    .await
                    .map_err(failure)?
                    .is_applied()
            {
                return self.read().await;
            }
            sleep(PAUSE).await;
        }
        Err(failure(format!("{} doesn't list the restored volumes", host.name)))
    }
}

async fn missing_paths(host: &Remote, loss: &Loss) -> Result<BTreeSet<String>> {
    let mut missing = BTreeSet::new();
    for lost in &loss.services {
        for path in &lost.read_paths {
            let found: PathFacts = host.ask_path(path, PathRequest::Look).await?;
            missing.extend(found.kind.is_free().then(|| path.clone()));
        }
    }
    Ok(missing)
}

/// A transaction that holds only if its records still are as they were read.
struct Changes<'a> {
    all: Collection<Raw>,
    records: &'a Records,
    operations: Vec<Operation>,
}

impl Changes<'_> {
    fn add(&mut self, key: &str, record: &impl Record) {
        let read = self.records.stored.get(key);
        self.operations.push(self.all.save(
            key,
            read,
            &Raw(record.encode(read.map(|stored| &stored.value.0))),
        ));
    }

    fn add_all<T: Record + PartialEq>(
        &mut self,
        prefix: &str,
        before: &BTreeMap<String, T>,
        after: &BTreeMap<String, T>,
    ) {
        for (name, record) in
            after.iter().filter(|(name, record)| before.get(*name) != Some(record))
        {
            self.add(&format!("{prefix}{name}"), record);
        }
        let gone = before.keys().filter(|name| !after.contains_key(*name));
        self.operations.extend(gone.map(|name| self.all.remove(&format!("{prefix}{name}"))));
    }
}

//! Brings the services of lost hosts back. [`backup_planner`] decides how.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use backup_planner::{Loss, Recovery, by_id, consequences, losses, select};
use base::time;
use client::{Collection, Operation, Raw, Record};
use engines::backups::{Result, ServiceData, failure};
use engines::volumes::{PathFacts, PathRequest, Remote};
use fleet_types::backups::{Choice, Machine, Recovered, RestoreRequest, RestoreStep, Saved, size};
use fleet_types::{State, keys};
use tokio::time::sleep;

use super::handle::{Backups, Records};
use super::listing::{Listings, of_project, sharing};
use crate::store;

/// How long a host may take to list the volumes that it has got.
const LISTING_MAX: Duration = Duration::from_mins(1);
const PAUSE: Duration = Duration::from_millis(100);

impl Backups {
    /// A second recovery waits for the first, and then finds only what is still lost.
    pub(super) async fn recover(&self, request: &RestoreRequest) -> Result<Vec<Recovered>> {
        self.in_turn("recovery", Box::pin(self.recover_or_try(request, None))).await
    }

    /// With `removed`, this changes nothing, and says what would happen without these hosts.
    pub(super) async fn recover_or_try(
        &self,
        request: &RestoreRequest,
        removed: Option<&[String]>,
    ) -> Result<Vec<Recovered>> {
        let mut records = self.read().await?;
        records.state.hosts.retain(|name, _| !removed.unwrap_or_default().contains(name));
        let mut outcomes = Vec::new();
        let mut listings = Listings::new(self);
        let mut all = losses(&records.state, |project, id| records.template(project, id));
        all.retain(|loss| {
            loss.homes.iter().any(|project| request.means(project))
                || loss.services.iter().any(|lost| request.means(&lost.name()))
        });
        for loss in all {
            let newest =
                Box::pin(choose_backups(&records.state, &loss, request, &mut listings)).await;
            let mut recovery = Recovery::new(&loss, &newest.clone().unwrap_or_default());
            let mut notes = Vec::new();
            let result = async {
                newest?;
                let Some(host) = self.choose_host(&records.state, &loss, &mut recovery).await?
                else {
                    return Ok(None);
                };
                notes = recovery.paths_left_behind(&records.state);
                for (name, number) in recovery.copies() {
                    let announced = consequences(&records.state, &name, number).map_err(failure)?;
                    notes.extend(announced.into_iter().filter(|_| removed.is_some()));
                }
                let on_paths = self.look_at_paths(&mut recovery, &host).await?;
                if removed.is_some() {
                    notes.extend(on_paths.into_iter().chain(recovery.warnings()));
                    recovery.apply(&mut records.state, &host);
                } else {
                    notes.extend(
                        recovery
                            .alive_paths
                            .iter()
                            .map(|path| format!("{path} is shared, and has stayed as it is.")),
                    );
                    notes.extend(self.bring(&records, &loss, &recovery, &host).await?);
                    records = self.commit(&loss, &recovery, &host).await?;
                }
                Result::Ok(Some(host))
            };
            let result = Box::pin(result).await;
            outcomes.extend(recovery.outcome(&result));
            if let Some(last) = outcomes.last_mut() {
                last.notes.extend(notes);
            }
        }
        Ok(outcomes)
    }

    /// Finds the paths that are still alive. Returns a sentence for each path that has content on the new host.
    async fn look_at_paths(
        &self,
        recovery: &mut Recovery<'_>,
        host: &Machine,
    ) -> Result<Vec<String>> {
        let remote = Remote::new(Arc::clone(&self.engines), &host.name);
        let mut notes = Vec::new();
        for (_, saved) in &recovery.backups {
            for (part, _) in &saved.parts {
                let Some(path) = part.path() else { continue };
                let found: PathFacts = remote.ask_path(path, PathRequest::Look).await?;
                if found.kind.is_free() {
                    continue;
                }
                if found.is_on_file_server
                    || found.identity.is_some_and(|identity| saved.identities.contains(&identity))
                {
                    recovery.alive_paths.insert(part.clone());
                    notes.push(format!(
                        "{path} is not lost, because {} shares it. It stays as it is.",
                        host.name
                    ));
                } else {
                    notes.push(format!(
                        "{path} has content on {}, which will be replaced and get another name.",
                        host.name
                    ));
                }
            }
        }
        Ok(notes)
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
        let bytes = recovery
            .backups
            .iter()
            .fold(0_u64, |sum, (_, saved)| sum.saturating_add(saved.bytes()));
        // The services need some room to run.
        let needed = bytes.saturating_add(bytes / 10);
        let mut why = failure(format!("no host that fits has {} free", size(needed)));
        for host in recovery.hosts(state).map_err(failure)? {
            let remote = Remote::new(Arc::clone(&self.engines), &host.name);
            match self.probe(state, &host, None).await {
                Ok(found) if found.room >= needed => {
                    recovery.missing_paths = missing_paths(&remote, loss).await?;
                    return Ok(recovery.is_useful().then_some(host));
                }
                Ok(_) => {}
                Err(error) => why = error,
            }
        }
        Err(why)
    }

    /// Returns sentences on other data that the host has had, and on files that it lacks.
    async fn bring(
        &self,
        records: &Records,
        loss: &Loss,
        recovery: &Recovery<'_>,
        host: &Machine,
    ) -> Result<Vec<String>> {
        let mut notes = Vec::new();
        if let Some(volume) = recovery
            .volumes()
            .iter()
            .find(|volume| records.state.transfers.is_leftover(&host.name, volume))
        {
            return Err(failure(format!("{} has not yet renamed its old {volume}", host.name)));
        }
        for (lost, saved) in &recovery.backups {
            let mut step = RestoreStep {
                service: lost.name(),
                host: host.clone(),
                copy: lost.copy,
                saved: saved.clone(),
                ..RestoreStep::default()
            };
            step.saved.parts.retain(|(part, _)| !recovery.alive_paths.contains(part));
            // With the labels of its project, the planner would take a volume for the lost one before it is complete.
            let data = ServiceData { labels: BTreeMap::new(), ..records.data_for(&step)? };
            if !data.parts.is_empty() {
                notes.extend(self.replace(&records.state, data, &step, false).await?);
            }
        }
        for name in recovery.copies().keys() {
            notes.extend(Box::pin(self.set_keys_aside(&records.state, name)).await?);
        }
        for project in &loss.homes {
            let lacking = self.bring_originals(records, project, &host.name).await?;
            notes.extend(lacking.iter().map(|note| format!("On {}, {note}.", host.name)));
        }
        Ok(notes)
    }

    /// Writes what a restore has changed. Returns false if those records are no longer as they were read.
    pub(super) async fn save_state(&self, records: &Records, after: &State) -> Result<bool> {
        let before = &records.state;
        let mut changes = Changes {
            all: store::records(&self.admin.client, ""),
            records,
            operations: Vec::new(),
        };
        changes.add_all(keys::PROJECT, &before.projects, &after.projects);
        changes.add_all(keys::HOME, &before.data_homes, &after.data_homes);
        changes.add_all(keys::VOLUME, &before.volumes, &after.volumes);
        changes.add(fleet_types::volumes::KEY, &after.transfers);
        Ok(self.admin.client.transact(changes.operations).await.map_err(failure)?.is_applied())
    }

    /// Lets the services start, and returns the new records.
    async fn commit(
        &self,
        loss: &Loss,
        recovery: &Recovery<'_>,
        host: &Machine,
    ) -> Result<Records> {
        let deadline = time::now() + LISTING_MAX;
        while time::now() < deadline {
            let records = self.read().await?;
            let lost = losses(&records.state, |project, id| records.template(project, id));
            let lost: BTreeSet<_> = lost
                .iter()
                .flat_map(|loss| &loss.services)
                .map(backup_planner::LostService::name)
                .collect();
            if loss.services.iter().any(|service| !lost.contains(&service.name())) {
                return Err(failure("it has got other data meanwhile, and keeps that"));
            }
            let (before, mut after) = (&records.state, records.state.clone());
            recovery.apply(&mut after, host);
            // If the host's list lacked a volume, the planner would treat it as deleted.
            let is_listed =
                recovery.volumes().iter().all(|volume| before.has_volume(&host.name, volume));
            if is_listed && self.save_state(&records, &after).await? {
                return self.read().await;
            }
            sleep(PAUSE).await;
        }
        Err(failure(format!("{} doesn't list the restored volumes", host.name)))
    }
}

/// The backups for each service. An older one never stands in for one that can't be read, unless the user names it.
async fn choose_backups(
    state: &State,
    loss: &Loss,
    request: &RestoreRequest,
    listings: &mut Listings<'_>,
) -> Result<BTreeMap<String, Vec<Saved>>> {
    let mut chosen = BTreeMap::new();
    let mut services: Vec<_> = loss.services.iter().collect();
    services.sort_by_key(|lost| !request.means(&lost.name()));
    // What the user has chosen must not come from a later backup of another service.
    let mut settled = BTreeSet::new();
    for lost in services {
        let name = lost.name();
        let is_meant = request.means(&name);
        let mut choice = if is_meant { request.choice.clone() } else { Choice::Last };
        let parts = if is_meant { lost.parts.clone() } else { &lost.parts - &settled };
        let mut names = sharing(state, &name, &parts);
        names.extend(
            of_project(state, &name).into_iter().filter(|_| matches!(choice, Choice::Id(_))),
        );
        let mut found = listings.of(state, &names).await;
        match &choice {
            Choice::Id(id) if request.name != name => {
                let moment = by_id(&found.all, id, &request.name).map_err(failure)?.rank();
                found.all.retain(|saved| saved.rank() <= moment);
                choice = Choice::At(u64::MAX);
            }
            Choice::Last | Choice::At(_) if found.lacks_last => {
                return Err(failure(found.errors.join("; ")));
            }
            _ => {}
        }
        let backups = select(&found.all, &name, &lost.machine, &parts, &choice).map_err(failure)?;
        if choice != Choice::Last {
            settled.extend(
                backups.iter().flat_map(|saved| &saved.parts).map(|(part, _)| part.clone()),
            );
        }
        chosen.insert(name, backups);
    }
    Ok(chosen)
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

//! Makes, lists and restores the backups of one service.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use engines::backups::{Repository, Restic, ServiceData, Snapshot, Work};
use engines::volumes::{Remote, Result};
use fleet_types::backups::{
    Machine, Part, Place, REPOSITORY, RepositoryRecord, SERVICE, Saved, ServiceRecord, data_host,
    size,
};
use fleet_types::{State, labels};
use planner::backups::parts;

use super::handle::{Backups, Records, failure};

/// The snapshots of the repositories that a command has read.
pub(super) type Listings = BTreeMap<Place, Result<Vec<Snapshot>>>;

impl Records {
    pub(super) fn data_of(&self, project: &str, service: &str) -> Result<ServiceData> {
        let record =
            self.state.projects.get(project).and_then(|project| project.services.get(service));
        let template = record.and_then(|record| self.template(project, &record.template));
        let template = template.ok_or_else(|| {
            failure(format!("{project}/{service} is not deployed; run \"compose create\" first"))
        })?;
        let declared = (labels::DECLARED.to_owned(), "true".to_owned());
        let own = template.volumes.iter().filter(|(_, volume)| !volume.is_external);
        let labels = own.map(|(name, volume)| {
            (name.clone(), volume.labels.clone().into_iter().chain([declared.clone()]).collect())
        });
        Ok(ServiceData {
            project: project.to_owned(),
            service: service.to_owned(),
            parts: parts(&template),
            labels: labels.collect(),
            needs_container: record
                .is_some_and(|own| own.placement.stays.is_some() && own.cron.is_none()),
            has_host_ids: template
                .request
                .get("HostConfig")
                .is_some_and(|host| host["UsernsMode"] == "host"),
        })
    }

    fn host_of(&self, project: &str, service: &str) -> Result<Machine> {
        data_host(&self.state, project, service).ok_or_else(|| {
            failure("the service has no container, or several with data of their own")
        })
    }
}

/// Whether a list has the last backup that the records know, or a later one. Some versions of restic report a short id.
pub(super) fn has_last(all: &[Saved], last: &Saved) -> bool {
    all.iter().any(|saved| saved.id.starts_with(&last.id) || saved.time > last.time)
}

/// Whether this message of restic says that there is no such repository.
fn is_missing(message: &str) -> bool {
    message.contains("does not exist") || message.contains("no such file")
}

/// Whether its host is gone, and each service that is deployed has a later backup elsewhere.
fn may_be_deleted(state: &State, place: &Place) -> bool {
    let mut last =
        fleet_types::backups::services(state).into_iter().filter_map(|service| service.last);
    place.owner.is_gone(state) && last.all(|saved| saved.place != *place)
}

/// Where the next backup of a host goes. It stays with the host that keeps its others, as long as that is up.
fn choose_place(state: &State, owner: &Machine) -> Result<Place> {
    let place = |keeper| Place { owner: owner.clone(), keeper };
    if state.backups.settings.target.is_some() {
        return Ok(place(None));
    }
    let others = state.hosts.keys().filter_map(|name| Machine::named(state, name));
    let others = others.filter(|host| host != owner && host.is_ready(state));
    // Each host takes the next by name, so that they share the load.
    let best = others.min_by_key(|host| {
        let is_new = !state.backups.repositories.contains_key(&place(Some(host.clone())).key());
        (state.is_drained(&host.name), is_new, host.name < owner.name)
    });
    best.map(|host| place(Some(host))).ok_or_else(|| {
        failure("no other host is up that could keep it; run \"portolan backup target set\"")
    })
}

impl Backups {
    pub(super) async fn save_service(
        &self,
        records: &Records,
        project: &str,
        service: &str,
    ) -> Result {
        let (state, data, host) = (
            &records.state,
            records.data_of(project, service)?,
            records.host_of(project, service)?,
        );
        let rule = state
            .projects
            .get(project)
            .and_then(|project| project.services.get(service)?.upkeep.backup.clone());
        let rule = rule.ok_or_else(|| failure("the service has no x-backup"))?;
        let (name, worker, place) =
            (data.name(), self.on(state, &host)?, choose_place(state, &host)?);
        if !state.backups.repositories.contains_key(&place.key()) {
            let (restic, target) =
                (self.open(state, &place).await?, state.backups.settings.target.as_ref());
            let key = self
                .connected(
                    &restic,
                    &place,
                    restic.create(target.map(|target| target.password.as_str())),
                )
                .await?;
            let record = RepositoryRecord { place: place.clone(), key };
            self.check_target(state).await?;
            self.update(REPOSITORY, &place.key(), |stored| *stored = record.clone()).await?;
        }
        let saved: Saved = worker.at(state, &place, Work::Save(data, rule.clone())).await.map_err(|error| {
            let advice = "If the repository is gone for good, \"portolan backup target set\" begins a new one";
            if error.0.contains("config file") && is_missing(&error.0) { failure(format!("{error}. {advice}")) } else { error }
        })?;
        self.check_target(state).await?;
        let note = |record: &mut ServiceRecord| {
            record.last = Saved { place: place.clone(), ..saved.clone() };
            record.places.insert(place.clone())
        };
        if self.update(SERVICE, &name, note).await? {
            return Ok(());
        }
        let removal = worker.at(state, &place, Work::Forget(name, rule)).await;
        removal.map_err(|error| {
            failure(format!("it is stored, but old ones can't be removed: {error}"))
        })
    }

    /// Checks the repository of a host that is gone. This may take long, so it has another folder than the lists.
    pub(super) async fn check_orphan(
        &self,
        state: &State,
        place: &Place,
        reads_all: bool,
    ) -> Result {
        let restic = Restic::open(
            Repository::of_host(&state.backups.settings, place)?,
            &self.folder.join("cluster"),
        )
        .await?;
        match self.connected(&restic, place, restic.check(reads_all)).await {
            Err(error) if is_missing(&error.0) && may_be_deleted(state, place) => Ok(()),
            result => result,
        }
    }

    /// The records must not name what is at an earlier target.
    async fn check_target(&self, before: &State) -> Result {
        let url =
            |state: &State| state.backups.settings.target.as_ref().map(|target| target.url.clone());
        if url(&self.read().await?.state) == url(before) {
            Ok(())
        } else {
            Err(failure("the target has changed meanwhile"))
        }
    }

    /// The backups of a service, the oldest first, and why repositories can't be read.
    ///
    /// The records may be older than a repository. So this also looks at that of the `last_host`, which need not exist.
    pub(super) async fn list(
        &self,
        state: &State,
        name: &str,
        last_host: Option<Machine>,
        listings: &mut Listings,
    ) -> (Vec<Saved>, Vec<String>) {
        let known = state
            .backups
            .services
            .get(name)
            .map(|record| record.places.clone())
            .unwrap_or_default();
        let likely = last_host
            .filter(|_| state.backups.settings.target.is_some())
            .map(|owner| Place { owner, keeper: None });
        let (mut all, mut errors) = (Vec::new(), Vec::new());
        for place in known.iter().chain(&likely).collect::<BTreeSet<_>>() {
            if place.is_lost(state) {
                continue;
            }
            if !listings.contains_key(place) {
                let listing = async {
                    let restic = self.open(state, place).await?;
                    self.connected(&restic, place, restic.snapshots()).await
                };
                listings.insert(place.clone(), Box::pin(listing).await);
            }
            match &listings[place] {
                Ok(found) => all.extend(
                    found
                        .iter()
                        .filter(|own| own.tags.iter().any(|tag| tag == name))
                        .map(|own| own.saved(place)),
                ),
                Err(error)
                    if known.contains(place) && !may_be_deleted(state, place)
                        || !is_missing(&error.0) =>
                {
                    errors.push(format!(
                        "the backups of {} can't be read: {error}",
                        place.owner.name
                    ));
                }
                Err(_) => {}
            }
        }
        all.sort_by_key(|saved| saved.time);
        // restic leaves out a snapshot that it can't read.
        let last = state.backups.services.get(name).map(|record| &record.last);
        if let Some(last) = last.filter(|last| {
            listings.get(&last.place).is_some_and(Result::is_ok) && !has_last(&all, last)
        }) {
            errors.push(format!(
                "the backup of {} is missing or damaged",
                fleet_types::date(last.time)
            ));
        }
        (all, errors)
    }

    /// Restores a backup where the service is. Only data that the service has now is written, whatever the backup names.
    pub(super) async fn restore_service(
        &self,
        records: &Records,
        name: &str,
        id: &str,
    ) -> Result<Vec<String>> {
        let (state, (project, service)) =
            (&records.state, name.split_once('/').unwrap_or_default());
        let (mut data, host) =
            (records.data_of(project, service)?, records.host_of(project, service)?);
        let worker = self.on(state, &host)?;
        let (all, errors) = self.list(state, name, Some(host.clone()), &mut Listings::new()).await;
        let missing = || {
            failure(errors.first().cloned().unwrap_or_else(|| format!("{name} has no backup {id}")))
        };
        let saved = all.into_iter().find(|saved| saved.id == id).ok_or_else(missing)?;
        let is_its = |part: &Part| {
            matches!(part, Part::Anonymous(_) | Part::Output) || data.parts.contains(part)
        };
        if let Some((part, _)) = saved.parts.iter().find(|(part, _)| !is_its(part)) {
            return Err(failure(format!(
                "the backup has {part}, which {name} no longer mounts; mount it again, or use restic"
            )));
        }
        let free = Remote::new(Arc::clone(&self.engines), &host.name).free_bytes().await?;
        if free < saved.bytes() {
            return Err(failure(format!(
                "the backup has {}, and {} has only {} free",
                size(saved.bytes()),
                host.name,
                size(free)
            )));
        }
        data.parts = saved.parts.into_iter().map(|(part, _)| part).collect();
        let notes: Vec<String> =
            worker.at(state, &saved.place, Work::Restore(data, saved.id)).await?;
        Ok(notes.iter().map(|note| format!("On {}, {note}.", host.name)).collect())
    }
}

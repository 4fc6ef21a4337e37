//! The versions of a project, and the way back to one (pure).
//!
//! A version is *good* if its deployment didn't fail, if the cluster completed it later, or if it had run well before. Without a
//! number, `rollback` chooses the last good version that differs from what runs. If the newest version or its last update has
//! failed, it chooses the last good one even if that already runs. A build that was rolled back returns only with a new build.

use std::collections::{BTreeMap, BTreeSet};

use fleet_types::images::KeptImages;
use fleet_types::{Goal, Image, Project, Service, Version, Volume};
use record::{Raw, Record as _};
use serde::{Deserialize, Serialize};

use super::change::{Given, blob_id};
use super::refusal::{Refusal, refuse};

/// Maximum number of versions of a project.
const VERSIONS_MAX: usize = 10;
/// Maximum number of changed services that a version names.
const CHANGES_MAX: usize = 20;

/// The blob of a [`Version`].
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Edition {
    /// The services, without what commands have asked of them.
    pub services: BTreeMap<String, Service>,
    volumes: BTreeMap<String, Volume>,
}

/// Decodes the blob of a version.
pub fn edition(blob: &Raw) -> Option<Edition> {
    Edition::decode(&blob.0).ok()
}

/// A service without what commands have asked of it.
fn defined(service: &Service) -> Service {
    Service {
        replicas: service.upkeep.autoscale.map_or(service.replicas, |rule| rule.min),
        is_singleton: service.is_declared_singleton(),
        is_singleton_implied: false,
        goal: Goal::Running,
        skipped: BTreeSet::new(),
        started: 0,
        restarted: 0,
        recreated: 0,
        restored_on: None,
        restored_copy: None,
        release: None,
        previous: None,
        has_worked: false,
        is_restoring: false,
        is_restored: false,
        setback: None,
        ..service.clone()
    }
}

/// Whether two services come from the same lines of a file, and have the same image.
pub fn is_same(one: Option<&Service>, other: Option<&Service>) -> bool {
    let essence = |service: &Service| Service {
        image: Image::default(),
        credentials: None,
        secrets: None,
        variables: None,
        // Earlier releases don't set this, and the template has the hook.
        has_pre_stop: false,
        tree_contents: BTreeMap::new(),
        tree_credentials: BTreeMap::new(),
        names_database: false,
        // Earlier releases don't set this either, and it follows from the template.
        peer_traits: None,
        ..defined(service)
    };
    one.map(essence) == other.map(essence)
}

impl Edition {
    fn of(project: &Project) -> Self {
        let lasting = project.services.iter().filter(|(_, service)| service.one_off_of.is_none());
        let services = lasting.map(|(name, service)| (name.clone(), defined(service))).collect();
        Self { services, volumes: project.volumes.clone() }
    }

    fn read(version: &Version, given: &Given<'_>) -> Option<Self> {
        Self::decode(&(given.blob)(&version.blob)?.0).ok()
    }

    fn is_job(&self, name: &str) -> bool {
        self.services.values().any(|service| service.awaits_end_of(name))
    }

    /// Takes the numbers of copies that `scale` has changed since the `newest` version.
    fn keep_scale(&mut self, newest: &Self, present: &Self) {
        for (name, service) in &mut self.services {
            let Some((written, now)) = newest.services.get(name).zip(present.services.get(name))
            else {
                continue;
            };
            if written.replicas != now.replicas {
                service.follow_scale(now.replicas);
            }
        }
    }

    /// The services that differ from those of another edition.
    fn changes<'a>(&'a self, other: &'a Self) -> BTreeSet<&'a String> {
        let names = self.services.keys().chain(other.services.keys());
        names.filter(|name| !is_same(self.services.get(*name), other.services.get(*name))).collect()
    }
}

/// Adds the project as it is to its history, unless that has it already. Returns the new blob with its id.
pub(super) fn record(
    project: &mut Project,
    restores: Option<u64>,
    given: &Given<'_>,
) -> Option<(String, Raw)> {
    let restored = project.history.iter().find(|version| Some(version.number) == restores);
    let restored = restored.and_then(|version| Edition::read(version, given)).unwrap_or_default();
    let written = restored.services.into_iter().map(|(name, service)| (name, service.replicas));
    let (mut new, last) = (Edition::of(project), project.history.last_mut());
    // What `scale` has set is no part of a version that `rollback` makes.
    for (name, replicas) in written {
        new.services.entry(name).and_modify(|service| service.replicas = replicas);
    }
    let old = last.as_deref().and_then(|version| Edition::read(version, given)).unwrap_or_default();
    let (mut changed, number) =
        (new.changes(&old), last.as_deref().map_or(0, |version| version.number) + 1);
    // A rollback makes a version even if no service differs, so that its outcome is not that of the version it leaves.
    let is_repeated =
        |last: &Version| restores.is_none_or(|own| own == last.number || restores == last.restores);
    if changed.is_empty() && last.as_deref().is_none_or(is_repeated) {
        // The same version gets another try.
        let is_tried = project.services.values().all(|service| service.setback.is_none());
        last?.failure.take_if(|_| is_tried);
        return None;
    }
    // A change that was rolled back is a change again, although the failed version has it too.
    if last.is_some_and(|last| last.failure.is_some()) {
        changed.extend(new.services.keys().filter(|name| {
            project.services.get(*name).and_then(Service::release_revision)
                == Some(project.revision)
        }));
    }
    let image = |name: &&String| {
        ((*name).clone(), new.services.get(*name).map(|service| service.image.name.clone()))
    };
    let raw = Raw::of(&new);
    let blob = blob_id(&project.salt, &raw);
    project.history.push(Version {
        number,
        at: given.now,
        blob: blob.clone(),
        changes: changed.iter().take(CHANGES_MAX).map(image).collect(),
        change_count: changed.len(),
        restores,
        ..Version::default()
    });
    if project.history.len() > VERSIONS_MAX {
        // Failed versions don't push out the last one that has worked.
        let is_last_good = project.history[1..VERSIONS_MAX].iter().all(Version::has_failed);
        project.history.remove(usize::from(is_last_good));
    }
    let earlier = project.history.iter().filter_map(|version| Edition::read(version, given));
    let services = earlier.chain([new]).flat_map(|edition| edition.services.into_values());
    project.kept_blobs = project.history.iter().map(|version| version.blob.clone()).collect();
    for service in services {
        project.kept_blobs.extend(service.blobs().map(str::to_owned));
    }
    Some((blob, raw))
}

/// The images of the project and of all its versions.
pub fn kept_images<'a>(project: &Project, blob: impl Fn(&str) -> Option<&'a Raw>) -> KeptImages {
    let mut kept = KeptImages::default();
    for service in project.services.values() {
        kept.add_name(&service.image.name);
        [service]
            .into_iter()
            .chain(service.previous.as_deref())
            .for_each(|service| kept.add(&service.image));
    }
    for version in &project.history {
        match blob(&version.blob).and_then(|raw| Edition::decode(&raw.0).ok()) {
            Some(edition) => edition.services.values().for_each(|service| kept.add(&service.image)),
            None => kept.is_incomplete = true,
        }
    }
    kept.log_id = project.log_id();
    kept
}

/// Gives the project the services of an earlier version, and returns its number. Jobs stay as they are,
/// because an old migration can't undo a new one.
pub(super) fn restore(
    project: &mut Project,
    number: Option<u64>,
    given: &Given<'_>,
) -> Result<u64, Refusal> {
    let present = Edition::of(project);
    let (number, wanted) = choose(project, &present, number, given)?;
    let is_job = |name: &str| present.is_job(name) || wanted.is_job(name);
    for name in wanted.changes(&present).into_iter().filter(|name| !is_job(name)) {
        let old = project.services.remove(name).unwrap_or_default();
        let Some(service) = wanted.services.get(name) else { continue };
        let mut restored = Service {
            skipped: service.depends_on.keys().filter(|other| is_job(other)).cloned().collect(),
            started: project.revision,
            restarted: old.restarted,
            recreated: old.recreated,
            restored_on: old.restored_on.clone(),
            restored_copy: old.restored_copy,
            is_restoring: true,
            is_restored: true,
            ..service.clone()
        };
        restored.keep_count(&old);
        project.purged.remove(name);
        project.services.insert(name.clone(), restored);
    }
    for service in project.services.values_mut() {
        service.setback = None;
    }
    // A volume that the project has given up since must not become its own again.
    for (name, volume) in wanted.volumes {
        project.volumes.entry(name).or_insert(volume);
    }
    Ok(number)
}

fn choose(
    project: &Project,
    present: &Edition,
    number: Option<u64>,
    given: &Given<'_>,
) -> Result<(u64, Edition), Refusal> {
    let newest = project
        .history
        .last()
        .and_then(|version| Edition::read(version, given))
        .unwrap_or_default();
    let read = |version: &Version| {
        let mut edition = Edition::read(version, given)?;
        edition.keep_scale(&newest, present);
        Some((version.number, edition))
    };
    if let Some(number) = number {
        let found = project.history.iter().find(|version| version.number == number).and_then(read);
        return found.map_or_else(
            || {
                refuse(format!(
                    "the project has no version {number}; \"compose history\" lists them"
                ))
            },
            Ok,
        );
    }
    let differs = |(_, edition): &(u64, Edition)| {
        edition
            .changes(present)
            .into_iter()
            .any(|service| !present.is_job(service) && !edition.is_job(service))
    };
    // After a failure, the last good version is meant, even if the fleet has gone back to it by itself.
    let follows_failure =
        project.history.last().is_some_and(|last| last.has_failed() || last.failure.is_some());
    let good = project.history.iter().rev().filter(|version| !version.has_failed());
    let found = good.filter_map(read).find(|version| follows_failure || differs(version));
    let none = "the project has no other version that has worked; \"compose history\" lists all";
    found.map_or_else(|| refuse(none.to_owned()), Ok)
}

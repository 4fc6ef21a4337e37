//! Decides what a snapshot must not take back when it is restored into a running fleet (pure).
//!
//! A snapshot has no volumes. Its records would describe disks that have changed since: another copy may lead, and
//! the data may have another host or another name. So a project with such data stays as it is, unless the restore
//! changes nothing for its replicating services. So does a project that the snapshot lacks, because its containers would be
//! removed. `x-store` and the records of volumes always stay.
//!
//! The command names the projects that stay. A new cluster that has never had a project takes all of the snapshot.

use std::collections::{BTreeMap, BTreeSet};

use fleet_types::{CopyData, Instance, Service, State, keys, project_store, volumes};

/// What a restore leaves as it is.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Kept {
    /// The projects.
    pub projects: BTreeSet<String>,
    /// The keys, without the prefix of reserved ones. A name that ends with a slash stands for all keys below it.
    pub keys: BTreeSet<String>,
}

/// `saved` has the records of the snapshot.
pub fn kept(present: &State, saved: &State) -> Kept {
    let owners = present.volumes.values().map(|record| &record.project);
    let known = present.projects.keys().chain(owners.filter(|name| !name.is_empty()));
    let projects: BTreeSet<_> = known
        .chain(present.standbys.keys())
        .chain(saved.projects.keys())
        .filter(|name| is_newer(present, saved, name) || has_gone_on(present, saved, name))
        .cloned()
        .collect();

    // These records describe the hosts and their disks, which no restore changes.
    let of_disks = [volumes::KEY, keys::HOST, keys::LIVE, keys::LOST];
    let mut names = BTreeSet::from(of_disks.map(str::to_owned));
    if !present.standbys.is_empty() || !saved.standbys.is_empty() {
        names.extend([keys::STANDBY, keys::STANDBY_REPORT].map(str::to_owned));
    }
    names.extend(present.volumes.keys().map(|volume| format!("{}{volume}", keys::VOLUME)));

    let hosts: BTreeSet<_> = [present, saved].into_iter().flat_map(hosts_in).collect();
    for project in &projects {
        names.extend(records_of(project, &hosts));
        for volume in volumes_of(saved, project) {
            names.insert(format!("{}{volume}", keys::VOLUME));
        }
    }

    // The reports in the snapshot may name a former primary.
    for project in present.projects.keys().filter(|name| !replicating(present, name).is_empty()) {
        names.extend(hosts.iter().map(|host| format!("{}{host}/{project}", keys::STATUS)));
    }

    let of_scheduler = names.iter().map(|name| keys::full(name));
    Kept { projects, keys: of_scheduler.chain([project_store::ALL.to_owned()]).collect() }
}

fn is_newer(present: &State, saved: &State, name: &str) -> bool {
    present.projects.contains_key(name) && !saved.projects.contains_key(name)
}

/// Whether the records of the snapshot could lead a project to older data than it has.
fn has_gone_on(present: &State, saved: &State, name: &str) -> bool {
    // The record of a standby describes disks too, and has to fit the services and the home host.
    let [now, then] = [present, saved]
        .map(|state| state.standby(name).map(|own| (own.id, own.epoch, &own.parts, &own.users)));
    let is_known = present.projects.contains_key(name) || present.standbys.contains_key(name);
    if is_known && now != then {
        return true;
    }

    // A conversion has given the data another name.
    let has_other = |one: &State, other: &State| {
        let mut owned = one.volumes.iter().filter(|(_, record)| record.project == name);
        owned.any(|(volume, _)| !other.volumes.contains_key(volume))
    };
    let is_renamed = has_other(present, saved) && has_other(saved, present);

    let recorded = || {
        let all = volumes_of(present, name).chain(volumes_of(saved, name));
        all.filter_map(|volume| Some((volume, present.volumes.get(volume)?)))
    };
    let has_moved = recorded()
        .any(|(volume, record)| saved.volumes.get(volume).is_some_and(|old| old.id != record.id));
    if is_renamed || has_moved || present.has_moved_replica_data(saved, name) {
        return true;
    } else if !replicating(present, name).is_empty() {
        return !has_same_copies(present, saved, name);
    }

    let has_replicated = !replicating(saved, name).is_empty();
    recorded().any(|(_, record)| has_replicated || record.data != CopyData::default())
}

fn replicating<'a>(state: &'a State, project: &str) -> BTreeMap<&'a String, &'a Service> {
    let services = state.projects.get(project).into_iter().flat_map(|record| &record.services);
    services.filter(|(_, service)| service.is_replicating()).collect()
}

/// Whether the snapshot has the present replicating services of a project, with the very same containers.
fn has_same_copies(present: &State, saved: &State, project: &str) -> bool {
    let is_settled = |service: &Service| !service.is_changing() && service.restored_copy.is_none();
    let is_same_service = |one: &&Service, other: &&Service| {
        one.template == other.template
            && one.replicas == other.replicas
            && one.goal == other.goal
            && one.primary == other.primary
            && is_settled(one)
            && is_settled(other)
    };
    let is_same_copy = |one: &&Instance, other: &&Instance| {
        one.incarnation == other.incarnation
            && one.spec.template == other.spec.template
            && one.wanted == other.wanted
            && one.is_superseded == other.is_superseded
    };

    let services = [present, saved].map(|state| replicating(state, project));
    let copies = [present, saved].map(|state| copies_of(state, project));
    are_alike(&services, is_same_service) && are_alike(&copies, is_same_copy)
}

/// The instances of a project that are not those of an ordinary service, by their hosts and names.
fn copies_of<'a>(state: &'a State, project: &str) -> BTreeMap<[&'a String; 2], &'a Instance> {
    let is_ordinary = |instance: &Instance| {
        let service =
            state.projects.get(project).and_then(|own| own.services.get(&instance.service));
        service.is_some_and(|service| !service.is_replicating())
    };

    let mut found = BTreeMap::new();
    for (host, assignment) in state.assignments.get(project).into_iter().flatten() {
        let copies = assignment.instances.iter().filter(|(_, instance)| !is_ordinary(instance));
        found.extend(copies.map(|(name, instance)| ([host, name], instance)));
    }
    found
}

fn are_alike<K: Ord, V>(maps: &[BTreeMap<K, V>; 2], is_same: impl Fn(&V, &V) -> bool) -> bool {
    let [one, other] = maps;
    one.keys().eq(other.keys()) && one.values().zip(other.values()).all(|(a, b)| is_same(a, b))
}

/// The volumes that a project owns or mounts.
fn volumes_of<'a>(state: &'a State, project: &'a str) -> impl Iterator<Item = &'a String> {
    let owned = state.volumes.iter().filter(move |(_, record)| record.project == project);
    let mounted = state.projects.get(project).into_iter().flat_map(|record| record.volumes.keys());
    owned.map(|(name, _)| name).chain(mounted)
}

fn hosts_in(state: &State) -> impl Iterator<Item = &String> {
    state.hosts.keys().chain(state.assignments.values().flat_map(|all| all.keys()))
}

fn records_of(project: &str, hosts: &BTreeSet<&String>) -> Vec<String> {
    use keys::{ASSIGN, HOME, IMAGES, JOURNAL, PINNED, PROGRESS, PROJECT, SECRET, STATUS};

    let own = [PROJECT, IMAGES, PINNED, SECRET, HOME, PROGRESS, JOURNAL];
    let mut names: Vec<_> = own.iter().map(|kind| format!("{kind}{project}")).collect();
    names.push(format!("{}{project}/", keys::BLOB));
    for host in hosts {
        names.extend([ASSIGN, STATUS].map(|kind| format!("{kind}{host}/{project}")));
    }
    names
}

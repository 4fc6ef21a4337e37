//! The work that backups need, and when it is due (pure). Times are in seconds.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use super::records::{Attempts, Machine, Place};
use crate::state::State;

const DAY: u64 = 24 * 3600;
/// How long a new job waits, and one whose basis has changed. A new database has its files by then.
const SETTLING: u64 = 60;
/// The longest pause after a failure.
const RETRY_MAX: u64 = 300;
/// A job is late if it has not succeeded for two intervals and this time.
const LATE: u64 = 600;

/// What a [`Job`] does. A repository without a place is that of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Task {
    /// Backs up the second, a service of the first.
    Service(String, String),
    /// Backs up the cluster.
    Cluster,
    /// Deletes the data that no backup needs.
    Prune(Option<Place>),
    /// Reads data back.
    Check(Option<Place>),
    /// Deletes a host's working copies, except those of these services.
    Tidy(Machine, BTreeSet<String>),
}

/// Work that is repeated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Job {
    /// What it does.
    pub task: Task,
    /// The host that does it; `None` for the leader. Each does one job at a time.
    pub worker: Option<String>,
    /// The time between two runs.
    pub every: u64,
    /// A text that changes when the job has to run early. If it is empty, even the first run waits for `every`.
    pub basis: String,
}

impl fmt::Display for Task {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let owner = |place: &Option<Place>| match place {
            Some(Place { owner, keeper: Some(keeper) }) => {
                format!("{} on {}", owner.name, keeper.name)
            }
            Some(Place { owner, .. }) => owner.name.clone(),
            None => "the cluster".to_owned(),
        };
        match self {
            Self::Service(project, service) => write!(f, "the backup of {project}/{service}"),
            Self::Cluster => f.write_str("the backup of the cluster"),
            Self::Prune(place) => write!(f, "the pruning of the backups of {}", owner(place)),
            Self::Check(place) => write!(f, "the check of the backups of {}", owner(place)),
            Self::Tidy(host, _) => write!(f, "the removal of working copies on {}", host.name),
        }
    }
}

impl Job {
    /// Whether it should begin now.
    pub fn is_due(&self, attempts: &Attempts, now: u64) -> bool {
        let (last, pause) = if attempts.requested > attempts.answered {
            return true;
        } else if attempts.basis != self.basis {
            (attempts.ended.max(attempts.since), self.every.min(SETTLING))
        } else if attempts.failure.is_some() {
            // A check reads much, so it is not repeated every few minutes.
            (
                attempts.ended,
                if self.basis.is_empty() { self.every / 24 } else { self.every.min(RETRY_MAX) },
            )
        } else {
            (attempts.succeeded.unwrap_or(attempts.since), self.every)
        };
        // A clock that was wrong must not hold the job back.
        now.abs_diff(last) >= pause
    }

    pub(super) fn is_late(&self, attempts: &Attempts, now: u64) -> bool {
        let waited = now.saturating_sub(attempts.succeeded.unwrap_or(attempts.since));
        waited > self.every.saturating_mul(2).saturating_add(LATE)
    }
}

/// The one machine with the data of a service. `None` if there is none yet, or if each copy has its own.
pub fn data_host(state: &State, project: &str, name: &str) -> Option<Machine> {
    let record = state.projects.get(project)?;
    let placement = &record.services.get(name)?.placement;
    let machine = |name: &String, id: &Option<String>| match id {
        Some(id) => Some(Machine { name: name.clone(), id: id.clone() }),
        None => Machine::named(state, name),
    };
    let mut copies =
        state.assignments.get(project).into_iter().flatten().flat_map(|(host, all)| {
            let own = all
                .instances
                .values()
                .filter(|copy| copy.service == name && !copy.wanted.is_leaving());
            own.map(move |copy| (host, copy))
        });
    let first = copies.next();
    if placement.stays.is_some() && copies.any(|(_, copy)| copy.run.is_none()) {
        None
    } else if let Some(volume) =
        placement.volumes.iter().find_map(|volume| state.volumes.get(volume))
    {
        Some(Machine { name: volume.host.clone(), id: volume.id.clone() })
    } else if placement.home.is_some() {
        machine(&record.home, &record.home_id)
    } else {
        first.and_then(|(host, copy)| machine(host, &copy.host_id))
    }
}

/// All jobs, by the names of their [`Attempts`].
pub fn jobs(state: &State) -> BTreeMap<String, Job> {
    let url = state.backups.settings.target.as_ref().map(|target| target.url.as_str());
    let (mut jobs, mut of_host) = (BTreeMap::new(), BTreeMap::<Machine, BTreeSet<String>>::new());
    for (project, record) in state.projects.iter().filter(|(_, record)| !record.is_ending) {
        for (name, service) in &record.services {
            let Some(rule) = &service.upkeep.backup else { continue };
            let host = data_host(state, project, name).unwrap_or_default();
            let stored = state.backups.services.get(&format!("{project}/{name}"));
            let is_lost = stored.is_some_and(|stored| stored.last.place.is_lost(state));
            let (task, basis) = (
                Task::Service(project.clone(), name.clone()),
                format!("{} {} {is_lost}", host.id, url.unwrap_or_default()),
            );
            jobs.insert(
                format!("service/{project}/{name}"),
                Job { task, worker: Some(host.name.clone()), every: rule.every, basis },
            );
            of_host.entry(host).or_default().insert(format!("{project}/{name}"));
        }
    }
    let mut repositories = Vec::new();
    if url.is_some() {
        jobs.insert(
            "cluster".to_owned(),
            Job { task: Task::Cluster, worker: None, every: DAY, basis: fingerprint(state) },
        );
        repositories.push(("cluster", None));
    }
    for (key, record) in &state.backups.repositories {
        let owner = &record.place.owner;
        if !record.place.is_lost(state) {
            repositories.push((key, Some(record.place.clone())));
        }
        if owner.is_gone(state) {
            continue;
        }
        let kept = of_host.get(owner).cloned().unwrap_or_default();
        let (basis, task) = (format!("{kept:?}"), Task::Tidy(owner.clone(), kept));
        jobs.insert(
            format!("tidy/{}", owner.id),
            Job { task, worker: Some(owner.name.clone()), every: DAY, basis },
        );
    }
    for (key, place) in repositories {
        let is_orphan = place.as_ref().is_some_and(|place| place.owner.is_gone(state));
        let worker = place.as_ref().filter(|_| !is_orphan).map(|place| place.owner.name.clone());
        let job = |task, every| Job { task, worker: worker.clone(), every, basis: String::new() };
        if !is_orphan {
            jobs.insert(format!("prune/{key}"), job(Task::Prune(place.clone()), DAY));
        }
        jobs.insert(format!("check/{key}"), job(Task::Check(place), 7 * DAY));
    }
    jobs
}

/// Changes with the projects, the hosts and the places of data. Another release may compute another one, which costs one backup.
fn fingerprint(state: &State) -> String {
    let mut hasher = DefaultHasher::new();
    state.backups.settings.target.as_ref().map(|target| &target.url).hash(&mut hasher);
    state.projects.iter().for_each(|(name, project)| (name, project.revision).hash(&mut hasher));
    state.hosts.values().for_each(|host| host.id.hash(&mut hasher));
    state.settings.iter().for_each(|(name, settings)| (name, &settings.labels).hash(&mut hasher));
    state.volumes.iter().for_each(|(name, volume)| (name, &volume.id).hash(&mut hasher));
    state
        .backups
        .services
        .iter()
        .for_each(|(name, service)| (name, service.places.len()).hash(&mut hasher));
    format!("{:x}", hasher.finish())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_job_is_due_after_its_interval_a_failure_or_a_change() {
        let job = Job { task: Task::Cluster, worker: None, every: 3600, basis: "a".into() };
        let new = Attempts { since: 10_000, ..Attempts::default() };
        let done =
            Attempts { ended: 10_010, succeeded: Some(10_000), basis: "a".into(), ..new.clone() };
        for (attempts, expected) in [
            (Attempts { requested: 1, ..done.clone() }, 10_000),
            (Attempts { failure: Some(String::new()), ..done.clone() }, 10_310),
            (Attempts { basis: "b".into(), ..done.clone() }, 10_070),
            (Attempts { succeeded: Some(99_000), ..done.clone() }, 10_000),
            (done.clone(), 13_600),
            (new, 10_060),
        ] {
            assert_eq!(
                (10_000..20_000).find(|now| job.is_due(&attempts, *now)),
                Some(expected),
                "{attempts:?}"
            );
        }
        assert!(!job.is_late(&done, 17_800) && job.is_late(&done, 17_801));
    }
}

//! The work that backups need, and when it is due (pure). Times are in seconds.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::copies::{copies_to_save, copy_to_restore};
use super::records::{Attempts, Machine, Method, Place, Records, Test};
use crate::state::State;

const DAY: u64 = 24 * 3600;
/// How long a new job waits, and one whose basis has changed. A new database has its files by then.
const SETTLING: u64 = 60;
/// The shortest pause between two backups of the cluster. With the time to notice a change and to save it, that makes a minute.
const CLUSTER_PAUSE: u64 = 40;
/// The same if only keys of clients have changed. Those may change all the time, and each backup has all of them.
const KEYS_PAUSE: u64 = 150;
/// In the basis of the cluster's backup, the hash of the keys follows this sign.
const BEFORE_KEYS: char = ' ';
/// The cluster's repository is also pruned after so many backups, so that changing keys don't fill the target.
const BACKUPS_A_PRUNE: u64 = 50;
const WEEK: u64 = 7 * DAY;
/// The longest pause after a failed backup, and after one that stops its service.
const RETRY_MAX: u64 = 300;
const STOPPING_RETRY_MAX: u64 = 3600;
/// A job is late if it has not succeeded for two intervals and this time.
const LATE: u64 = 600;

/// What a [`Job`] does. A repository without a place is that of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Task {
    /// Backs up the second, a service of the first.
    Service(String, String),
    /// Tests the last backup of the service with this full name.
    Test(String),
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
    /// The pause after a failure.
    pub retry: u64,
    /// A text that changes when the job has to run early. If it is empty, even the first run waits for `every`.
    pub basis: String,
}

impl fmt::Display for Task {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let owner = |place: &Option<Place>| match place {
            Some(Place { owner, keeper: Some(keeper), .. }) => {
                format!("{} on {}", owner.name, keeper.name)
            }
            Some(Place { owner, .. }) => owner.name.clone(),
            None => "the cluster".to_owned(),
        };
        match self {
            Self::Service(project, service) => write!(f, "the backup of {project}/{service}"),
            Self::Test(name) => write!(f, "the test of the backup of {name}"),
            Self::Cluster => f.write_str("the backup of the cluster"),
            Self::Prune(place) => write!(f, "the pruning of the backups of {}", owner(place)),
            Self::Check(place) => write!(f, "the check of the backups of {}", owner(place)),
            Self::Tidy(host, _) => write!(f, "the removal of working copies on {}", host.name),
        }
    }
}

impl Job {
    fn new(task: Task, worker: Option<&Machine>, every: u64, basis: String) -> Self {
        // A check reads much, so it is not repeated every few minutes.
        let retry = if basis.is_empty() { every / 24 } else { every.min(RETRY_MAX) };
        Self { task, worker: worker.map(|host| host.name.clone()), every, retry, basis }
    }

    /// Whether it should begin now.
    pub fn is_due(&self, attempts: &Attempts, now: u64) -> bool {
        let (last, pause) = if attempts.requested > attempts.answered {
            return true;
        } else if attempts.basis != self.basis {
            let pause = if self.task != Task::Cluster || attempts.ended == 0 {
                SETTLING
            } else if without_keys(&attempts.basis) == without_keys(&self.basis) {
                KEYS_PAUSE
            } else {
                CLUSTER_PAUSE
            };
            (attempts.ended.max(attempts.since), self.every.min(pause))
        } else if attempts.failure.is_some() {
            (attempts.ended, self.retry)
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

fn without_keys(basis: &str) -> &str {
    basis.split_once(BEFORE_KEYS).map_or(basis, |(records, _)| records)
}

/// The one machine with the data of a service. `None` if there is none yet, or if each copy has its own paths or
/// anonymous volumes. With named volumes for each copy, it is that of the copy which a restore would use.
pub fn data_host(state: &State, project: &str, name: &str) -> Option<Machine> {
    let record = state.projects.get(project)?;
    let service = record.services.get(name)?;
    if service.has_copy_volumes() {
        return copy_to_restore(state, &format!("{project}/{name}")).map(|copy| copy.host);
    }
    let placement = &service.placement;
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

/// The same for the service with the name `PROJECT/SERVICE`.
pub fn host_of(state: &State, name: &str) -> Option<Machine> {
    name.split_once('/').and_then(|(project, service)| data_host(state, project, service))
}

/// The machine that makes the next backup of `PROJECT/SERVICE`.
pub fn saving_host(state: &State, name: &str) -> Option<Machine> {
    let of_copy = match copies_to_save(state, name) {
        Ok(copies) => copies.into_iter().next().map(|copy| copy.host),
        // The last one keeps its working copy meanwhile.
        Err(_) => state.backups.services.get(name).map(|record| record.last.place.owner.clone()),
    };
    of_copy.or_else(|| host_of(state, name))
}

/// All jobs, by the names of their [`Attempts`]. A drill has none.
pub fn jobs(state: &State) -> BTreeMap<String, Job> {
    let mut jobs = BTreeMap::new();
    if state.backups.settings.is_drill {
        return jobs;
    }
    let of_host = add_service_jobs(state, &mut jobs);
    let seldom = |task, worker, every| Job::new(task, worker, every, String::new());
    if state.backups.settings.target.is_some() {
        let Records { fingerprint, keys_hash, settings, .. } = &state.backups;
        let basis = format!("{fingerprint}{BEFORE_KEYS}{keys_hash:x}");
        jobs.insert("cluster".to_owned(), Job::new(Task::Cluster, None, DAY, basis));
        let mut prune = seldom(Task::Prune(None), None, DAY);
        if let rounds @ 1.. = settings.history().last / BACKUPS_A_PRUNE {
            prune.basis = rounds.to_string();
        }
        jobs.insert("prune/cluster".to_owned(), prune);
        jobs.insert("check/cluster".to_owned(), seldom(Task::Check(None), None, WEEK));
    }
    for (key, record) in &state.backups.repositories {
        let place = &record.place;
        let owner = Some(&place.owner).filter(|owner| !owner.is_gone(state));
        if let Some(owner) = owner {
            let kept = of_host.get(owner).cloned().unwrap_or_default();
            let basis = format!("{kept:?}");
            let job = Job::new(Task::Tidy(owner.clone(), kept), Some(owner), DAY, basis);
            jobs.insert(format!("tidy/{}", owner.id), job);
        }
        if place.is_writable(state) {
            jobs.insert(
                format!("prune/{key}"),
                seldom(Task::Prune(Some(place.clone())), owner, DAY),
            );
        }
        if !place.is_lost(state) && (!record.is_closed || place.is_needed(state)) {
            jobs.insert(
                format!("check/{key}"),
                seldom(Task::Check(Some(place.clone())), owner, WEEK),
            );
        }
    }
    jobs
}

/// Returns the services with backups on each host.
fn add_service_jobs(
    state: &State,
    jobs: &mut BTreeMap<String, Job>,
) -> BTreeMap<Machine, BTreeSet<String>> {
    let url = state.backups.settings.target.as_ref().map_or("", |target| &target.url);
    let mut of_host = BTreeMap::<_, BTreeSet<_>>::new();
    for (project, record) in state.projects.iter().filter(|(_, record)| !record.is_ending) {
        for (service, own) in &record.services {
            let Some(rule) = &own.upkeep.backup else { continue };
            let name = format!("{project}/{service}");
            let host = saving_host(state, &name).unwrap_or_default();
            // Another copy has the same data, so it needs no early backup.
            let id = if own.has_copy_volumes() { "" } else { &host.id };
            let stored = state.backups.services.get(&name);
            let is_lost = stored.is_some_and(|stored| stored.last.place.is_lost(state));
            let task = Task::Service(project.clone(), service.clone());
            let mut job = Job::new(task, Some(&host), rule.every, format!("{id} {url} {is_lost}"));
            if rule.method == Method::Stop {
                job.retry = rule.every.min(STOPPING_RETRY_MAX);
            }
            jobs.insert(format!("service/{name}"), job);
            if stored.is_some() && rule.test != Some(Test::Off) {
                let job = Job::new(Task::Test(name.clone()), Some(&host), WEEK, String::new());
                jobs.insert(format!("test/{name}"), job);
            }
            of_host.entry(host).or_default().insert(name);
        }
    }
    of_host
}

/// The jobs that run together with one that is due, and that one.
///
/// These are the backups of its project that are due too. A backup on its schedule also takes along those that run at least
/// as often, so that they never drift apart.
pub fn together(
    state: &State,
    jobs: &BTreeMap<String, Job>,
    name: &str,
    now: u64,
) -> BTreeMap<String, Job> {
    let Some(job) = jobs.get(name) else { return BTreeMap::new() };
    let mut all = BTreeMap::from([(name.to_owned(), job.clone())]);
    let Task::Service(project, _) = &job.task else { return all };
    let prefix = format!("service/{project}/");
    let of_project = jobs.range(prefix.clone()..).take_while(|(name, _)| name.starts_with(&prefix));
    let known =
        of_project.filter_map(|(name, job)| Some((name, job, state.backups.attempts.get(name)?)));
    let scheduled = known.clone().filter(|(_, job, attempts)| {
        job.is_due(attempts, now)
            && attempts.failure.is_none()
            && attempts.requested <= attempts.answered
    });
    let longest = scheduled.map(|(_, job, _)| job.every).max().unwrap_or(0);
    for (name, job, attempts) in known {
        if job.is_due(attempts, now) || job.every <= longest && attempts.failure.is_none() {
            all.insert(name.clone(), job.clone());
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_job_is_due_after_its_interval_a_failure_or_a_change() {
        let job = Job::new(Task::Cluster, None, 3600, "a".into());
        let new = Attempts { since: 10_000, ..Attempts::default() };
        let done =
            Attempts { ended: 10_010, succeeded: Some(10_000), basis: "a".into(), ..new.clone() };
        for (attempts, expected) in [
            (Attempts { requested: 1, ..done.clone() }, 10_000),
            (Attempts { failure: Some(String::new()), ..done.clone() }, 10_310),
            (Attempts { basis: "b".into(), ..done.clone() }, 10_050),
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

    /// How long after its last run a job of the cluster is due, once the state has changed.
    fn pause_after(name: &str, change: impl FnOnce(&mut Records)) -> Option<u64> {
        let mut state = State::default();
        state.backups.settings.target = Some(crate::backups::Target::default());
        let basis = jobs(&state)[name].basis.clone();
        let done = Attempts { ended: 1, succeeded: Some(1), basis, ..Attempts::default() };
        change(&mut state.backups);
        let job = &jobs(&state)[name];
        (0..=DAY).find(|pause| job.is_due(&done, 1 + pause))
    }

    #[test]
    fn changed_keys_are_backed_up_within_minutes() {
        assert_eq!(pause_after("cluster", |_| {}), Some(DAY));
        assert_eq!(pause_after("cluster", |records| records.keys_hash = 1), Some(KEYS_PAUSE));
        let change_both = |records: &mut Records| {
            records.keys_hash = 1;
            records.fingerprint = "a".into();
        };
        assert_eq!(pause_after("cluster", change_both), Some(CLUSTER_PAUSE));
    }

    #[test]
    fn many_backups_of_the_cluster_are_pruned_early() {
        for (last, expected) in [(BACKUPS_A_PRUNE - 1, DAY), (BACKUPS_A_PRUNE, SETTLING)] {
            let count = |records: &mut Records| {
                records.settings.change_history(|history| history.last = last);
            };
            assert_eq!(pause_after("prune/cluster", count), Some(expected));
        }
    }
}

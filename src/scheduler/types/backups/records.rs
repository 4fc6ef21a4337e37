//! What the store has of backups. Only servers can read it. Times are seconds since 1970.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use record::{Raw, Record as _};
use serde::{Deserialize, Serialize};

use super::history::History;
use super::saved::{Doubt, Part, Saved};
use crate::state::{Standing, State, put};

/// The key of the [`Settings`].
pub const SETTINGS: &str = "backup/settings";
/// Each [`ServiceRecord`], by `PROJECT/SERVICE`.
pub const SERVICE: &str = "backup/service/";
/// Each [`RepositoryRecord`], by [`Place::key`].
pub const REPOSITORY: &str = "backup/repository/";
/// The [`Attempts`] of each job.
pub const ATTEMPTS: &str = "backup/job/";

/// `x-backup`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Rule {
    /// The time between two backups, in seconds.
    pub every: u64,
    /// Which backups stay.
    pub keep: Keep,
    /// How the backup gets the data of one moment.
    pub method: Method,
    /// The longest pause, in milliseconds.
    pub pause_millis: u64,
    /// How a backup is tested. With `None`, the health check decides.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub test: Option<Test>,
    /// The prefix of the keys of `x-store` that describe the service's data. With `None`, all keys of the project do.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub keys: Option<String>,
}

/// The key `test` of `x-backup`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Test {
    /// No test runs by itself.
    Off,
    /// This command has to succeed in the container.
    Command(Vec<String>),
}

/// How many backups stay, by the words of restic's options such as `--keep-daily`.
pub type Keep = BTreeMap<String, u32>;

/// How a backup gets the data of one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Method {
    /// The containers are paused.
    #[default]
    Pause,
    /// They are stopped.
    Stop,
    /// This command runs in a container, and the backup has its output in place of the files.
    Command(Vec<String>),
}

/// Where backups go. The record exists from the first use of backups on.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Settings {
    /// What the passwords of the repositories on other hosts are derived from.
    pub secret: String,
    /// Without one, backups go to other hosts.
    pub target: Option<Target>,
    /// The passwords of this target and of earlier ones, by their addresses.
    pub passwords: BTreeMap<String, String>,
    /// The cluster's history at each target, by the target's password, which stays when its address changes.
    pub histories: BTreeMap<String, History>,
    /// Whether the cluster was restored for a trial. It then has no effect on anything outside.
    pub is_drill: bool,
    /// The services that a drill has left out as `PROJECT/SERVICE`, each with its way outside in words.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub left_out: BTreeMap<String, String>,
    /// The target from which the cluster is about to be restored. The restored records may have another address for it.
    pub source: Option<Target>,
}

/// A bucket or a folder.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Target {
    /// Its address as restic takes it, without credentials.
    pub url: String,
    /// The password that opens all repositories there.
    pub password: String,
    /// The environment variables with the credentials for a bucket.
    pub variables: BTreeMap<String, String>,
}

impl fmt::Debug for Settings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Settings").field("target", &self.target).finish_non_exhaustive()
    }
}

impl fmt::Debug for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Target").field("url", &self.url).finish_non_exhaustive()
    }
}

/// A host. A later one with the same name is another machine.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default)]
pub struct Machine {
    /// Its name.
    pub name: String,
    /// Its node id.
    pub id: String,
}

impl Machine {
    /// The machine that has this name now.
    pub fn named(state: &State, name: &str) -> Option<Self> {
        Some(Self { name: name.to_owned(), id: state.hosts.get(name)?.id.clone() })
    }

    /// Whether it has left the fleet.
    pub fn is_gone(&self, state: &State) -> bool {
        state.hosts.get(&self.name).is_none_or(|host| host.id != self.id)
    }

    /// Whether its agent knows all work on backups that this release has.
    pub fn is_upgraded(&self, state: &State) -> bool {
        state.hosts.get(&self.name).and_then(|host| host.files.as_ref()?.has_restic).is_some()
    }

    /// The machines that can work on backups now.
    pub fn all_ready(state: &State) -> impl Iterator<Item = Self> {
        state
            .hosts
            .keys()
            .filter_map(|name| Self::named(state, name))
            .filter(|host| host.is_ready(state))
    }

    /// Whether it can work on backups now.
    pub fn is_ready(&self, state: &State) -> bool {
        let is_able = state
            .hosts
            .get(&self.name)
            .is_some_and(|host| host.id == self.id && host.files.is_some());
        is_able && state.standing(&self.name) == Standing::Up
    }
}

/// Where the repository of a host is.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default)]
pub struct Place {
    /// The host that writes it.
    pub owner: Machine,
    /// The host that stores it; `None` for the target.
    pub keeper: Option<Machine>,
    /// How many repositories the owner has had there before. One that can't be repaired gets a successor.
    pub generation: u32,
}

impl Place {
    /// Whether the repository has left the fleet with the host that has stored it.
    pub fn is_lost(&self, state: &State) -> bool {
        self.keeper.as_ref().is_some_and(|keeper| keeper.is_gone(state))
    }

    /// The name of its folder.
    pub fn folder(&self) -> String {
        match self.generation {
            0 => self.owner.id.clone(),
            generation => format!("{}-{generation}", self.owner.id),
        }
    }

    /// The name of its record.
    pub fn key(&self) -> String {
        format!("{}/{}", self.folder(), self.keeper.as_ref().map_or("target", |keeper| &keeper.id))
    }

    /// Its record.
    pub fn record<'a>(&self, state: &'a State) -> Option<&'a RepositoryRecord> {
        state.backups.repositories.get(&self.key())
    }

    /// Whether this cluster may add backups there, and delete some.
    pub fn is_writable(&self, state: &State) -> bool {
        let is_open = |record: &RepositoryRecord| !record.is_closed && record.damage.is_none();
        !self.is_lost(state) && self.record(state).is_some_and(is_open)
    }

    /// Whether it has the last backup of a service that is deployed.
    pub fn is_needed(&self, state: &State) -> bool {
        let mut all = state.backups.services.iter();
        all.any(|(name, record)| record.last.place == *self && deployed(state, name).is_some())
    }
}

/// The service with the name `PROJECT/SERVICE`.
pub fn deployed<'a>(state: &'a State, name: &str) -> Option<&'a crate::Service> {
    let (project, service) = name.split_once('/')?;
    state.projects.get(project)?.services.get(service)
}

/// A repository that was created. One that is missing later is an error, and is not created again.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RepositoryRecord {
    /// Where it is.
    pub place: Place,
    /// The id of its owner's key, with which restic need not try the others. If it is empty, a missing repository gets a successor.
    pub key: String,
    /// The short ids of the backups that it must have.
    pub known: BTreeSet<String>,
    /// What was found wrong with it. Only a check that has read all data clears this.
    pub damage: Option<String>,
    /// Whether it is only read, because it belongs to another history or could not be repaired.
    pub is_closed: bool,
    /// The highest rank that it had when this history began. Later backups there are those of another cluster.
    pub inherited_until: Option<u64>,
}

/// How much the test of a backup has shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TestDepth {
    /// It can be read. Nothing was started on it.
    ReadBack,
    /// One copy of a replicating service keeps running on it.
    Started,
    /// The service has passed its check on it.
    Passed,
}

/// The backups of a service. The record outlives its project, as they do.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ServiceRecord {
    /// The repositories that have some.
    pub places: BTreeSet<Place>,
    /// The newest.
    pub last: Saved,
    /// The size of each part before the last backup. A [thin](Saved::is_thin) backup lowers none.
    pub usual: Vec<(Part, u64)>,
    /// The doubts that the user has called harmless.
    pub accepted: BTreeSet<Doubt>,
    /// When a backup has last passed a test.
    pub tested: Option<u64>,
    /// What that test has shown; `None` if an earlier release has run it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub test_depth: Option<TestDepth>,
    /// Why the last test has failed.
    pub test_failure: Option<String>,
}

impl ServiceRecord {
    /// The sizes with which the next backup of this service is compared. The repositories may have `listed` backups of its
    /// data that this record lacks, the oldest first.
    pub fn usual(&self, service: &str, listed: &[Saved]) -> Vec<(Part, u64)> {
        let mut sizes: BTreeMap<_, _> = self.usual.iter().cloned().collect();
        let later = listed.iter().filter(|saved| saved.rank() > self.last.rank());
        let later = later.map(|saved| (saved, saved.service == service));
        for (saved, is_own) in [(&self.last, true)].into_iter().chain(later) {
            // Only a new name of a service takes the sizes of another one over.
            let counts = |part: &Part| is_own || self.last.id.is_empty() && part.volume().is_some();
            for (part, bytes) in saved.parts.iter().filter(|(part, _)| counts(part)) {
                let usual = sizes.entry(part.clone()).or_default();
                *usual = if saved.is_thin() { *bytes.max(usual) } else { *bytes };
            }
        }
        sizes.into_iter().collect()
    }

    /// Notes a new backup, and the sizes with which it was compared.
    pub fn add(&mut self, saved: &Saved, usual: &[(Part, u64)]) {
        self.usual = usual.to_vec();
        // The user has accepted one loss of size, and not the next.
        self.accepted.remove(&Doubt::Shrunk);
        self.places.insert(saved.place.clone());
        self.last = saved.clone();
    }
}

/// What has become of a job so far.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Attempts {
    /// When the job came to be.
    pub since: u64,
    /// How often a command has asked for it.
    pub requested: u64,
    /// That number at the beginning of the last attempt that has ended.
    pub answered: u64,
    /// When that attempt has ended.
    pub ended: u64,
    /// Its [`Job::basis`](super::Job::basis).
    pub basis: String,
    /// Why it has failed.
    pub failure: Option<String>,
    /// When the last attempt began that has succeeded.
    pub succeeded: Option<u64>,
}

/// All records of backups.
#[derive(Clone, Debug, Default)]
pub struct Records {
    /// See [`SETTINGS`].
    pub settings: Settings,
    /// See [`SERVICE`].
    pub services: BTreeMap<String, ServiceRecord>,
    /// See [`REPOSITORY`].
    pub repositories: BTreeMap<String, RepositoryRecord>,
    /// See [`ATTEMPTS`].
    pub attempts: BTreeMap<String, Attempts>,
    /// The text of the [`Fingerprint`](super::Fingerprint). It is no record, and only the leader's loop for backups knows it.
    pub fingerprint: String,
    /// The same for the keys of Consul's, etcd's and ZooKeeper's clients.
    pub keys_hash: u64,
}

impl Records {
    /// Takes a record if it is one of these. Returns false if it can't be read.
    pub fn apply(&mut self, key: &str, raw: Option<&Raw>) -> bool {
        if let Some(name) = key.strip_prefix(SERVICE) {
            put(&mut self.services, name, raw)
        } else if let Some(name) = key.strip_prefix(REPOSITORY) {
            put(&mut self.repositories, name, raw)
        } else if let Some(name) = key.strip_prefix(ATTEMPTS) {
            put(&mut self.attempts, name, raw)
        } else if key == SETTINGS {
            let read = raw.map_or(Ok(Settings::default()), |raw| Settings::decode(&raw.0));
            read.map(|settings| self.settings = settings).is_ok()
        } else {
            true
        }
    }
}

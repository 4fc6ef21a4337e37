//! What the store has of backups. Only servers can read it. Times are seconds since 1970.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::Path;

use record::{Raw, Record as _};
use serde::{Deserialize, Serialize};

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
}

impl Place {
    /// Whether the repository has left the fleet with the host that has stored it.
    pub fn is_lost(&self, state: &State) -> bool {
        self.keeper.as_ref().is_some_and(|keeper| keeper.is_gone(state))
    }

    /// The name of its record.
    pub fn key(&self) -> String {
        format!("{}/{}", self.owner.id, self.keeper.as_ref().map_or("target", |keeper| &keeper.id))
    }
}

/// A repository that was created. One that is missing later is an error, and is not created again.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RepositoryRecord {
    /// Where it is.
    pub place: Place,
    /// The id of its owner's key, with which restic need not try the others.
    pub key: String,
}

/// One piece of a service's data.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Part {
    /// The named volume with this name.
    Volume(String),
    /// A writable path of the host.
    Path(String),
    /// The anonymous volume at this path of the container.
    Anonymous(String),
    /// The output of the command.
    Output,
}

impl Part {
    /// Whether it is the other one, or a folder around it.
    pub fn covers(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Path(outer), Self::Path(inner)) => Path::new(inner).starts_with(outer),
            _ => self == other,
        }
    }
}

impl fmt::Display for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Volume(name) | Self::Path(name) => f.write_str(name),
            Self::Anonymous(target) => write!(f, "the volume at {target}"),
            Self::Output => f.write_str("the output of its command"),
        }
    }
}

/// One backup of a service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Saved {
    /// The id of restic's snapshot.
    pub id: String,
    /// When it was made.
    pub time: u64,
    /// Its repository.
    pub place: Place,
    /// What it has, each with its size in bytes.
    pub parts: Vec<(Part, u64)>,
    /// How many bytes were new. Only the last backup has this figure and the next.
    pub added: u64,
    /// For how long the service was paused, in milliseconds.
    pub paused_millis: u64,
}

impl Saved {
    /// The size of all parts.
    pub fn bytes(&self) -> u64 {
        self.parts.iter().fold(0, |sum, (_, bytes)| sum.saturating_add(*bytes))
    }
}

/// The backups of a service. The record outlives its project, as they do.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ServiceRecord {
    /// The repositories that have some.
    pub places: BTreeSet<Place>,
    /// The newest.
    pub last: Saved,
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
}

impl Records {
    /// Takes a record if it is one of these. Returns false if it can't be read.
    pub(crate) fn apply(&mut self, key: &str, raw: Option<&Raw>) -> bool {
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

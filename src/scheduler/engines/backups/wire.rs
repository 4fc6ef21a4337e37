//! What a server and a host exchange for backups, on a stream for volumes.

use std::collections::{BTreeMap, BTreeSet};

use fleet_types::backups::{Doubt, Part, RestoreStep, Rule, Saved};
use fleet_types::template::Template;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::repository::Repository;

/// What a host is asked about backups.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Request {
    /// The answers are `Result`s of [`Event`]. A host does one work at a time, and gives it up when the stream ends.
    /// An error is a text, which its [`Fault`](super::Fault) follows unless the host runs an earlier release.
    Work(Box<Repository>, Box<Work>),
    /// The answer comes when restic has connected for the present work. After it, the stream is that connection.
    Accept,
    /// The stream is a connection of restic to the repository that this host keeps in the folder with this name.
    Keep(String),
    /// The host writes that folder to the stream, as an archive.
    Export(String),
    /// Such an archive follows. The answer is a `Result`, after the host has it on its disk in the folder with this name.
    Import(String),
    /// The answer is the `Result` of a [`Probe`], which looks for this file.
    Probe(Option<String>),
}

/// What a host has for backups.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Probe {
    /// The bytes that are free on the Engine's disk, or that its working copies take.
    pub room: u64,
    /// Whether it sees the file.
    pub has_file: bool,
}

/// One backup to make.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Order {
    /// What it has.
    pub data: ServiceData,
    /// How it is made.
    pub rule: Rule,
    /// Its number.
    pub number: u64,
    /// The sizes that the parts have had so far.
    pub usual: Vec<(Part, u64)>,
    /// The doubts that don't count.
    pub accepted: BTreeSet<Doubt>,
}

/// One test of a backup.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Trial {
    /// The service.
    pub data: ServiceData,
    /// The backup.
    pub saved: Saved,
    /// The container to start. With `None`, the backup is only read back.
    pub template: Option<Template>,
    /// The paths in the backup that it mounts, by their paths in the container.
    pub mounts: BTreeMap<String, String>,
    /// The same for the paths of the host that it only reads.
    pub read_paths: BTreeMap<String, String>,
    /// What has to succeed in it. If this is empty, the health check has to.
    pub command: Vec<String>,
}

/// What a host does with a repository.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Work {
    /// Makes backups of one moment. The result is a `Result<Saved>` for each. The flag asks for [`Event::Meet`].
    SaveAll(Vec<Order>, bool),
    /// Gets the data for the next [`Self::Replace`] of this step.
    Fetch(ServiceData, RestoreStep),
    /// Carries out a step of a restore. The result is sentences on where earlier data is.
    Replace(ServiceData, RestoreStep),
    /// Deletes what was fetched for a service.
    Discard(ServiceData),
    /// Tests a backup. The result says what has worked.
    Test(Box<Trial>),
    /// Removes the snapshots with these ids.
    Remove(Vec<String>),
    /// The form of [`Self::SaveAll`] for one service that earlier releases have. The result is a `Saved`.
    Save(ServiceData, Rule),
    /// With this, the leader of an earlier release asks to delete old backups. They stay until it is upgraded.
    Forget(String, Rule),
    /// The form of [`Self::Replace`] for whole parts that earlier releases have, with the id of the backup.
    Restore(ServiceData, String),
    /// Deletes the data that no backup needs.
    Prune,
    /// Reads all data back, or else a part.
    Check(bool),
    /// Deletes the working copies, except those of these services. This needs no repository.
    Tidy(BTreeSet<String>),
}

/// The data of one service.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ServiceData {
    /// The project.
    pub project: String,
    /// The service.
    pub service: String,
    /// The number of the copy, if each has its own volumes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub copy: Option<u32>,
    /// The parts. For a backup, the host adds the anonymous volumes.
    pub parts: BTreeSet<Part>,
    /// The labels of each named volume, in case it has to be created.
    pub labels: BTreeMap<String, BTreeMap<String, String>>,
    /// Whether it may have data that only its container names.
    pub needs_container: bool,
    /// Whether the service has `userns_mode: host`.
    pub has_host_ids: bool,
}

impl ServiceData {
    /// The name in the Engine of the volume that a part names.
    pub fn volume(&self, name: &str) -> String {
        Part::Volume(name.to_owned()).volume_of(self.copy).unwrap_or_default()
    }

    /// `PROJECT/SERVICE`, which is also the tag of its backups.
    pub fn name(&self) -> String {
        format!("{}/{}", self.project, self.service)
    }
}

/// What a host reports during its work. After each event but the last, it waits for the server's `true`.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Event {
    /// It is this work's turn, so the server may send [`Request::Accept`].
    Begun,
    /// The host goes on when all others of this moment have come as far, or have failed.
    Meet,
    /// These services have to stop.
    Stop(BTreeSet<String>),
    /// A restore begins to replace several parts. After a failure, the services must not start by themselves.
    Replacing,
    /// They may start again.
    Resume,
    /// The work has succeeded.
    Done(Value),
}

//! What a server and a host exchange for backups, on a stream for volumes.

use std::collections::{BTreeMap, BTreeSet};

use fleet_types::backups::{Part, Rule};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::restic::Repository;

/// What a host is asked about backups.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Request {
    /// The answers are `Result`s of [`Event`]. A host does one work at a time, and gives it up when the stream ends.
    Work(Box<Repository>, Box<Work>),
    /// The answer comes when restic has connected for the present work. After it, the stream is that connection.
    Accept,
    /// The stream is a connection of restic to the repository that this host keeps for the one with this id.
    Keep(String),
}

/// What a host does with a repository.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Work {
    /// Makes a backup. The result is a `Saved`.
    Save(ServiceData, Rule),
    /// Removes the backups of the service with this name that the rule doesn't keep.
    Forget(String, Rule),
    /// Restores parts of the backup with this id. The result is sentences on where earlier data is.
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
    /// These services have to stop.
    Stop(BTreeSet<String>),
    /// A restore begins to replace several parts. After a failure, the services must not start by themselves.
    Replacing,
    /// They may start again.
    Resume,
    /// The work has succeeded.
    Done(Value),
}

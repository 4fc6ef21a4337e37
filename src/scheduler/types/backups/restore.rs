//! What a restore is asked to do, and the plan that the user agrees to.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::records::Machine;
use super::saved::Saved;

/// Which backup is restored.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Choice {
    /// The last one of each volume and path.
    #[default]
    Last,
    /// The one whose id begins like this.
    Id(String),
    /// The last one up to this time, in seconds since 1970.
    At(u64),
}

/// The arguments of `backup restore`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RestoreRequest {
    /// A project or `PROJECT/SERVICE`. For a recovery, the empty name means all that is lost.
    pub name: String,
    /// Which backup.
    pub choice: Choice,
    /// The only file or folder to restore, by its path in the container.
    pub path: Option<String>,
    /// The folder of the server that gets the data in place of the service.
    pub to: Option<String>,
}

impl RestoreRequest {
    /// Whether it is about the service with this full name.
    pub fn means(&self, service: &str) -> bool {
        self.name.is_empty()
            || self.name == service
            || service.split('/').next() == Some(&self.name)
    }
}

/// All that a restore will do.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RestorePlan {
    /// What is taken from each backup.
    pub steps: Vec<RestoreStep>,
    /// Further sentences for the user.
    pub notes: Vec<String>,
    /// Whether the data has left the fleet with its host. There are no steps then, and a recovery is needed.
    pub is_lost: bool,
}

/// What is taken from one backup.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RestoreStep {
    /// The service that gets the data.
    pub service: String,
    /// The host on which it is written.
    pub host: Machine,
    /// The number of the copy that gets it, if each has its own volumes. The others start empty.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub copy: Option<u32>,
    /// The backup, with only the parts that are taken.
    pub saved: Saved,
    /// The only file or folder to take, by its path in the only part.
    pub inside: Option<String>,
    /// The services that use this data, and stop for the restore.
    pub users: BTreeSet<String>,
    /// The paths of other services inside this data. They stay as they are.
    pub spared: BTreeSet<String>,
}

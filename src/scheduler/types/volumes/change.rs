//! The commands for volumes, as the command line sends them.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::records::Kind;

/// A command for volumes. The numbers are ids of transfers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum VolumeChange {
    /// Only checks whether a transfer could begin.
    Try(Intent),
    /// Begins a transfer.
    Begin(Intent),
    /// Begins a backup for which these services stop, as `PROJECT/SERVICE`, and all users of the volumes.
    Hold(Intent, BTreeSet<String>),
    /// The command of a backup or a restore is still there.
    Renew(u64),
    /// The archive of a restore has arrived, in the folder with the second number as its inode.
    Install(u64, u64),
    /// A backup is complete. This is refused if its users may have started meanwhile.
    Finish(u64),
    /// Gives a transfer up.
    Cancel(u64),
    /// Forgets the host of a volume, so that its users start with a new one.
    Forget(String),
    /// The same for all volumes of the copy that has this one, and only if another copy can fill them.
    Refill(String),
}

/// A transfer that an administrator wants.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Intent {
    /// What it does.
    pub kind: Kind,
    /// The volumes.
    pub volumes: BTreeSet<String>,
    /// The host that has them afterwards; by default the one that has them now.
    pub host: Option<String>,
    /// Whether a restore may stop the users, and take the place of the data on another host.
    pub replaces: bool,
}

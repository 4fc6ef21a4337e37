//! Where a project has written to paths of its home host.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::host::Host;

/// Maximum number of paths that a sentence names.
const LISTED_MAX: usize = 10;

/// The home host of a project with writable paths. `down` deletes none of them, so this record outlives the project,
/// and the next `up` returns to the data through whichever server it comes. Any other project chooses its home host
/// again at the first `up` after `down`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DataHome {
    /// The host's name.
    pub host: String,
    /// Its node id.
    pub id: String,
    /// The folder of that host in which paths such as `./data` begin.
    pub folder: Option<String>,
    /// The paths that its services have written, also services that it no longer has.
    pub paths: BTreeSet<String>,
}

impl DataHome {
    /// Maximum number of paths. Those of the present services come first.
    pub const PATHS_MAX: usize = 200;

    /// Whether the machine has left the fleet. `host` is the one that has its name now.
    pub fn is_lost(&self, host: Option<&Host>) -> bool {
        host.is_none_or(|host| host.id != self.id)
    }

    /// The paths as a part of a sentence.
    pub fn listed_paths(&self) -> String {
        let listed = self.paths.iter().take(LISTED_MAX).cloned().collect::<Vec<_>>().join(", ");
        match self.paths.len().saturating_sub(LISTED_MAX) {
            0 => listed,
            rest => format!("{listed} and {rest} more"),
        }
    }
}

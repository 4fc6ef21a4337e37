//! The request that unpacks a user's archive, and its answer.

use serde::{Deserialize, Serialize};

/// How a host unpacks the archive of `volume restore`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Upload {
    /// The name under which the data arrives.
    pub incoming: String,
    /// Whether the archive may have devices, and links that lead outside.
    pub is_trusted: bool,
    /// The folder of the archive that becomes the volume. It is empty for the whole archive.
    pub folder: String,
    /// Whether the owners are translated also if the archive names no range of users.
    pub is_remappable: bool,
}

/// What a host has made of an [`Upload`].
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Uploaded {
    /// The inode of the folder with the new data.
    pub inode: u64,
    /// The folder that has all entries, if the archive has no entry above it.
    pub only_folder: Option<String>,
}

//! The requests with which a file or a folder of one host is copied to the same path of another.
//!
//! A copy has a mark beside it until the caller confirms it. So a path that a failed move has left is never mistaken for
//! the present data.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::wire::UserRange;

/// What a host is asked about one of its paths.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PathRequest {
    /// The answer is a [`PathFacts`].
    Look,
    /// The answer is a hash of its names and contents, or none if the path could not travel.
    Hash,
    /// The answer is an archive with a digest, and with the owners for a host that has this range.
    Pack(UserRange),
    /// Such an archive follows. The answer comes when the copy is on the disk, verified and marked.
    Unpack {
        /// Whether the archive is of a folder.
        is_folder: bool,
    },
    /// Removes the mark.
    Confirm,
}

/// What a host has at a path. As for a mount, a symbolic link counts as what it leads to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PathKind {
    /// The path is missing.
    #[default]
    Nothing,
    /// A folder without entries.
    EmptyFolder,
    /// A folder with entries.
    Folder,
    /// A plain file.
    File,
    /// A socket, a pipe or a device.
    Special,
}

impl PathKind {
    /// Whether a copy would overwrite nothing.
    pub fn is_free(self) -> bool {
        matches!(self, Self::Nothing | Self::EmptyFolder)
    }
}

/// What a host knows of a path.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PathFacts {
    /// What is there.
    pub kind: PathKind,
    /// The same place without symbolic links.
    pub real: PathBuf,
    /// The file that marks it as a copy which was not confirmed.
    pub mark: Option<PathBuf>,
    /// The range of the host's Engine.
    pub user_range: UserRange,
    /// A text that is the same on hosts which share their kernel and this very file or folder, as system containers may.
    pub identity: Option<String>,
    /// Whether it is on NFS or the like.
    pub is_on_file_server: bool,
}

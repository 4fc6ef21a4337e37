//! The small files of a member.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::Path;

use base::atomic_file::sync_folder_of;
use node::{NodeError, identity};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Reads a file, if it exists.
pub(super) fn load_json<T: DeserializeOwned>(path: &Path) -> Result<Option<T>, NodeError> {
    let read = match fs::read(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        read => read.and_then(|text| Ok(serde_json::from_slice(&text)?)),
    };
    read.map_err(|error| NodeError::file(path, &error))
}

/// Reads the file that says which member a folder belongs to, or else its spare copy.
pub(crate) fn load_own_file<T: DeserializeOwned>(
    folder: &Path,
    name: &str,
) -> Result<Option<T>, NodeError> {
    node::healing::mend_file(folder, name, base::spare::IfMissing::Restore)?;
    load_json(&folder.join(name))
}

pub(crate) fn save_json(path: &Path, content: &impl Serialize) -> Result<(), NodeError> {
    let text = serde_json::to_string(content).map_err(io::Error::from);
    text.and_then(|text| identity::store(path, &text))
        .map_err(|error| NodeError::file(path, &error))
}

/// Renames a file or a folder, so that the new name outlasts a loss of power.
pub(crate) fn move_if_present(from: &Path, to: &Path) -> Result<(), NodeError> {
    let moved = match fs::rename(from, to) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        moved => moved.and_then(|()| sync_folder_of(to)).and_then(|()| sync_folder_of(from)),
    };
    moved.map_err(|error| NodeError::file(from, &error))
}

//! The list of a snapshot's files, with their sizes and checksums.

use std::io::{self, Read as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use serde::{Deserialize, Serialize};

use super::folder::SnapshotFolder;
use crate::damage::ReadError;
use crate::throttle::Throttle;

/// How many bytes are read with one call.
const BUFFER_BYTES: usize = 64 * 1024;

/// A file of a checkpoint.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ListedFile {
    /// Its path inside the checkpoint, with slashes.
    pub(crate) name: String,
    pub(crate) size: u64,
    /// The CRC32C of its content.
    pub(crate) crc: u32,
}

impl ListedFile {
    fn read(state: &Path, name: String, throttle: &Throttle) -> Result<ListedFile, ReadError> {
        let path = state.join(&name);
        let unreadable = |error| ReadError::of_io(&path, &error);
        let mut file = throttle.open(&path).map_err(unreadable)?;
        let mut buffer = vec![0; BUFFER_BYTES];
        let mut listed = ListedFile { name, size: 0, crc: 0 };
        loop {
            let read = file.read(&mut buffer).map_err(unreadable)?;
            if read == 0 {
                return Ok(listed);
            }
            listed.crc = crc32c::crc32c_append(listed.crc, &buffer[..read]);
            listed.size += read as u64;
            throttle.count(read)?;
        }
    }

    /// Compares the file in the checkpoint `state` with this entry.
    pub(super) fn check(&self, state: &Path, throttle: &Throttle) -> Result<(), ReadError> {
        let found = ListedFile::read(state, self.name.clone(), throttle)?;
        let what = if found.size != self.size {
            format!("it has {} of {} bytes", found.size, self.size)
        } else if found.crc != self.crc {
            "its checksum is wrong".to_owned()
        } else {
            return Ok(());
        };
        Err(ReadError::damaged(&state.join(&self.name), what))
    }
}

/// Lists the checkpoint in `state`. A file that it shares with the `previous` snapshot keeps its checksum. So a
/// snapshot reads only what is new, and damage since then gets no checksum that fits.
pub(super) fn list(
    state: &Path,
    previous: Option<&SnapshotFolder>,
) -> Result<Vec<ListedFile>, ReadError> {
    let names = names_and_sizes(state).map_err(|error| ReadError::of_io(state, &error))?;
    let list_one = |(name, _): (String, u64)| match previous
        .and_then(|previous| shared(previous, state, &name))
    {
        Some(listed) => Ok(listed.clone()),
        None => ListedFile::read(state, name, &Throttle::default()),
    };
    names.into_iter().map(list_one).collect()
}

/// The entry of a file in `state` that is a hard link to one of `previous`.
fn shared<'a>(previous: &'a SnapshotFolder, state: &Path, name: &str) -> Option<&'a ListedFile> {
    let at = previous.listing.binary_search_by_key(&name, |file| &file.name).ok()?;
    let inode = |state: &Path| state.join(name).metadata().ok().map(|file| file.ino());
    (inode(state)? == inode(&previous.state())?).then(|| &previous.listing[at])
}

/// The files below `state`, in the order of their names.
pub(super) fn names_and_sizes(state: &Path) -> io::Result<Vec<(String, u64)>> {
    let mut files = Vec::new();
    let mut folders = vec![state.to_owned()];
    while let Some(folder) = folders.pop() {
        for item in std::fs::read_dir(&folder)? {
            let item = item?;
            if item.file_type()?.is_dir() {
                folders.push(item.path());
                continue;
            }
            let path = item.path();
            let below = path.strip_prefix(state).map_err(io::Error::other)?;
            let name = below.to_str().ok_or_else(|| io::Error::other("a name is not UTF-8"))?;
            files.push((name.to_owned(), item.metadata()?.len()));
        }
    }
    files.sort();
    Ok(files)
}

//! Reads a file or a folder of the project, so that it can travel in a template.

use std::fs::{self, File, Metadata};
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use fleet_types::template::{Content, Delivery, Entry};

/// Maximum size of one file or folder that travels, in bytes.
const BYTES_MAX: usize = 1 << 20;
/// Maximum size of all that travels with one service. In Base64, it leaves room in a template.
const TOTAL_BYTES_MAX: usize = 2 << 20;
/// What an entry costs besides its path and its content, in bytes.
const ENTRY_BYTES: usize = 64;

/// Why something can't travel.
#[derive(Debug, thiserror::Error)]
pub(super) enum PackError {
    #[error("it is larger than 1 MiB, or than what is left of a service's 2 MiB")]
    TooLarge,
    #[error("it is or holds something that is no plain file, such as a socket")]
    Special,
    #[error("it can't be read: {0}")]
    Unreadable(#[from] io::Error),
}

/// Reads one plain file.
pub(super) fn read(path: &Path) -> Result<Vec<u8>, PackError> {
    let metadata = fs::metadata(path)?;
    if !metadata.is_file() {
        return Err(PackError::Special);
    }
    let mut bytes = Vec::new();
    if metadata.len() <= BYTES_MAX as u64 {
        File::open(path)?.take(BYTES_MAX as u64 + 1).read_to_end(&mut bytes)?;
        if bytes.len() <= BYTES_MAX {
            return Ok(bytes);
        }
    }
    Err(PackError::TooLarge)
}

/// Reads what a mount of `root` would show, if there is room for it beside `earlier`. Like a mount, it
/// follows a link only at the root.
pub(super) fn pack(root: &Path, earlier: &[Delivery]) -> Result<Vec<Entry>, PackError> {
    let used: usize = earlier.iter().flat_map(|delivery| &delivery.entries).map(cost).sum();
    let mut room = (BYTES_MAX + ENTRY_BYTES).min(TOTAL_BYTES_MAX.saturating_sub(used));
    let mut add = |entries: &mut Vec<Entry>, entry: Entry| {
        room = room.checked_sub(cost(&entry)).ok_or(PackError::TooLarge)?;
        entries.push(entry);
        Ok::<_, PackError>(())
    };
    let mut entries = Vec::new();
    add(&mut entries, entry(root, String::new(), &fs::metadata(root)?)?)?;
    let mut next = 0;
    while let Some(folder) = entries.get(next) {
        next += 1;
        if folder.content != Content::Folder {
            continue;
        }
        let folder = Path::new(&folder.path).to_owned();
        for child in fs::read_dir(root.join(&folder))? {
            let child = child?;
            let path = text(&folder.join(child.file_name()))?;
            add(&mut entries, entry(&child.path(), path, &child.metadata()?)?)?;
        }
    }
    entries.sort_by(|a, b| a.path.cmp(&b.path));
    Ok(entries)
}

fn entry(file: &Path, path: String, metadata: &Metadata) -> Result<Entry, PackError> {
    let content = if metadata.is_dir() {
        Content::Folder
    } else if metadata.is_symlink() {
        Content::Link(text(&fs::read_link(file)?)?)
    } else {
        Content::File(read(file)?)
    };
    let (mode, uid, gid) = (metadata.mode() & 0o777, metadata.uid(), metadata.gid());
    Ok(Entry { path, mode, uid, gid, content })
}

fn text(path: &Path) -> Result<String, PackError> {
    path.to_str().map(str::to_owned).ok_or(PackError::Special)
}

fn cost(entry: &Entry) -> usize {
    let content = match &entry.content {
        Content::Folder => 0,
        Content::File(bytes) => bytes.len(),
        Content::Link(target) => target.len(),
    };
    ENTRY_BYTES + entry.path.len() + content
}

//! Writes parts of a backup into a folder, and keeps the holes of sparse files.
//!
//! restic 0.14 gives each file its full size on the disk. So a backup lists its sparse files, and that version prints them
//! one by one.

use std::fs::{File, Permissions};
use std::io::{self, BufReader, Read};
use std::os::unix::fs::{FileExt as _, PermissionsExt as _, fchown};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use fleet_types::backups::{Part, Saved};
use serde::{Deserialize, Serialize};

use super::error::{Result, failure};
use super::messages::restores_holes;
use super::restic::Restic;
use super::snapshot::{HOLES_FILE, RANGE_FILE, folder_of};
use crate::volumes::{BUFFER_BYTES, on_thread};

const ZEROS: [u8; 4096] = [0; 4096];

/// A file with holes.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SparseFile {
    /// Its path in the snapshot.
    pub name: String,
    /// Its mode.
    pub mode: u32,
    /// Its owner.
    pub uid: u32,
    /// Its group.
    pub gid: u32,
    /// When it was last written.
    pub modified: SystemTime,
}

/// The path of a part in a snapshot, or of something inside it.
pub fn name_in_snapshot(part: &Part, inside: Option<&str>) -> String {
    inside.map_or_else(|| folder_of(part), |inside| format!("{}/{inside}", folder_of(part)))
}

/// A name in a fetched backup. Another host may have written that, so no link on the way to it counts.
///
/// # Errors
///
/// If it is neither a file nor a folder.
pub fn content(fetched: &Path, name: impl AsRef<Path>) -> Result<PathBuf> {
    let path = fetched.join(&name);
    let is_plain = path.starts_with(fetched)
        && path.canonicalize().is_ok_and(|real| real == path)
        && (path.is_dir() || path.is_file());
    if is_plain {
        Ok(path)
    } else {
        Err(failure(format!("the backup lacks {}", name.as_ref().display())))
    }
}

impl Restic {
    /// Writes at least the parts that `saved` names, or what is `inside` them. `folder` has no link in its path.
    ///
    /// # Errors
    ///
    /// If restic fails.
    pub async fn fetch(&self, saved: &Saved, inside: Option<&str>, folder: &Path) -> Result {
        let wanted = saved.parts.iter().map(|(part, _)| name_in_snapshot(part, inside));
        let wanted: Vec<_> = wanted.chain([RANGE_FILE.to_owned()]).collect();
        let is_wanted =
            |file: &SparseFile| wanted.iter().any(|name| Path::new(&file.name).starts_with(name));
        let mut words = vec!["restore".to_owned(), format!("--target={}", folder.display())];
        let mut sparse = Vec::<SparseFile>::new();
        if saved.has_holes && restores_holes(&self.read(&["version"]).await?) {
            words.push("--sparse".to_owned());
        } else if saved.has_holes {
            sparse = self.read_json(&saved.id, HOLES_FILE).await?;
        }
        // restic takes only one of the two options.
        if sparse.iter().any(is_wanted) {
            words.extend(sparse.iter().map(|file| format!("--exclude={}", pattern(&file.name))));
        } else {
            words.extend(wanted.iter().map(|name| format!("--include={}", pattern(name))));
        }
        words.extend(["--".to_owned(), saved.id.clone()]);
        self.read(&words.iter().map(String::as_str).collect::<Vec<_>>()).await?;
        sparse.retain(is_wanted);
        for file in sparse {
            Box::pin(self.fetch_sparse(&saved.id, &file, folder)).await?;
        }
        Ok(())
    }

    async fn fetch_sparse(&self, id: &str, wanted: &SparseFile, folder: &Path) -> Result {
        let (parent, name) = wanted.name.rsplit_once('/').unwrap_or_default();
        let parent = content(folder, parent)?;
        let parent_modified = parent.metadata()?.modified()?;
        let file = File::create_new(parent.join(name))?;
        let (reader, writer) = io::pipe()?;
        let mut command =
            self.command(&["dump", "--no-lock", "--", id, &format!("/{}", wanted.name)], &[])?;
        command.stdout(writer);
        let writing = on_thread(move || Ok(write_with_holes(reader, &file).map(|()| file)?));
        let (file, printed) = tokio::join!(writing, self.watch(command));
        let file = file?;
        printed?;
        fchown(&file, Some(wanted.uid), Some(wanted.gid))?;
        file.set_permissions(Permissions::from_mode(wanted.mode))?;
        file.set_modified(wanted.modified)?;
        Ok(File::open(parent)?.set_modified(parent_modified)?)
    }
}

fn write_with_holes(from: impl Read, to: &File) -> io::Result<()> {
    let mut from = BufReader::with_capacity(BUFFER_BYTES, from);
    let mut block = Vec::with_capacity(ZEROS.len());
    let mut length = 0;
    while from.by_ref().take(ZEROS.len() as u64).read_to_end(&mut block)? > 0 {
        if block != ZEROS {
            to.write_all_at(&block, length)?;
        }
        length += block.len() as u64;
        block.clear();
    }
    to.set_len(length)
}

/// The pattern that matches only this path.
fn pattern(name: &str) -> String {
    let signs = ['\\', '*', '?', '[', ']'];
    signs.iter().fold(format!("/{name}"), |text, sign| text.replace(*sign, &format!("\\{sign}")))
}

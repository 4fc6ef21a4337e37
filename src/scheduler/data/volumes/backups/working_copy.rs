//! The working copy of a service. It stays for the next backup, which then copies and reads only what has changed.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use base::time;
use engines::backups::folder_of;
use engines::volumes::{Result, VolumeError};
use fleet_types::backups::Part;
use tokio::time::Instant;

use super::super::archive::{ArchiveError, Pass, Stamps, measure};
use super::super::paths;
use super::room;
use crate::files::{present, remove_all};

/// A pass that takes longer is repeated, so that less has changed at the pause, but only so many times in all.
const SHORT_PASS: Duration = Duration::from_secs(3);
const PASSES_MAX: usize = 3;
/// This file says that the disk has become too full during the last backup.
const NO_ROOM: &str = "no-room";

#[derive(Clone)]
pub(super) struct WorkingCopy {
    pub folder: PathBuf,
    pub sources: BTreeMap<Part, PathBuf>,
}

/// What the passes beside the service have left.
pub(super) struct Prepared {
    stamps: Stamps,
    /// When the last one began, in milliseconds since 1970.
    synced: u64,
}

impl WorkingCopy {
    /// The folder that restic saves.
    pub(super) fn data(&self) -> PathBuf {
        self.folder.join(room::DATA)
    }

    /// Nothing waits until the copy is on the disk, so its stamps count only until the next boot.
    fn stamps_file(&self) -> io::Result<PathBuf> {
        Ok(self.folder.join(format!("stamps-{}", paths::boot_id()?)))
    }

    /// Deletes all but the copies of the present parts. So the stamps are gone if the backup is interrupted.
    fn clear(&self) -> io::Result<()> {
        let kept: Vec<_> =
            self.sources.keys().map(|part| self.data().join(folder_of(part))).collect();
        let mut folders = vec![self.folder.clone()];
        while let Some(folder) = folders.pop() {
            for entry in fs::read_dir(folder)? {
                let path = entry?.path();
                if path == self.folder.join(room::FETCHED) {
                    continue;
                }
                if !kept.iter().any(|copy| copy.starts_with(&path)) {
                    remove_all(&path)?;
                } else if !kept.contains(&path) {
                    folders.push(path);
                }
            }
        }
        kept.iter()
            .filter_map(|copy| copy.parent())
            .chain([self.data().as_path()])
            .try_for_each(fs::create_dir_all)
    }

    /// Deletes the copy, and leaves an empty folder for restic.
    pub(super) fn empty(&self) -> io::Result<()> {
        Self { folder: self.folder.clone(), sources: BTreeMap::new() }.clear()
    }

    /// Deletes the copy for lack of room, and lets the next backup do without one.
    pub(super) fn give_up<T>(&self) -> Result<T> {
        self.empty()?;
        File::create(self.folder.join(NO_ROOM))?;
        Err(VolumeError(
            "the disk has become too full for the working copy; the next attempt does without one"
                .to_owned(),
        ))
    }

    /// Whether it was [given up](Self::give_up).
    pub(super) fn lacks_room(&self) -> bool {
        self.folder.join(NO_ROOM).exists()
    }

    /// Writes the data to its disks.
    pub(super) fn sync_sources(&self) -> io::Result<()> {
        self.sources.values().try_for_each(|source| {
            let folder = source.ancestors().find(|path| path.is_dir()).unwrap_or(source);
            Ok(rustix::fs::syncfs(File::open(folder)?)?)
        })
    }

    /// Returns false if the disk is too full.
    fn pass(&self, pass: &mut Pass<'_>) -> Result<bool> {
        for (part, source) in &self.sources {
            match pass.mirror(&paths::open(source)?, &self.data().join(folder_of(part))) {
                Err(ArchiveError::File(_, error)) if error.kind() == ErrorKind::StorageFull => {
                    return Ok(false);
                }
                mirrored => mirrored
                    .map_err(|error| VolumeError(format!("{part} can't be copied: {error}")))?,
            }
        }
        Ok(true)
    }

    /// The size of the data, if the disk has room for its copy.
    fn size_if_fitting(&self) -> Result<Option<u64>> {
        let cloning_disk = cloning_disk(&self.folder);
        let mut all = 0;
        let mut copied = 0;
        for source in self.sources.values() {
            let bytes = measure(&paths::open(source)?)?;
            all += bytes;
            copied += if cloning_disk == Some(source.metadata()?.dev()) { 0 } else { bytes };
        }
        Ok((!self.lacks_room() && room::fits(&self.folder, copied)?).then_some(all))
    }

    /// Copies the data while the service runs. `None` if there is no room for that.
    pub(super) fn prepare(&self) -> Result<Option<Prepared>> {
        let Some(bytes) = self.size_if_fitting()? else { return Ok(None) };
        let stored = present(fs::read(self.stamps_file()?))?.unwrap_or_default();
        let mut prepared =
            Prepared { stamps: stored.as_chunks().0.iter().copied().collect(), synced: 0 };
        self.clear()?;
        room::note_size(&self.folder, bytes)?;
        for _ in 0..PASSES_MAX {
            let began = time::now();
            let synced = time::wall_millis();
            self.sync_sources()?;
            let mut pass = Pass::new(&prepared.stamps, synced, None);
            if !self.pass(&mut pass)? {
                return Ok(None);
            }
            prepared = Prepared { stamps: pass.stamps, synced };
            if began.elapsed() < SHORT_PASS {
                break;
            }
        }
        Ok(Some(prepared))
    }

    /// Copies the rest, while the service is paused.
    pub(super) fn finish(&self, prepared: &Prepared, deadline: Instant) -> Result {
        let mut pass = Pass::new(&prepared.stamps, prepared.synced, Some(deadline));
        if !self.pass(&mut pass)? {
            return self.give_up();
        }
        Ok(fs::write(self.stamps_file()?, Vec::from_iter(pass.stamps).as_flattened())?)
    }
}

/// The device of a folder, if its file system clones files.
fn cloning_disk(folder: &Path) -> Option<u64> {
    let original = folder.join("original");
    fs::write(&original, "-").ok()?;
    rustix::fs::ioctl_ficlone(File::create(folder.join("clone")).ok()?, File::open(original).ok()?)
        .ok()?;
    Some(folder.metadata().ok()?.dev())
}

//! Gives up the data of a dataset, and keeps as old data what no other host has.
//!
//! Old data is a former writable subvolume. The user sees it as volumes that are bound to its folders, and the subvolume is
//! deleted with the last of them. The list of these volumes is written when all exist, so a crash can't look like their removal.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use base::time;
use fleet_types::standby::SnapshotId;
use fleet_types::volumes::old_name;

use super::docker::{bind_volume, inspect_volume, is_bound_to};
use super::fault::{Fault, Result};
use super::job::{Job, clear_staging, new_staging};
use super::layout::{ANONYMOUS, DATA, Home, PATHS, VOLUMES, names};
use super::programs::{Subvolume, delete_subvolume, nested_subvolume};
use super::{disk, snapshots};
use crate::files::remove_all;
use crate::volumes::{OLD, Shelf};

/// The extension of the list beside a subvolume.
const LIST: &str = "volumes";

/// The subvolumes with old data, by the time at which they were given up.
fn retired(home: &Home) -> io::Result<BTreeMap<u64, PathBuf>> {
    let all = names(&home.old())?.into_iter();
    Ok(all.filter_map(|name| Some((name.parse().ok()?, home.old().join(name)))).collect())
}

pub(super) fn volume_names(home: &Home) -> io::Result<BTreeSet<String>> {
    let mut all = BTreeSet::new();
    for subvolume in retired(home)?.values() {
        all.append(&mut disk::read_json(&subvolume.with_extension(LIST))?);
    }
    Ok(all)
}

impl Job {
    pub(super) async fn retire(&self, kept: Option<SnapshotId>) -> Result {
        let Some(home) = self.home().await? else { return Ok(()) };
        if let Some(epoch) = home.live_epoch()? {
            self.check_closed().await?;
            if is_continued(&home, epoch, kept).await? {
                delete_live(&home, epoch).await?;
            } else {
                keep_live(&home, epoch)?;
            }
        }
        self.tidy_old_data(&home).await?;
        self.remove_unused_volumes(&Shelf::connect()?).await
    }

    /// Fails while something can write to the data.
    pub(super) async fn check_closed(&self) -> Result {
        if self.is_open() || !super::mounts::containers_with(&self.name)?.is_empty() {
            return Err(Fault::failed("containers still have the data"));
        }
        self.unmount_paths().await
    }

    pub(super) async fn release(&self) -> Result {
        if let Some(home) = self.home().await?.filter(|home| home.0.exists()) {
            if home.live_epoch()?.is_some() {
                return Err(Fault::failed("the host still has writable data of the project"));
            }
            snapshots::delete(&home, &home.snapshots()?).await?;
            clear_staging(&home).await?;
            remove_if_empty(&home);
        }
        self.discard_copies().await?;
        self.free_paths()?;

        // The lasting link stays. Without it, Docker would create empty folders for a container that is left.
        if self.gate().is_symlink() {
            self.remove_unused_volumes(&Shelf::connect()?).await?;
        }
        if self.notes.exists() {
            remove_all(&self.notes)?;
            base::atomic_file::sync_folder_of(&self.notes)?;
        }
        Ok(())
    }

    /// Creates the volumes of new old data, and deletes the old data whose volumes the user has removed.
    pub(super) async fn tidy_old_data(&self, home: &Home) -> Result {
        for (seconds, subvolume) in retired(home)? {
            let shelf = Shelf::connect()?;
            let list = subvolume.with_extension(LIST);
            let Some(listed) = disk::read_json::<Option<BTreeSet<String>>>(&list)? else {
                disk::write_json(&list, &self.name_old_data(&shelf, &subvolume, seconds).await?)?;
                continue;
            };

            let mut left = BTreeSet::new();
            for name in &listed {
                if inspect_volume(&shelf, name).await?.is_some() {
                    left.insert(name.clone());
                }
            }
            if left != listed {
                disk::write_json(&list, &left)?;
            }
            if left.is_empty() {
                delete_subvolume(&subvolume).await?;
                remove_all(&list)?;
                remove_if_empty(home);
                tracing::info!(?subvolume, "deleted old data, because its volumes are removed");
            }
        }
        Ok(())
    }

    async fn name_old_data(
        &self,
        shelf: &Shelf,
        subvolume: &Path,
        seconds: u64,
    ) -> Result<BTreeSet<String>> {
        let mut folders = Vec::new();
        for volume in names(&subvolume.join(VOLUMES))? {
            folders.push((subvolume.join(VOLUMES).join(&volume), volume));
        }
        if disk::has_content(&subvolume.join(PATHS))? {
            folders.push((subvolume.join(PATHS), format!("{}_{PATHS}", self.dataset.project)));
        }
        if has_anonymous_data(&subvolume.join(ANONYMOUS), 3)? {
            let volume = format!("{}_{ANONYMOUS}", self.dataset.project);
            folders.push((subvolume.join(ANONYMOUS), volume));
        }

        let mut created = BTreeSet::new();
        for (folder, volume) in folders {
            // Other old data may have got this name in the same second.
            let mut seconds = seconds;
            while let Some(other) = inspect_volume(shelf, &old_name(&volume, seconds)).await?
                && !is_bound_to(&other, &folder)
            {
                seconds += 1;
            }
            let name = old_name(&volume, seconds);
            bind_volume(shelf, &name, &folder, [(OLD.to_owned(), volume)].into()).await?;
            created.insert(name);
        }
        tracing::info!(volumes = ?created, "kept the former data of a standby as old data");
        Ok(created)
    }
}

/// Whether any folder so many levels down has content.
fn has_anonymous_data(folder: &Path, depth: u8) -> io::Result<bool> {
    if !folder.is_dir() {
        return Ok(false);
    }
    for name in names(folder)? {
        if depth == 0 || has_anonymous_data(&folder.join(name), depth - 1)? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Whether another host has continued from a snapshot that has all of the writable data.
async fn is_continued(home: &Home, epoch: u64, kept: Option<SnapshotId>) -> Result<bool> {
    let mut all = home.snapshots()?.into_iter();
    let Some(newest) = all.rfind(|id| id.epoch == epoch && Some(*id) <= kept) else {
        return Ok(false);
    };
    let live = home.live(epoch);
    disk::sync_all(&live)?;
    let snapshot = Subvolume::at(&home.snapshot(newest).join(DATA)).await?;
    Ok(snapshot.has_all_of(&Subvolume::at(&live).await?)
        && nested_subvolume(&live).await?.is_none())
}

/// Makes the writable data old data.
pub(super) fn keep_live(home: &Home, epoch: u64) -> Result {
    let mut seconds = time::wall_seconds();
    while names(&home.old())?.iter().any(|name| name.starts_with(&seconds.to_string())) {
        seconds += 1;
    }
    disk::rename(&home.live(epoch), &home.old().join(seconds.to_string()))?;
    Ok(disk::sync_all(&home.0)?)
}

pub(super) async fn delete_live(home: &Home, epoch: u64) -> Result {
    fs::rename(home.live(epoch), new_staging(home).await?.join(DATA))?;
    disk::sync_all(&home.0)?;
    clear_staging(home).await
}

fn remove_if_empty(home: &Home) {
    for folder in [home.old(), home.staging(), home.0.join("snapshots"), home.0.clone()] {
        drop(fs::remove_dir(folder)); // this fails for a folder with content
    }
}

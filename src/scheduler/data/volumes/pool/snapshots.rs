//! Takes, promotes and deletes snapshots.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use fleet_types::standby::SnapshotId;

use super::disk;
use super::fault::{Fault, Result};
use super::job::{Job, clear_staging, new_staging};
use super::layout::{DATA, Home};
use super::programs::{Subvolume, nested_subvolume, run};
use crate::files::present;

impl Job {
    pub(super) async fn snapshot(&self, mut id: SnapshotId) -> Result<SnapshotId> {
        let live = self.live(id.epoch).await?;
        let (_, home) = self.needed_home().await?;
        let mut own = home.snapshots()?;
        own.retain(|snapshot| snapshot.epoch == id.epoch);

        if let Some(newest) = own.last() {
            if self.is_unchanged(&live, &home.snapshot(*newest).join(DATA)).await? {
                return Ok(*newest);
            }
            // The clock may have gone back.
            id.at_ms = id.at_ms.max(newest.at_ms + 1);
        }

        // A full pool gets a snapshot too. The common parent keeps deleted data until a later one is confirmed.
        let staging = new_staging(&home).await?;
        run("btrfs subvolume snapshot -r", &[&live, &staging.join(DATA)]).await?;
        // Checking first would miss a subvolume that appears in between, and writes in it change no generation here.
        if let Some(nested) = nested_subvolume(&live).await? {
            clear_staging(&home).await?;
            let inside = nested.split_once(&self.name).map_or(&*nested, |(_, inside)| inside);
            let inside = inside.splitn(3, '/').last().unwrap_or(inside);
            return Err(Fault::failed(format!(
                "{inside} is a Btrfs subvolume, which snapshots leave out; replace it with a plain folder"
            )));
        }
        disk::rename(&staging, &home.snapshot(id))?;
        Ok(id)
    }

    /// Whether a snapshot has all writes from before this call. The cost doesn't depend on the number of files.
    async fn is_unchanged(&self, live: &Path, snapshot: &Path) -> Result<bool> {
        let idle = self.activity.idle_since.lock().take();
        let taken = match idle {
            Some((path, taken)) if path == snapshot => taken,
            _ => {
                // Busy data needs no sync to show that it has changed.
                let taken = Subvolume::at(snapshot).await?;
                if !taken.has_all_of(&Subvolume::at(live).await?) {
                    return Ok(false);
                }
                taken
            }
        };

        // A write counts in the generation only when it is committed.
        disk::sync_all(live)?;
        let is_unchanged = taken.has_all_of(&Subvolume::at(live).await?);
        if is_unchanged {
            *self.activity.idle_since.lock() = Some((snapshot.to_owned(), taken));
        }
        Ok(is_unchanged)
    }

    pub(super) async fn promote(&self, from: SnapshotId, epoch: u64) -> Result {
        let missing = Fault::failed("the host lacks the snapshot from which to start");
        let Some(home) = self.home().await? else { return Err(missing) };
        match home.live_epoch()? {
            Some(live) if live == epoch => return Ok(disk::sync_all(&home.0)?),
            Some(live) => {
                return Err(Fault::failed(format!("the host still has the data of epoch {live}")));
            }
            None if !home.snapshot(from).exists() => return Err(missing),
            None => {}
        }

        // The snapshot appears in one transaction, so it needs no staging.
        let source = home.snapshot(from).join(DATA);
        run("btrfs subvolume snapshot", &[&source, &home.live(epoch)]).await?;
        Ok(disk::sync_all(&home.0)?)
    }
}

/// Each snapshot first loses its name, so that a crash leaves none half deleted.
pub(super) async fn delete(home: &Home, snapshots: &BTreeSet<SnapshotId>) -> Result {
    if snapshots.is_empty() || !home.0.exists() {
        return Ok(());
    }
    disk::create_private(&home.staging())?;
    for id in snapshots {
        present(fs::rename(home.snapshot(*id), home.new_staging()))?;
    }
    base::atomic_file::sync_folder_of(&home.new_staging())?;

    // Btrfs refuses to delete a snapshot while it is being sent. The next request tries again.
    if let Err(fault) = clear_staging(home).await {
        tracing::debug!(%fault, "a snapshot is deleted later");
    }
    Ok(())
}

//! Lets restic read the data itself, on a disk without room for a working copy.
//!
//! restic first sends all data while the service runs, and then the changed files during the pause. Both snapshots are tagged
//! as unfinished. The second one becomes a backup only when the pause has held, because restic may outlive the agent and its pause.

use std::fs::{self, File};
use std::io;

use base::time;
use engines::backups::{Bound, Fault, Result, UNFINISHED_TAG, failure, folder_of, tags_of};
use engines::volumes::on_thread;
use fleet_types::backups::Saved;

use super::super::archive::mark_changed;
use super::super::paths;
use super::worker::Working;
use super::working_copy::WorkingCopy;

impl WorkingCopy {
    fn bound(&self) -> Vec<Bound> {
        let all = self.sources.iter();
        all.map(|(part, source)| Bound {
            source: source.clone(),
            target: self.data().join(folder_of(part)),
        })
        .collect()
    }

    /// Puts an empty file or folder in the place of each part. Returns the time of a sync, in seconds since 1970.
    pub(super) fn prepare_direct(&self) -> io::Result<u64> {
        self.empty()?;
        for Bound { source, target } in self.bound() {
            fs::create_dir_all(target.with_file_name(""))?;
            if source.is_dir() { fs::create_dir(target)? } else { drop(File::create(target)?) }
        }
        let synced = time::wall_seconds();
        self.sync_sources().map(|()| synced)
    }

    /// Lets restic notice all changes since that sync. After the new sync, the next backup notices all later ones.
    pub(super) async fn expose_changes(&self, synced: u64) -> Result {
        let copy = self.clone();
        let work = move || {
            for source in copy.sources.values() {
                mark_changed(&paths::open(source)?, synced)?;
            }
            Ok(copy.sync_sources()?)
        };
        Ok(on_thread(work).await?)
    }
}

impl Working<'_> {
    /// Makes an unfinished snapshot, and notes its id.
    pub(super) async fn send_direct(&self, copy: &WorkingCopy, saved: &mut Saved) -> Result {
        let (id, added) =
            self.restic.save(&copy.data(), &[UNFINISHED_TAG.to_owned()], &copy.bound()).await?;
        saved.id = id;
        saved.added += added;
        Ok(())
    }

    /// The same while the service runs, and may delete files.
    pub(super) async fn send_ahead(&self, copy: &WorkingCopy, saved: &mut Saved) -> Result {
        match self.send_direct(copy, saved).await {
            Err(error) if error.fault == Fault::Incomplete => Ok(()),
            result => result,
        }
    }

    /// Makes an unfinished snapshot a backup, and returns its new id.
    pub(super) async fn confirm(&self, saved: &Saved) -> Result<String> {
        self.restic.set_tags(&saved.id, &tags_of(saved)).await?;
        let found = self
            .restic
            .snapshots()
            .await?
            .into_iter()
            .find(|snapshot| snapshot.original.starts_with(&saved.id));
        found
            .map(|snapshot| snapshot.id)
            .ok_or_else(|| failure("restic has not tagged the new snapshot"))
    }

    pub(super) async fn remove_unfinished(&self) -> Result {
        let all = self.restic.snapshots().await?.into_iter();
        let ids: Vec<_> = all
            .filter(|snapshot| snapshot.has_tag(UNFINISHED_TAG))
            .map(|snapshot| snapshot.id)
            .collect();
        self.restic.remove(&ids).await
    }
}

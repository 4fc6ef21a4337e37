//! Gives `volume backup` the data of one moment.
//!
//! The archive may take hours to reach a laptop, and nothing can pause for so long. So a volume with running users gets a
//! working copy, as for `x-backup`, and the archive is made from that. Any other volume is read directly, and its archive
//! fails if a container starts meanwhile.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::Duration;

use base::time;
use engines::backups::folder_of;
use engines::volumes::{Result, VolumeError, on_thread};
use fleet_types::backups::Part;

use super::super::paths;
use super::super::shelf::{Shelf, Volume};
use super::containers::Container;
use super::freeze::LIST;
use super::moment::Writers;
use super::restore::delete;
use super::worker::{Backups, copies_root, create_private};
use super::working_copy::WorkingCopy;
use crate::files::remove_all;

/// The longest pause. It is the default of `x-backup`.
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// The folder with the working copies, and the link to it that outlasts a crash.
const FOLDER: &str = "portolan-exports";
const LINK: &str = "exports";

/// An export under way.
pub(crate) struct Export(Source);

enum Source {
    /// The volume itself, with the containers that must not start meanwhile.
    Volume(Writers),
    /// The working copy in this folder.
    Copy(PathBuf),
}

impl Backups {
    /// Returns the folder to pack.
    pub(crate) async fn export(
        &self,
        shelf: &Shelf,
        name: &str,
        volume: &Volume,
    ) -> Result<(File, Export)> {
        let root = volume.open()?;
        let writers = find_writers(shelf, &volume.path).await?;
        let mut users = shelf.users(name).await?;
        users.retain(|user| user.runs);

        for writer in
            Container::using(&shelf.engine, std::slice::from_ref(&volume.path), false).await?
        {
            if users.iter().any(|user| user.is_foreign && user.name == writer.name()) {
                return Err(VolumeError(format!(
                    "{} can write to {name}, and Portolan did not start it; stop it",
                    writer.name()
                )));
            }
        }
        if users.is_empty() || !writers.is_any_running() {
            return Ok((root, Export(Source::Volume(writers))));
        }

        let folder = self.new_export_folder(shelf).await?;
        let part = Part::Volume(name.to_owned());
        let copy = WorkingCopy { folder, sources: [(part.clone(), volume.path.clone())].into() };
        let copied = Box::pin(self.copy_moment(shelf, &copy, &volume.path)).await;
        match copied.and_then(|()| Ok(paths::open(&copy.data().join(folder_of(&part)))?)) {
            Ok(root) => Ok((root, Export(Source::Copy(copy.folder)))),
            Err(why) => {
                drop(delete(copy.folder).await); // otherwise it goes at the agent's next start
                Err(VolumeError(format!(
                    "{name} can't be copied while its users run, so pass --stop: {why}"
                )))
            }
        }
    }

    async fn new_export_folder(&self, shelf: &Shelf) -> Result<PathBuf> {
        let all = copies_root(shelf).await.map_err(in_words)?.with_file_name(FOLDER);
        let link = self.folder.join(LINK);
        create_private(&self.folder)?;
        if !fs::read_link(&link).is_ok_and(|known| known == all) {
            remove_all(&link)?;
            std::os::unix::fs::symlink(&all, &link)?;
        }

        let folder = all.join(format!("{:016x}", time::random()));
        create_private(&folder)?;
        Ok(folder)
    }

    /// Copies the data while its writers run, and then what they have changed while they are paused.
    async fn copy_moment(&self, shelf: &Shelf, copy: &WorkingCopy, source: &Path) -> Result {
        // A backup may pause the same containers, and the first pause to end would end both.
        let _working = self.guard.working.lock().await;
        let preparing = copy.clone();
        let Some(prepared) = on_thread(move || preparing.prepare()).await? else {
            return Err(no_room());
        };

        let writers = find_writers(shelf, source).await?;
        let list = self.folder.join(format!("{LIST}-export"));
        let pause = writers.pause(&list).await.map_err(in_words)?;
        let deadline = pause.deadline();
        let finishing = copy.clone();
        let finished = on_thread(move || finishing.finish(&prepared, deadline)).await;
        let ended = pause.end(&shelf.engine).await;

        // The sentences of `x-backup` have advice that doesn't apply here.
        if time::now() >= deadline {
            return Err(VolumeError(format!("they would have to pause for over {PAUSE_MAX:?}")));
        } else if copy.lacks_room() {
            return Err(no_room());
        }
        finished.and(ended.map(drop).map_err(in_words))
    }
}

impl Export {
    /// Call this when the data has been read. Fails if that may not be of one moment.
    pub(crate) async fn end(self, shelf: &Shelf) -> Result {
        match self.0 {
            Source::Volume(writers) => {
                if writers.has_any_started(&shelf.engine).await.map_err(in_words)? {
                    let why = "a container has started with the volume meanwhile; try again";
                    return Err(VolumeError(why.to_owned()));
                }
            }
            Source::Copy(folder) => drop(delete(folder).await), // otherwise it goes at the agent's next start
        }
        Ok(())
    }
}

/// Returns the work that deletes the copies which a crash has left. Call this before any export begins.
pub(super) fn delete_leftovers(backups: &Path) -> impl Future<Output = ()> + use<> {
    let entries = fs::read_dir(backups.join(LINK)).into_iter().flatten().flatten();
    let folders: Vec<_> = entries.map(|entry| entry.path()).collect();
    async move {
        for folder in folders {
            if let Err(error) = delete(folder).await {
                tracing::warn!(%error, "cannot delete the working copy of an export");
            }
        }
    }
}

async fn find_writers(shelf: &Shelf, source: &Path) -> Result<Writers> {
    Writers::find(&shelf.engine, vec![source.to_owned()], PAUSE_MAX).await.map_err(in_words)
}

fn no_room() -> VolumeError {
    VolumeError("the host's disk has no room for a working copy".to_owned())
}

fn in_words(error: impl std::fmt::Display) -> VolumeError {
    VolumeError(error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_the_copies_of_an_earlier_agent_are_deleted() {
        let backups = tempfile::tempdir().unwrap();
        let [earlier, later] = ["1", "2"].map(|id| backups.path().join(LINK).join(id));
        create_private(&earlier.join("data")).unwrap();
        let deleting = delete_leftovers(backups.path());
        create_private(&later).unwrap();
        deleting.await;
        assert!(!earlier.exists() && later.exists());
    }
}

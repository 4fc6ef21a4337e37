//! Keeps the content of anonymous volumes whose replica has gone on without it.
//!
//! A volume can get a name only when no container has it, and then nothing tells whose it was. So the host writes a note before
//! it removes the container, and tries until the content is safe. That outlasts a crash, and a sidecar that is removed later.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use base::telemetry::LastProblem;
use engines::volumes::{VolumeError, on_thread};
use host_data::volumes::{Parking, keep_left_behind};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use super::engine::Result;
use super::luggage::park;
use super::runtime::Docker;
use crate::runtime::{Container, RuntimeError};

/// The folder of the notes. Each has the name of its volume.
const FOLDER: &str = "left-behind";
/// The pause between two attempts.
const PAUSE: Duration = Duration::from_secs(5);

/// Whose volume it was.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Note {
    project: String,
    instance: String,
    /// The id of the container, and the volume's path in it.
    id: String,
    target: String,
}

/// The notes by the names of their volumes.
type Notes = BTreeMap<String, Note>;

/// Returns when the notes are on the disk.
fn write(folder: &Path, notes: &Notes) -> io::Result<()> {
    fs::create_dir_all(folder)?;
    for (volume, note) in notes {
        let mut file = File::create(folder.join(volume))?;
        file.write_all(&serde_json::to_vec(note)?)?;
        file.sync_all()?;
    }
    folder.ancestors().take(2).try_for_each(|folder| File::open(folder)?.sync_all())
}

/// Skips a note that a crash has cut short. Its container is still there, so it is written again.
fn read(folder: &Path) -> Notes {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    let notes = entries.filter_map(|entry| {
        let note = serde_json::from_slice(&fs::read(entry.path()).ok()?).ok()?;
        Some((entry.file_name().into_string().ok()?, note))
    });
    notes.collect()
}

impl Docker {
    fn left_behind_folder(&self) -> PathBuf {
        self.options.files.root().join(FOLDER)
    }

    /// Removes a container that the leader has given up, and keeps the content of its anonymous volumes in sight.
    pub(super) async fn remove_and_keep_content(&self, id: &str) -> Result {
        let (container, volumes) = self.volumes_with_content(id).unwrap_or_default();
        Box::pin(self.keep_content_of(&container, volumes, self.remove_and_protect(id))).await
    }

    /// Runs the `removal` of a container, and keeps the content of these volumes, which are listed by their paths in it.
    pub(super) async fn keep_content_of(
        &self,
        container: &Container,
        volumes: BTreeMap<String, String>,
        removal: impl Future<Output = Result>,
    ) -> Result {
        if volumes.is_empty() {
            return removal.await;
        }

        let notes = volumes.into_iter().map(|(target, volume)| {
            let project = container.project.clone();
            let instance = container.instance.clone();
            (volume, Note { project, instance, id: container.report.id.clone(), target })
        });
        let notes: Notes = notes.collect();

        let _turn = self.leaving_behind.lock().await;
        let folder = self.left_behind_folder();
        let names: Vec<_> = notes.keys().cloned().collect();
        on_thread(move || Ok(write(&folder, &notes)?)).await.map_err(|error| {
            RuntimeError::Failed(format!("can't note its anonymous volumes: {error}"))
        })?;

        // A prune may come between the removal and the new name. A volume that can't be parked must not keep the container.
        for name in &names {
            drop(park(vec![name]).await);
        }
        let removed = removal.await;
        // The next attempt logs a problem that lasts.
        drop(Box::pin(self.follow_notes()).await);
        removed
    }

    /// A container, with those of its volumes that may have content.
    fn volumes_with_content(&self, id: &str) -> Option<(Container, BTreeMap<String, String>)> {
        let cache = self.cache.lock();
        let container = cache.containers.get(id)?.container.clone();
        let volumes = cache.contents.of(id).into_iter().filter(|(_, volume)| !volume.is_empty);
        Some((container, volumes.map(|(target, volume)| (target, volume.name)).collect()))
    }

    pub(super) async fn retry_left_behind(&self) -> Infallible {
        let mut last_problem = LastProblem::default();
        let mut is_old_data_protected = false;
        loop {
            sleep(PAUSE).await;
            let _turn = self.leaving_behind.lock().await;
            let protected = Box::pin(self.protect_volumes(&mut is_old_data_protected)).await;
            match Box::pin(self.follow_notes()).await.and(protected) {
                Ok(()) => last_problem.clear(),
                Err(why) if last_problem.is_new(&why.to_string()) => {
                    tracing::warn!(%why, "cannot keep a volume that was left behind; trying again");
                }
                Err(_) => {}
            }
        }
    }

    /// Protects the volumes from prunes that an earlier agent has left unprotected.
    async fn protect_volumes(
        &self,
        is_old_data_protected: &mut bool,
    ) -> std::result::Result<(), VolumeError> {
        // A request would make systemd start an Engine that was stopped.
        if self.cache.lock().connected().is_none() {
            return Ok(());
        }

        let finished = Parking::finish_interrupted().await;
        if !*is_old_data_protected {
            *is_old_data_protected = Parking::protect_old_data().await?;
        }
        finished
    }

    /// Acts on all notes, and returns the first problem.
    async fn follow_notes(&self) -> std::result::Result<(), VolumeError> {
        // A request would make systemd start an Engine that was stopped.
        let Some(engine) = self.cache.lock().connected() else { return Ok(()) };
        let folder = self.left_behind_folder();
        let mut result = Ok(());
        for (name, note) in read(&folder) {
            let attempt = async {
                // A container that is still there may be wanted again. Its next removal writes a new note.
                let found = engine.inspect(&note.id).await;
                if found.map_err(|error| VolumeError(error.to_string()))?.is_none() {
                    self.keep_content(&name, &note).await?;
                }
                fs::remove_file(folder.join(&name)).map_err(VolumeError::from)
            };
            result = result.and(Box::pin(attempt).await);
        }
        result
    }

    async fn keep_content(&self, name: &str, note: &Note) -> std::result::Result<(), VolumeError> {
        let Note { project, instance, target, .. } = note;
        if let Some(volume) = keep_left_behind(project, instance, target, name).await? {
            tracing::warn!(
                instance,
                path = target,
                volume,
                "a replica has gone on without the content of its anonymous volume"
            );
            self.touch(None);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_later_agent_finds_the_notes_that_are_complete() {
        let root = tempfile::tempdir().unwrap();
        let folder = root.path().join(FOLDER);
        assert!(read(&folder).is_empty());

        let [project, instance, id, target] = ["p", "p-db-1", "c", "/data"].map(str::to_owned);
        let notes = Notes::from([("v".to_owned(), Note { project, instance, id, target })]);
        write(&folder, &notes).unwrap();
        fs::write(folder.join("cut"), "{").unwrap();
        assert_eq!(read(&folder), notes);
    }
}

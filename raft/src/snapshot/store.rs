//! The snapshots of a node. The store keeps the newest snapshot, and removes an older one when no
//! transfer uses that snapshot any more.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use support::tasks::blocking;
use tokio::sync::{Mutex as AsyncMutex, MutexGuard};

use super::folder::{self, SnapshotFolder};
use super::receive::Receiving;
use crate::codec;
use crate::error::Fault;
use crate::machine::CheckpointJob;
use crate::types::Position;
use crate::wal::create_dir;

/// The folder with all snapshots of a node.
pub(crate) struct SnapshotStore {
    dir: PathBuf,
    current: Mutex<Option<Arc<SnapshotFolder>>>,
    /// The next number for the name of a folder.
    counter: AtomicU64,
    /// Locked while a snapshot is built. `true` means that no further snapshot may be built.
    building: AsyncMutex<bool>,
    /// Locked while a received snapshot replaces the state.
    installing: AsyncMutex<()>,
}

impl SnapshotStore {
    /// Opens the folder, and removes incomplete and outdated snapshots.
    ///
    /// # Errors
    ///
    /// The disk fails, or a complete snapshot is damaged.
    pub(crate) fn open(dir: &Path) -> Result<SnapshotStore, Fault> {
        let fault = |e: io::Error| Fault::at(dir, e);
        create_dir(dir).map_err(fault)?;
        let mut newest: Option<SnapshotFolder> = None;
        let mut counter = 0;
        for item in std::fs::read_dir(dir).map_err(fault)? {
            let path = item.map_err(fault)?.path();
            let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
            let number = name.rsplit('-').next().and_then(|number| number.parse().ok());
            counter = counter.max(number.unwrap_or(0));
            if !name.starts_with("snapshot-") {
                folder::remove(&path);
                continue;
            }
            let position = folder::read_position(&path)?;
            let found = SnapshotFolder::permanent(path, position);
            match &newest {
                Some(newest) if newest.position.applied >= found.position.applied => found.retire(),
                Some(older) => {
                    older.retire();
                    newest = Some(found);
                }
                None => newest = Some(found),
            }
        }
        let current = Mutex::new(newest.map(Arc::new));
        let counter = AtomicU64::new(counter + 1);
        let building = AsyncMutex::new(false);
        let installing = AsyncMutex::new(());
        Ok(SnapshotStore { dir: dir.to_owned(), current, counter, building, installing })
    }

    /// The newest snapshot.
    pub(crate) fn current(&self) -> Option<Arc<SnapshotFolder>> {
        self.current.lock().clone()
    }

    /// Waits until no other snapshot is being built, and blocks others until the guard is dropped.
    /// `None` after [`SnapshotStore::close`].
    pub(crate) async fn begin(&self) -> Option<MutexGuard<'_, bool>> {
        let closed = self.building.lock().await;
        (!*closed).then_some(closed)
    }

    /// Waits until no other received snapshot is being installed, and blocks others until the guard
    /// is dropped. Without this guard, openraft would compare a second snapshot with an outdated
    /// state, and could stop the node.
    pub(crate) async fn begin_install(&self) -> MutexGuard<'_, ()> {
        self.installing.lock().await
    }

    /// Waits for the snapshot that is being built, and prevents further snapshots.
    pub(crate) async fn close(&self) {
        *self.building.lock().await = true;
    }

    /// Runs a checkpoint job and keeps the result as the newest snapshot. If there is a newer
    /// snapshot by then, returns the newer one. The caller must hold the guard of
    /// [`SnapshotStore::begin`].
    pub(crate) async fn build(&self, job: CheckpointJob) -> Result<Arc<SnapshotFolder>, Fault> {
        let (work, target) = (self.name("building"), self.name("snapshot"));
        let built = blocking(move || {
            failpoint!("snapshot.build.before", Fault);
            let built = write_snapshot(job, &work, &target);
            // The incomplete folder would take the disk space that the next attempt needs.
            if built.is_err() {
                folder::remove(&work);
            }
            failpoint!("snapshot.build.after_rename");
            built.map(|position| Arc::new(SnapshotFolder::permanent(target, position)))
        });
        let built = built.await.map_err(|e| Fault(format!("checkpoint: {e}")))??;
        tracing::info!(applied = ?built.position.applied, "snapshot taken");
        let mut current = self.current.lock();
        let newer = current.as_ref().filter(|old| old.position.applied > built.position.applied);
        if let Some(newer) = newer {
            built.retire();
            return Ok(Arc::clone(newer));
        }
        if let Some(old) = current.replace(Arc::clone(&built)) {
            old.retire();
        }
        Ok(built)
    }

    /// A folder whose files the state machine may move away: the received snapshot itself, or a
    /// copy of a snapshot that this node took.
    pub(crate) async fn for_restore(
        &self,
        snapshot: Arc<SnapshotFolder>,
    ) -> io::Result<Arc<SnapshotFolder>> {
        if !snapshot.own {
            return Ok(snapshot);
        }
        let path = self.name("restoring");
        let copy = blocking(move || {
            let copy = SnapshotFolder::temporary(path, snapshot.position.clone());
            for (name, _) in snapshot.files()? {
                let target = copy.state().join(&name);
                std::fs::create_dir_all(target.parent().unwrap_or(&target))?;
                std::fs::copy(snapshot.state().join(&name), target)?;
            }
            Ok(Arc::new(copy))
        });
        copy.await?
    }

    /// Starts to receive a snapshot.
    pub(crate) fn receive(
        &self,
        position: Position,
        files: Vec<(String, u64)>,
    ) -> io::Result<Receiving> {
        Receiving::begin(self.name("receiving"), position, files)
    }

    /// A new path in the store, whose name starts with `kind`.
    fn name(&self, kind: &str) -> PathBuf {
        let number = self.counter.fetch_add(1, Ordering::Relaxed);
        self.dir.join(format!("{kind}-{number}"))
    }
}

/// Runs a checkpoint job in the folder `work`, and renames the folder to `target` when it is
/// complete.
fn write_snapshot(job: CheckpointJob, work: &Path, target: &Path) -> Result<Position, Fault> {
    std::fs::create_dir(work).map_err(|e| Fault::at(work, e))?;
    let position = job(&folder::state_of(work))?;
    let position = position_of(&position)?;
    folder::complete(work, target, &position)?;
    Ok(position)
}

/// Decodes a checkpoint's position. There are no bytes if nothing was ever applied.
fn position_of(bytes: &[u8]) -> Result<Position, Fault> {
    if bytes.is_empty() {
        return Ok(Position::default());
    }
    codec::decode(bytes).map_err(|e| Fault(format!("the checkpoint's position: {e}")))
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn one_received_snapshot_is_installed_at_a_time() {
        let dir = tempfile::tempdir().unwrap();
        let store = SnapshotStore::open(dir.path()).unwrap();
        let first = store.begin_install().await;
        assert!(store.begin_install().now_or_never().is_none(), "the second waits");
        drop(first);
        assert!(store.begin_install().now_or_never().is_some());
    }
}

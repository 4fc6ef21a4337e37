//! What a restore needs of the pool. `volumes` does the rest.

use std::path::Path;

use engines::volumes::{Result, VolumeError};

use super::fault::Fault;
use super::handle::Pool;
use super::own_path::resolve;
use super::programs::run;

impl Pool {
    /// Grows the pool for so many more bytes. Fails if they would take the room that the running services need.
    pub(crate) async fn reserve(&self, bytes: u64) -> Result {
        let room = self.room().await.map_err(for_restore)?;
        let room = room.ok_or_else(|| VolumeError("the pool for standbys is gone".to_owned()))?;
        room.reserve(bytes).await.map_err(for_restore)
    }

    /// Mounts a part at its owner's path again, after it was replaced. A mount shows an inode, and not a name.
    pub(crate) async fn mount_anew(&self, project: &str, data: &Path, path: &Path) -> Result {
        let path = resolve(path).map_err(for_restore)?;
        drop(run("umount --lazy", &[&path]).await); // an interrupted restore may have done this
        run("mount --bind", &[&data, &path]).await.map_err(for_restore)?;

        // The data may have been closed between these steps.
        if self.gate(project).is_none() {
            run("umount --lazy", &[&path]).await.map_err(for_restore)?;
        }
        Ok(())
    }
}

#[expect(clippy::needless_pass_by_value, reason = "it is passed to map_err")]
fn for_restore(fault: Fault) -> VolumeError {
    VolumeError(fault.to_string())
}

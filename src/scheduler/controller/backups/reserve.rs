//! Keeps a little room in a folder that is the target. restic has to write a lock and an index before it can delete anything.

use std::path::{Path, PathBuf};

use fleet_types::State;

const BYTES: u64 = 1 << 20;

fn path(state: &State) -> Option<PathBuf> {
    let folder = Path::new(&state.backups.settings.target.as_ref()?.url);
    folder.is_absolute().then(|| folder.join("reserve"))
}

/// Takes that room, unless it is taken or lacking.
pub(super) async fn fill(state: &State) {
    let Some(path) = path(state) else { return };
    if !tokio::fs::metadata(&path).await.is_ok_and(|found| found.len() == BYTES) {
        // A file system may compress zeros away.
        let content: Vec<_> =
            (0..BYTES / 8).flat_map(|_| base::time::random().to_le_bytes()).collect();
        drop(tokio::fs::write(path, content).await);
    }
}

/// Gives it up if the disk is full.
pub(super) async fn release(state: &State) {
    let Some(path) = path(state) else { return };
    let work = move || {
        if base::capacity::free_disk(&path).is_some_and(|free| free < BYTES) {
            std::fs::remove_file(path)?;
        }
        Ok(())
    };
    drop(engines::volumes::on_thread(work).await); // restic reports a disk that stays full
}

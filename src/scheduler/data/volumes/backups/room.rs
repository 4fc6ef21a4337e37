//! Keeps the working copies from taking the disk of the services. A copy only makes the pause short, so it may go at any time.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use engines::volumes::on_thread;
use tokio::sync::{Mutex, Notify};
use tokio::time::sleep;

use super::super::archive::check_room;
use crate::files::remove_all;

/// The names in the folder of a service: its working copy, the size of that, and what a restore or a test has fetched.
pub(super) const DATA: &str = "data";
const SIZE: &str = "size";
pub(super) const FETCHED: &str = "fetched";
/// The time between two looks at the disk, between backups and during one.
const IDLE_PAUSE: Duration = Duration::from_secs(1);
const BUSY_PAUSE: Duration = Duration::from_millis(100);

/// Watches the disk between backups.
pub(super) struct Guard {
    /// A link to the folder with all copies. Asking the Engine for that would start a stopped one.
    link: PathBuf,
    /// Each work holds this.
    pub working: Mutex<()>,
    /// Notified when a work begins.
    used: Notify,
}

impl Guard {
    pub(super) fn new(link: PathBuf) -> Arc<Self> {
        Arc::new(Self { link, working: Mutex::default(), used: Notify::new() })
    }

    /// Notes the folder with all copies.
    pub(super) fn watch(&self, root: &Path) -> io::Result<()> {
        self.used.notify_one();
        if fs::read_link(&self.link).is_ok_and(|known| known == root) {
            return Ok(());
        }
        remove_all(&self.link)?;
        std::os::unix::fs::symlink(root, &self.link)
    }

    /// Deletes the largest copy whenever less is free than all of them take. Clones count in full, because they grow apart.
    pub(super) async fn run(self: Arc<Self>) {
        loop {
            let working = self.working.lock().await;
            let root = self.link.clone();
            let bytes = size_of_all(&root);
            if bytes > 0 && is_short(&root, bytes) {
                let largest = folders(&root).into_iter().max_by_key(|folder| size(folder));
                tracing::info!(
                    ?largest,
                    "deleting a working copy of backups, because its disk is filling"
                );
                let dropped =
                    on_thread(move || Ok(largest.as_deref().map_or(Ok(()), drop_copy)?)).await;
                if dropped.is_ok() {
                    continue;
                }
            }
            drop(working);
            if bytes == 0 { self.used.notified().await } else { sleep(IDLE_PAUSE).await }
        }
    }
}

/// The folders of all services.
pub(super) fn folders(root: &Path) -> Vec<PathBuf> {
    let inside = |folder: PathBuf| {
        fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path())
    };
    inside(root.to_owned()).flat_map(inside).collect()
}

pub(super) fn note_size(folder: &Path, bytes: u64) -> io::Result<()> {
    fs::write(folder.join(SIZE), bytes.to_string())
}

fn size(folder: &Path) -> u64 {
    fs::read_to_string(folder.join(SIZE)).ok().and_then(|text| text.parse().ok()).unwrap_or(0)
}

pub(super) fn size_of_all(root: &Path) -> u64 {
    folders(root).iter().map(|folder| size(folder)).sum()
}

/// The stamps may stay, because they count only for files that the copy has.
fn drop_copy(folder: &Path) -> io::Result<()> {
    remove_all(&folder.join(DATA))?;
    remove_all(&folder.join(SIZE))
}

pub(super) fn drop_all(root: &Path) -> io::Result<()> {
    folders(root).iter().try_for_each(|folder| drop_copy(folder))
}

/// Whether so many more bytes would leave too little for the services.
pub(super) fn is_short(folder: &Path, bytes: u64) -> bool {
    File::open(folder).is_ok_and(|folder| check_room(folder, bytes).is_err())
}

/// Whether a service's copy may have so many bytes. It leaves room for the data to grow by a quarter.
pub(super) fn fits(folder: &Path, bytes: u64) -> io::Result<bool> {
    Ok(check_room(File::open(folder)?, (bytes + bytes / 4).saturating_sub(size(folder))).is_ok())
}

/// Returns when the services need what is left of the disk.
pub(super) async fn shortage(folder: &Path) {
    while !is_short(folder, 0) {
        sleep(BUSY_PAUSE).await;
    }
}

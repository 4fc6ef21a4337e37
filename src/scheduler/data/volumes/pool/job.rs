//! Runs each request on a thread of its own.
//!
//! Any call on a busy file system can block for seconds, and heartbeats must not wait for that. So the functions of this
//! module block freely. They are `async` to use the Engine, and to end their programs when the request is dropped.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use engines::standby::{Dataset, StorageError};
use tokio::runtime::Handle;
use tokio::sync::oneshot;

use super::fault::{Fault, Result};
use super::handle::{Activity, Pool};
use super::layout::{Folders, Home, dataset_name};
use super::programs::delete_subvolume;
use super::room::Room;
use super::{disk, layout};
use crate::files::remove_all;

/// The work ends at its next `await` when this future is dropped.
pub(super) async fn on_thread<T: Send + 'static>(
    work: impl AsyncFnOnce() -> Result<T> + Send + 'static,
) -> std::result::Result<T, StorageError> {
    let (mut sender, result) = oneshot::channel();
    let runtime = Handle::current();
    let thread = std::thread::Builder::new().name("pool".to_owned()).spawn(move || {
        let result = runtime.block_on(async {
            tokio::select! {
                biased;
                () = sender.closed() => None,
                result = work() => Some(result),
            }
        });
        if let Some(result) = result {
            drop(sender.send(result));
        }
    });
    thread.map_err(|error| Fault::from(error).0)?;
    result
        .await
        .unwrap_or_else(|_panic| Err(Fault::failed("a thread has failed")))
        .map_err(|fault| fault.0)
}

/// A request about one dataset.
#[derive(Clone)]
pub(super) struct Job {
    pub pool: Pool,
    pub dataset: Dataset,
    /// The name of the dataset's folder.
    pub name: String,
    /// The folder with its notes.
    pub notes: PathBuf,
    pub activity: Arc<Activity>,
}

impl Job {
    pub(super) fn new(pool: &Pool, dataset: &Dataset) -> Result<Self> {
        Ok(Self {
            name: dataset_name(dataset)?,
            notes: pool.0.folders.notes(dataset)?,
            activity: pool.activity(dataset),
            pool: pool.clone(),
            dataset: dataset.clone(),
        })
    }

    pub(super) fn folders(&self) -> &Folders {
        &self.pool.0.folders
    }

    /// The lasting link through which containers mount the data.
    pub(super) fn gate(&self) -> PathBuf {
        self.folders().gate(&self.dataset.project)
    }

    /// The dataset's folder, which may be missing; `None` if the host has no pool.
    pub(super) async fn home(&self) -> Result<Option<Home>> {
        Ok(self.pool.room().await?.map(|room| Home(room.root.join(&self.name))))
    }

    /// Creates the pool and the dataset's folder, if they are missing.
    pub(super) async fn needed_home(&self) -> Result<(Arc<Room>, Home)> {
        let room = self.pool.needed_room().await?;
        let home = Home(room.root.join(&self.name));
        if !home.0.exists() {
            disk::create_private(&home.0)?;
            self.pool.0.used.notify_one();
        }
        Ok((room, home))
    }

    /// The writable subvolume, which must be of this epoch.
    pub(super) async fn live(&self, epoch: u64) -> Result<PathBuf> {
        let live = self.home().await?.map(|home| home.live(epoch)).filter(|live| live.exists());
        live.ok_or_else(|| {
            let project = &self.dataset.project;
            Fault::failed(format!("the host lacks the present data of {project} (epoch {epoch})"))
        })
    }
}

/// Deletes what earlier requests have left incomplete.
pub(super) async fn clear_staging(home: &Home) -> Result {
    let mut result = Ok(());
    for name in layout::names(&home.staging())? {
        result = result.and(delete_staged(&home.staging().join(name)).await);
    }
    result
}

async fn delete_staged(folder: &Path) -> Result {
    for subvolume in layout::names(folder)? {
        delete_subvolume(&folder.join(subvolume)).await?;
    }
    Ok(remove_all(folder)?)
}

/// A new, empty folder for a subvolume that is not complete.
pub(super) async fn new_staging(home: &Home) -> Result<PathBuf> {
    // A snapshot that is still being sent can't be deleted yet, and must not block the next one.
    if let Err(fault) = clear_staging(home).await {
        tracing::debug!(%fault, "a subvolume is deleted later");
    }
    let folder = home.new_staging();
    disk::create_private(&folder)?;
    Ok(folder)
}

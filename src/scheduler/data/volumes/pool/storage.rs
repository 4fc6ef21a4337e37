//! Hands each request of [`Storage`] to a [`Job`] on its own thread.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::fs;
use std::path::Path;

use engines::standby::{Contents, Dataset, Storage, StorageError};
use fleet_types::standby::{Conversion, Direction, SnapshotId, Standby};
use futures::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite};

use super::fault::Result;
use super::handle::Pool;
use super::job::{Job, on_thread};
use super::{disk, mounts, old_data, opening, own_path, snapshots, transfer};
use crate::files::present;

type Answer<'a, T = ()> = BoxFuture<'a, std::result::Result<T, StorageError>>;

/// The file with the protocol's note.
const NOTE: &str = "note";

impl Pool {
    /// Runs work that doesn't wait for the dataset's other requests.
    fn at_once<T: Send + 'static>(
        &self,
        dataset: &Dataset,
        work: impl AsyncFnOnce(&Job) -> Result<T> + Send + 'static,
    ) -> Answer<'static, T> {
        let job = Job::new(self, dataset);
        Box::pin(on_thread(async move || work(&job?).await))
    }

    /// Runs work after the dataset's earlier changes have ended.
    fn in_turn<T: Send + 'static>(
        &self,
        dataset: &Dataset,
        work: impl AsyncFnOnce(&Job) -> Result<T> + Send + 'static,
    ) -> Answer<'static, T> {
        self.at_once(dataset, async move |job| {
            let _changing = job.activity.lock().await;
            work(job).await
        })
    }
}

impl Job {
    async fn contents(&self) -> Result<Contents> {
        let note = present(fs::read(self.notes.join(NOTE)))?.unwrap_or_default();
        let mut contents = Contents { note, is_open: self.is_open(), ..Contents::default() };
        if let Some(home) = self.home().await? {
            // The kernel tells its version only once a pool is mounted.
            contents.stream_version =
                *self.pool.0.stream_version.get_or_init(transfer::stream_version).await;
            contents.live_epoch = home.live_epoch()?;
            contents.snapshots = home.snapshots()?;
            contents.old_data = old_data::volume_names(&home)?;
        }
        Ok(contents)
    }
}

fn is_present(path: &Path) -> bool {
    path.is_file() && !own_path::is_placeholder(path).unwrap_or(false)
        || fs::read_dir(path).is_ok_and(|mut entries| entries.next().is_some())
}

impl Storage for Pool {
    fn keep(&self) -> BoxFuture<'_, Infallible> {
        Box::pin(self.run_upkeep())
    }

    fn rest(&self) -> Answer<'_> {
        let pool = self.clone();
        Box::pin(on_thread(async move || match pool.attached_room().await {
            Some(room) => room.rest().await,
            None => Ok(()),
        }))
    }

    fn open_datasets(&self) -> Answer<'_, Vec<Dataset>> {
        let pool = self.clone();
        Box::pin(on_thread(async move || Ok(opening::open_datasets(&pool.0.folders)?)))
    }

    fn contents<'a>(&'a self, dataset: &'a Dataset) -> Answer<'a, Contents> {
        self.at_once(dataset, async |job| job.contents().await)
    }

    fn save_note<'a>(&'a self, dataset: &'a Dataset, note: Vec<u8>) -> Answer<'a> {
        self.at_once(dataset, async move |job| Ok(disk::write(&job.notes.join(NOTE), &note)?))
    }

    fn present_paths<'a>(&'a self, paths: &'a BTreeSet<String>) -> BoxFuture<'a, BTreeSet<String>> {
        let mut paths = paths.clone();
        let found = on_thread(async move || {
            paths.retain(|path| is_present(Path::new(path)));
            Ok(paths)
        });
        Box::pin(async { found.await.unwrap_or_default() })
    }

    fn promote<'a>(&'a self, dataset: &'a Dataset, from: SnapshotId, epoch: u64) -> Answer<'a> {
        self.in_turn(dataset, async move |job| job.promote(from, epoch).await)
    }

    fn open<'a>(&'a self, dataset: &'a Dataset, record: &'a Standby) -> Answer<'a> {
        let record = record.clone();
        let closings = *self.activity(dataset).closings.lock();
        self.in_turn(dataset, async move |job| job.open(&record, closings).await)
    }

    fn close<'a>(&'a self, dataset: &'a Dataset) -> Answer<'a> {
        self.at_once(dataset, async |job| job.close().await)
    }

    fn is_in_use<'a>(&'a self, dataset: &'a Dataset) -> BoxFuture<'a, bool> {
        let users = self.at_once(dataset, async |job| Ok(mounts::containers_with(&job.name)?));
        // Data that can't be checked may be in use.
        Box::pin(async { !users.await.is_ok_and(|users| users.is_empty()) })
    }

    fn snapshot<'a>(&'a self, dataset: &'a Dataset, id: SnapshotId) -> Answer<'a, SnapshotId> {
        self.in_turn(dataset, async move |job| job.snapshot(id).await)
    }

    fn send<'a>(
        &'a self,
        dataset: &'a Dataset,
        (snapshot, parent): (SnapshotId, Option<SnapshotId>),
        stream_version: u32,
        to: &'a mut (dyn AsyncWrite + Send + Unpin),
    ) -> Answer<'a> {
        let sent = async move {
            Job::new(self, dataset)?.send(snapshot, parent, stream_version, to).await
        };
        Box::pin(async { sent.await.map_err(|fault| fault.0) })
    }

    fn receive<'a>(
        &'a self,
        dataset: &'a Dataset,
        snapshot: SnapshotId,
        parent: Option<SnapshotId>,
        from: &'a mut (dyn AsyncRead + Send + Unpin),
    ) -> Answer<'a> {
        let received =
            async move { Job::new(self, dataset)?.receive(snapshot, parent, from).await };
        Box::pin(async { received.await.map_err(|fault| fault.0) })
    }

    fn delete_snapshots<'a>(
        &'a self,
        dataset: &'a Dataset,
        snapshots: BTreeSet<SnapshotId>,
    ) -> Answer<'a> {
        self.in_turn(dataset, async move |job| match job.home().await? {
            Some(home) => snapshots::delete(&home, &snapshots).await,
            None => Ok(()),
        })
    }

    fn retire<'a>(&'a self, dataset: &'a Dataset, kept: Option<SnapshotId>) -> Answer<'a> {
        self.in_turn(dataset, async move |job| job.retire(kept).await)
    }

    fn release<'a>(&'a self, dataset: &'a Dataset) -> Answer<'a> {
        self.in_turn(dataset, async |job| job.release().await)
    }

    fn copy<'a>(
        &'a self,
        dataset: &'a Dataset,
        record: &'a Standby,
        conversion: &'a Conversion,
    ) -> Answer<'a> {
        let record = record.clone();
        let conversion = conversion.clone();
        self.in_turn(dataset, async move |job| match conversion.direction {
            Direction::In => job.copy_in(&record, &conversion).await,
            Direction::Out | Direction::Purge => job.copy_out(&record, &conversion).await,
        })
    }

    fn finish_conversion<'a>(
        &'a self,
        dataset: &'a Dataset,
        record: &'a Standby,
        conversion: &'a Conversion,
    ) -> Answer<'a> {
        let record = record.clone();
        let conversion = conversion.clone();
        self.in_turn(dataset, async move |job| match conversion.direction {
            Direction::In => job.finish_in(&record, &conversion).await,
            Direction::Out | Direction::Purge => job.finish_out(&record, &conversion).await,
        })
    }

    fn discard_copies<'a>(&'a self, dataset: &'a Dataset) -> Answer<'a> {
        self.in_turn(dataset, async |job| job.discard_copies().await)
    }
}

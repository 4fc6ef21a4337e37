//! Where a host keeps the data of projects with a standby, and its snapshots.

use std::collections::BTreeSet;

use fleet_types::standby::{Conversion, Part, SnapshotId, Standby};
use futures::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite};

/// Why the storage has not done something. The texts are for the user, and say what to do.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StorageError {
    /// A stream of changes doesn't fit the parent snapshot. A whole snapshot may still work.
    #[error("the changes don't apply to the last snapshot: {0}")]
    Mismatch(String),
    /// The stream has broken.
    #[error("the connection has failed: {0}")]
    Stream(String),
    /// A block doesn't match its checksum, or can't be read.
    #[error("{0}")]
    Damaged(String),
    /// The disk has no room.
    #[error("{0}")]
    Full(String),
    /// The writable data lacks one of the record's parts.
    #[error("the data on this host lacks {0}")]
    Lacks(Part),
    /// Anything else.
    #[error("{0}")]
    Failed(String),
}

/// The data of one standby of one project.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Dataset {
    /// The project.
    pub project: String,
    /// [`Standby::id`].
    pub id: u64,
}

/// What a host has of a [`Dataset`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Contents {
    /// The epoch of its writable data, if it has any.
    pub live_epoch: Option<u64>,
    /// Whether containers can start on that. This outlasts the agent, but no reboot.
    pub is_open: bool,
    /// Its complete snapshots.
    pub snapshots: BTreeSet<SnapshotId>,
    /// The names of the volumes with old data from [`Storage::retire`] that the user has not deleted.
    pub old_data: BTreeSet<String>,
    /// What [`Storage::save_note`] has last stored.
    pub note: Vec<u8>,
    /// The highest version of the stream that it can send and receive. 0 stands for the one that all hosts know.
    pub stream_version: u32,
}

type Answer<'a, T = ()> = BoxFuture<'a, Result<T, StorageError>>;

/// The storage of one host. Each method may be repeated after a crash or a power cut at any of its steps, and its future may be
/// dropped. What it has done is on the disk when it returns. Only `close` and `save_note` are called while another
/// call changes the same dataset, and several `send` may run beside `snapshot`.
pub trait Storage: Send + Sync {
    /// Keeps room for the data, and tidies up. It runs for as long as the agent does, and costs nothing without a dataset.
    fn keep(&self) -> BoxFuture<'_, std::convert::Infallible>;

    /// Makes the storage safe for a time without [`Self::keep`].
    fn rest(&self) -> Answer<'_>;

    /// The datasets that are open. This needs no store, so that a restarted agent can fence them.
    fn open_datasets(&self) -> Answer<'_, Vec<Dataset>>;

    /// What the host has. This creates nothing.
    fn contents<'a>(&'a self, dataset: &'a Dataset) -> Answer<'a, Contents>;

    /// Stores a few bytes for the next start of the agent.
    fn save_note<'a>(&'a self, dataset: &'a Dataset, note: Vec<u8>) -> Answer<'a>;

    /// Those of these paths that are a file, or a folder with content. The placeholder for closed data is neither.
    fn present_paths<'a>(&'a self, paths: &'a BTreeSet<String>) -> BoxFuture<'a, BTreeSet<String>>;

    /// Makes writable data for `epoch` from a snapshot. The host has no other writable data of this dataset.
    fn promote<'a>(&'a self, dataset: &'a Dataset, from: SnapshotId, epoch: u64) -> Answer<'a>;

    /// Lets containers start on the record's `parts`. It fails, and creates no empty data, unless the host has writable
    /// data of the record's epoch.
    fn open<'a>(&'a self, dataset: &'a Dataset, record: &'a Standby) -> Answer<'a>;

    /// Lets no container start on the data. Then it stops all of the project's containers on this host within
    /// [`Rule::FENCE_GRACE`](fleet_types::standby::Rule::FENCE_GRACE); they count as interrupted, and so start again later.
    fn close<'a>(&'a self, dataset: &'a Dataset) -> Answer<'a>;

    /// Whether any process of a container still has the data. This works without the Engine.
    fn is_in_use<'a>(&'a self, dataset: &'a Dataset) -> BoxFuture<'a, bool>;

    /// Takes a snapshot with this id, unless nothing was written since the newest one of its epoch. Returns the snapshot that
    /// has all writes from before the call. It fails if a snapshot would lack some of the data.
    fn snapshot<'a>(&'a self, dataset: &'a Dataset, id: SnapshotId) -> Answer<'a, SnapshotId>;

    /// Writes a snapshot, or its difference from `parent`. It neither marks the end nor shuts `to` down.
    fn send<'a>(
        &'a self,
        dataset: &'a Dataset,
        snapshot_and_parent: (SnapshotId, Option<SnapshotId>),
        stream_version: u32,
        to: &'a mut (dyn AsyncWrite + Send + Unpin),
    ) -> Answer<'a>;

    /// Reads what `send` has written, up to the end of `from`. That fails unless the sender has succeeded. The snapshot is
    /// among the contents only when it is complete. It takes the place of one with the same id.
    fn receive<'a>(
        &'a self,
        dataset: &'a Dataset,
        snapshot: SnapshotId,
        parent: Option<SnapshotId>,
        from: &'a mut (dyn AsyncRead + Send + Unpin),
    ) -> Answer<'a>;

    /// Deletes these snapshots.
    fn delete_snapshots<'a>(
        &'a self,
        dataset: &'a Dataset,
        snapshots: BTreeSet<SnapshotId>,
    ) -> Answer<'a>;

    /// Gives up the writable data, which is closed. It is deleted if it equals a snapshot of its epoch that is not later than
    /// `kept`, which another host has continued. Otherwise it becomes old data.
    fn retire<'a>(&'a self, dataset: &'a Dataset, kept: Option<SnapshotId>) -> Answer<'a>;

    /// Deletes all snapshots and the note, and frees the paths of bind mounts. Old data stays. There is no writable data.
    fn release<'a>(&'a self, dataset: &'a Dataset) -> Answer<'a>;

    /// Removes the stopped containers of the conversion's services, and copies its parts. No original changes. The first
    /// conversion also creates the writable data of epoch 1.
    fn copy<'a>(
        &'a self,
        dataset: &'a Dataset,
        record: &'a Standby,
        conversion: &'a Conversion,
    ) -> Answer<'a>;

    /// Puts these copies in the place of the originals, which become old data. On the way out, no writable data is left.
    fn finish_conversion<'a>(
        &'a self,
        dataset: &'a Dataset,
        record: &'a Standby,
        conversion: &'a Conversion,
    ) -> Answer<'a>;

    /// Deletes the copies of conversions that were given up. It is called only while the record has no conversion.
    fn discard_copies<'a>(&'a self, dataset: &'a Dataset) -> Answer<'a>;
}

//! Keyspaces of other protocols, such as etcd's, beside Consul's data in the same Raft log.
//!
//! Each keyspace is a [`Machine`]: a deterministic state machine in memory, which reports its changes as
//! rows. The store applies operations to it and keeps the rows on disk, without understanding either. A
//! protocol reaches its machine through [`Replicated`], so it needs neither Raft nor RocksDB.
//!
//! There is no bridge between the keyspaces, because their keys, limits and rights all differ.

use std::pin::Pin;

use bytes::Bytes;
use parking_lot::MappedRwLockReadGuard;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use crate::model::{ClusterTime, Space, SpaceRefusal, SpaceRow, Unavailable};

/// The name of a row and its new value. `None` deletes the row.
pub type RowChange = (Bytes, Option<Bytes>);
/// All rows of one moment, in the order of their names.
pub type Rows = Box<dyn Iterator<Item = SpaceRow> + Send>;
/// The future of a request to the cluster.
pub type Pending<'a, T> = Pin<Box<dyn Future<Output = Result<T, Unavailable>> + Send + 'a>>;

/// Why a machine can't load a row.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct DamagedRow(pub String);

/// The state machine of a keyspace. Its default is the state without rows.
///
/// All state is in the rows: a machine that has loaded them behaves like the one that wrote them. No input
/// may cause a panic, because that would stop every server at the same entry of the log.
pub trait Machine: Default + Send + Sync + 'static {
    /// The keyspace.
    const SPACE: Space;
    /// The version of the operations. A server stops at an operation of a later version.
    const VERSION: u8;

    /// Applies an encoded operation, appends the rows that it changes, and returns the encoded reply.
    /// The reply travels between servers, so it must fit [`crate::limits::COMMAND_BYTES_MAX`].
    fn apply(&mut self, operation: &Bytes, now: ClusterTime, changes: &mut Vec<RowChange>)
    -> Bytes;

    /// Adds a row from the disk or from a backup. Rows arrive in the order of their names.
    ///
    /// # Errors
    ///
    /// [`DamagedRow`] if the row can't be decoded or contradicts an earlier one.
    fn load(&mut self, name: &[u8], value: &[u8]) -> Result<(), DamagedRow>;

    /// All rows. The store is locked during this call, so the iterator does the encoding.
    fn rows(&self) -> Rows;

    /// The operation that the leader shall propose now, such as the expiry of some leases. The leader
    /// asks again after it was applied.
    fn due(&self, now: ClusterTime) -> Option<Bytes>;

    /// Whether anything depends on cluster time.
    fn has_deadlines(&self) -> bool;

    /// Whether clients have stored anything that a restore would drop.
    fn has_data(&self) -> bool;

    /// Prepares a machine that was loaded from a backup to take the place of `replaced`. Its deadlines
    /// are those of another clock, and clients may have seen higher revisions.
    fn restore(&mut self, replaced: &Self, now: ClusterTime, changes: &mut Vec<RowChange>);
}

/// How far a keyspace has come. Both numbers are the same on all servers, and never decrease.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// The number of commands that have changed a row. 0 if the keyspace was never used.
    pub changes: u64,
    /// How often a backup has replaced the keyspace. A watch can't continue across that.
    pub restores: u64,
}

/// The replica of a machine on this server.
pub trait Replicated<M>: Send + Sync {
    /// Applies an operation through the leader, and returns its reply. This replica may apply it later.
    fn write(&self, operation: Bytes) -> Pending<'_, Bytes>;

    /// Like [`Replicated::write`], but passes the writes that wait for room, as the renewal of a lease must.
    /// The caller limits their number.
    fn write_urgently(&self, operation: Bytes) -> Pending<'_, Bytes> {
        self.write(operation)
    }

    /// Has the leader promise from memory that these sessions of ZooKeeper last for another timeout, as if they
    /// were touched now. This is for a touch that waits for slow disks.
    fn keep_alive(&self, _sessions: Vec<i64>) -> Pending<'_, ()> {
        Box::pin(std::future::ready(Err(Unavailable::NotApplied("it has no sessions".to_owned()))))
    }

    /// Waits until this replica has every write that any server acknowledged before the call.
    fn barrier(&self) -> Pending<'_, ()>;

    /// Waits until this replica has every write that this server acknowledged before the call. A server that is
    /// cut off from the leader gives up after a few seconds, so that it can go on with stale reads.
    fn catch_up(&self) -> Pending<'_, ()>;

    /// The local state. No command of any keyspace is applied while the guard lives, and the holder must not
    /// call this or [`Replicated::now`] again, also for another keyspace.
    fn read(&self) -> MappedRwLockReadGuard<'_, M>;

    /// Is notified after each change of the local state.
    fn subscribe(&self) -> watch::Receiver<Progress>;

    /// Cluster time. On a follower it is up to a second behind.
    fn now(&self) -> ClusterTime;
}

/// All keyspaces of a server, for backups.
pub trait Keyspaces: Sync {
    /// The keyspace whose machine is `M`.
    fn keyspace<M: Machine>(&self) -> impl Replicated<M>;

    /// Replaces a keyspace with these rows, at once or not at all. They must be in the order of their names. Without
    /// `overwrite`, a keyspace that has data is refused. An error among the rows ends the restore.
    fn restore_keyspace<M: Machine>(
        &self,
        rows: impl Iterator<Item = Result<SpaceRow, Unavailable>> + Send,
        overwrite: bool,
    ) -> impl Future<Output = Result<Result<(), SpaceRefusal>, Unavailable>> + Send;
}

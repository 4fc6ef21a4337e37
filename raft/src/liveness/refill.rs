//! Remembers that this node's log has gone back, as after the restore of a machine from an image.
//!
//! A node that acknowledges an entry promises not to vote for a candidate without it. A node that has
//! lost the entry would break this promise, and a committed write could be lost. So each heartbeat
//! names the last entry that the follower has acknowledged. Until the follower has that entry again,
//! it is no candidate, and votes only for candidates that have the entry. It keeps the position in a
//! file, because the next leader wouldn't know it.
//!
//! After a start, the node waits a moment for that heartbeat before it votes (`voter`). Nobody can notice the loss
//! if the leader is gone by then. Should a committed entry be lost that way, a node that has applied it stops
//! ([`contradicts`]), because its state would differ from that of the others for ever.

use std::io::{self, ErrorKind, Write as _};
use std::path::{Path, PathBuf};

use openraft::raft::AppendEntriesRequest;
use support::tasks::{Tasks, blocking};
use tokio::sync::watch;

use crate::codec;
use crate::error::Fault;
use crate::types::{self, Position, Types};
use crate::wal::{LogPosition, Wal, sync_dir};

/// The name of the file in the node's folder.
const FILE: &str = "refill";

/// The entries that this node has lost.
pub(crate) struct Refill {
    /// The last entry that was found missing.
    lost: watch::Sender<Option<LogPosition>>,
    wal: Wal,
    applied: watch::Receiver<Position>,
}

impl Refill {
    /// Reads the file in `dir`, or removes it if the log is complete again.
    pub(crate) fn open(
        dir: &Path,
        wal: Wal,
        applied: watch::Receiver<Position>,
        tasks: &Tasks,
    ) -> Result<Refill, Fault> {
        let path = dir.join(FILE);
        let lost: Option<LogPosition> = match std::fs::read(&path) {
            Ok(bytes) => Some(codec::decode(&bytes).map_err(|error| Fault::at(&path, error))?),
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            Err(error) => return Err(Fault::at(&path, error)),
        };
        let refill = Refill { lost: watch::Sender::new(lost), wal, applied };
        if lost.is_some() && refill.goal().is_none() {
            std::fs::remove_file(&path).map_err(|error| Fault::at(&path, error))?;
        }
        tasks.spawn_until_shutdown(keep_in_file(dir.to_owned(), refill.lost.subscribe()));
        Ok(refill)
    }

    /// The last lost entry, while this node doesn't have it back.
    pub(super) fn goal(&self) -> Option<LogPosition> {
        let lost = *self.lost.borrow();
        lost.filter(|lost| Some(*lost) > self.last())
    }

    /// Compares the log with what this node has acknowledged to the current leader.
    pub(super) fn expect(&self, acknowledged: Option<LogPosition>) {
        let last = self.last();
        let is_new = acknowledged > *self.lost.borrow();
        if acknowledged > last && is_new {
            tracing::warn!(
                ?last,
                ?acknowledged,
                "this server has lost entries that it had stored, as if its disk was set back; the leader sends them again"
            );
            self.lost.send_replace(acknowledged);
        }
    }

    /// Right after the installation of a snapshot, the log may still end before the applied entries.
    fn last(&self) -> Option<LogPosition> {
        self.wal.ends().1.max(self.applied.borrow().applied)
    }
}

/// Whether a leader's log has an entry in the place of one that this node knows to be committed.
pub(crate) fn contradicts(request: &AppendEntriesRequest<Types>, committed: LogPosition) -> bool {
    let ids =
        request.prev_log_id.into_iter().chain(request.entries.iter().map(|entry| entry.log_id));
    let mut old = ids.map(types::position).take_while(|entry| entry.index <= committed.index);
    old.any(|entry| entry.term > committed.term)
}

async fn keep_in_file(dir: PathBuf, mut lost: watch::Receiver<Option<LogPosition>>) {
    while lost.changed().await.is_ok() {
        let Some(position) = *lost.borrow_and_update() else { continue };
        let dir = dir.clone();
        let written = blocking(move || write(&dir, position)).await;
        if let Err(error) = written.and_then(|written| written) {
            tracing::warn!(%error, "could not record which entries this server has lost");
        }
    }
}

fn write(dir: &Path, position: LogPosition) -> io::Result<()> {
    let temporary = dir.join(FILE).with_extension("new");
    let mut file = std::fs::File::create(&temporary)?;
    file.write_all(&codec::encode(&position))?;
    file.sync_all()?;
    std::fs::rename(temporary, dir.join(FILE))?;
    sync_dir(dir)
}

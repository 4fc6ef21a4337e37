//! The server's side of an import.

use std::sync::{Arc, OnceLock};

use base::model::{SpaceRefusal, SpaceRow, Unavailable};
use base::space::{Machine as _, Pending};
use futures::{StreamExt as _, stream};
use tokio::sync::Semaphore;
use tonic::Status;

use super::convert::{Converter, Database};
use super::wire::{ImportRequest, Summary};
use crate::unavailable::read_failed;
use crate::{Caller, Etcd, Messages, auth};

/// Maximum number of snapshots that are sent at once. Each keeps the versions of its moment in memory.
const SNAPSHOTS_MAX: usize = 8;
/// How long the server waits for a client to send or to read. A silent one would block others.
pub(super) const SILENCE_MAX: std::time::Duration = std::time::Duration::from_mins(1);

/// Replaces the v3 keyspace with rows. The flag says whether it may have data.
pub type Restore =
    Box<dyn Fn(Vec<SpaceRow>, bool) -> Pending<'static, Result<(), SpaceRefusal>> + Send + Sync>;

pub(crate) struct Transfers {
    restore: OnceLock<Restore>,
    /// Has one permit, because an import takes as much memory as the quota.
    imports: Semaphore,
    pub(super) snapshots: Arc<Semaphore>,
}

impl Default for Transfers {
    fn default() -> Self {
        Self {
            restore: OnceLock::new(),
            imports: Semaphore::new(1),
            snapshots: Arc::new(Semaphore::new(SNAPSHOTS_MAX)),
        }
    }
}

impl Etcd {
    /// Lets clients import. Only the first call counts.
    pub fn accept_imports(&self, restore: Restore) {
        self.transfers.restore.get_or_init(|| restore);
    }
}

pub(crate) async fn import(
    etcd: Arc<Etcd>,
    caller: Caller,
    requests: Messages<ImportRequest>,
) -> Result<Messages<Summary>, Status> {
    let restore = etcd.transfers.restore.get().ok_or(etcd_proto::Error::NotCapable)?;
    require_root(&etcd, &caller).await?;
    let _permit = etcd
        .transfers
        .imports
        .try_acquire()
        .map_err(|_taken| Status::aborted("another import is running"))?;
    let (Database { rows, has_auth, mut summary, .. }, overwrite) =
        receive(&etcd, requests).await?;
    // Authentication may have been turned on meanwhile.
    require_root(&etcd, &caller).await?;
    summary.notes.extend(consequences(&etcd, has_auth).map(str::to_owned));
    let outcome = restore(rows, overwrite).await.map_err(|why| match why {
        Unavailable::Unknown(_) => Status::unknown(why.to_string()),
        _ => Status::aborted(why.to_string()),
    });
    outcome?.map_err(|why| refusal(&why))?;
    tracing::info!("imported a snapshot of etcd: {summary}");
    Ok(stream::iter([Ok(summary)]).boxed())
}

async fn require_root(etcd: &Arc<Etcd>, caller: &Caller) -> Result<(), Status> {
    etcd.v3.barrier().await.map_err(read_failed)?;
    auth::require_admin(etcd, caller).await
}

/// Also returns whether the client allows to overwrite data.
async fn receive(
    etcd: &Etcd,
    mut requests: Messages<ImportRequest>,
) -> Result<(Database, bool), Status> {
    let mut converter = Converter::new(etcd.settings.quota_bytes);
    while let Ok(Some(request)) = tokio::time::timeout(SILENCE_MAX, requests.next()).await {
        let ImportRequest { records, overwrite, is_last } = request?;
        // This only saves the rest of the upload. The store checks it again when it replaces the keyspace.
        if !overwrite && etcd.v3.read().has_data() {
            return Err(refusal(&SpaceRefusal::HasData));
        }
        records.iter().try_for_each(|record| converter.add(record))?;
        if is_last {
            return Ok((converter.finish(), overwrite));
        }
        tokio::task::yield_now().await;
    }
    Err(Status::aborted("the upload has ended before its last record"))
}

fn consequences(etcd: &Etcd, has_auth: bool) -> impl Iterator<Item = &'static str> + use<> {
    let replaced = etcd.v3.read();
    let notes = [
        (
            true,
            "The members stay those of this cluster. Keys of the v2 API are never in a snapshot.",
        ),
        (has_auth, "Authentication is on, with the users and passwords of the file."),
        (
            !has_auth && replaced.auth().is_enabled(),
            "Authentication is OFF now, as it is in the file.",
        ),
        (
            replaced.revision() > 1,
            "This cluster had revisions of its own. So the revision is raised and the history is compacted, which makes clients read again.",
        ),
    ];
    notes.into_iter().filter_map(|(applies, note)| applies.then_some(note))
}

fn refusal(why: &SpaceRefusal) -> Status {
    match why {
        SpaceRefusal::HasData => Status::already_exists(
            "the cluster has keys, history, leases or users already. --overwrite replaces them all",
        ),
        _ => Status::aborted(why.to_string()),
    }
}

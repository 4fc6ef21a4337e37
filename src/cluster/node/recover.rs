//! Locks the data folder of a stopped server, and lets its replica recover a lost quorum.

use server::replica;
use server::replica::{RecoverError, RecoverOptions, RecoveryReport};

use super::lock::FolderLock;
use super::{NodeError, identity};

/// Reads the data folder of a stopped server and, with [`replica::RecoverMode::Write`], rewrites the
/// membership in its log.
///
/// # Errors
///
/// [`NodeError`] if the server still runs, if it never belonged to a cluster, if a survivor is not
/// in the membership, if this server is not among the survivors, or if the disk fails.
pub async fn recover(options: &RecoverOptions) -> Result<RecoveryReport, NodeError> {
    let dir = &options.data_dir;
    let id = identity::stored_id(dir)?.ok_or_else(|| {
        NodeError::File(
            dir.clone(),
            "this folder holds no data of a server: it has no node-id".to_owned(),
        )
    })?;
    let _lock = FolderLock::take(dir)?;
    super::healing::refuse_lost_writes(dir).await?;
    replica::recover(options, &id.to_string()).await.map_err(|error| match error {
        RecoverError::Options(why) => NodeError::Config(why),
        RecoverError::Disk(error) => NodeError::Replica(error),
    })
}

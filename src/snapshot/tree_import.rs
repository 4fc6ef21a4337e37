//! Carries a tree that was copied from ZooKeeper into the store, in the format of a backup's `zookeeper.bin`.

use std::io::Read as _;

use base::space::Rows;
use bytes::Bytes;
use zookeeper_tree::Tree;

use super::spaces::{Encoder, SpaceFile, ZOOKEEPER_FILE};
use crate::model::{SpaceRefusal, Unavailable};
use crate::replica::Replica;

/// Why a tree was not imported.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ImportError {
    #[error("the tree is damaged, or of a later version")]
    Damaged,
    #[error(transparent)]
    Refused(#[from] SpaceRefusal),
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
}

/// Encodes the rows of a tree for [`import_tree`].
pub(crate) fn encode_rows(rows: Rows) -> Vec<u8> {
    let mut bytes = Vec::new();
    Encoder::new(rows, || ()).read_to_end(&mut bytes).expect("a row is far below four gigabytes");
    bytes
}

/// Replaces the tree, at once or not at all. Without `overwrite`, a tree that has data is refused.
pub(crate) async fn import_tree(
    replica: &Replica,
    encoded: &Bytes,
    overwrite: bool,
) -> Result<(), ImportError> {
    let rows = SpaceFile::decode(ZOOKEEPER_FILE, encoded).ok().ok_or(ImportError::Damaged)?;
    Ok(replica.space::<Tree>().restore(rows, overwrite).await??)
}

//! Carries a tree that was copied from ZooKeeper into the store, in the format of a backup's `zookeeper.bin`.
//!
//! The backup of `portolan zookeeper` is that file in gzip, whose checksum shows damage. Both kinds of servers
//! take the tree from the backups of both.

use std::io::{self, Read as _, Write};

use base::model::{SpaceRefusal, Unavailable};
use base::space::{Keyspaces, Rows};
use bytes::Bytes;
use flate2::Compression;
use flate2::bufread::GzDecoder;
use flate2::write::GzEncoder;
use support::tasks::blocking;
use zookeeper_tree::Tree;

use super::archive;
use super::spaces::{Encoder, MAGIC, SPACE_BYTES_MAX, SpaceFile, ZOOKEEPER_FILE};

/// Why a tree was not imported.
#[derive(Debug, thiserror::Error)]
pub enum ImportError {
    #[error("the tree is damaged, or of a later version")]
    Damaged,
    #[error(
        "this snapshot has no tree. Only a full backup has one, which needs the admin socket of a server"
    )]
    NoTree,
    #[error(transparent)]
    Refused(#[from] SpaceRefusal),
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
}

/// Encodes the rows of a tree for [`import_tree`].
pub fn encode_rows(rows: Rows) -> Vec<u8> {
    let mut bytes = Vec::new();
    Encoder::new(rows, || ()).read_to_end(&mut bytes).expect("a row is far below four gigabytes");
    bytes
}

/// Makes a backup that has only the tree.
pub fn pack_tree(rows: Rows) -> io::Result<Vec<u8>> {
    let mut file = GzEncoder::new(Vec::new(), Compression::fast());
    io::copy(&mut Encoder::new(rows, || ()), &mut file)?;
    file.finish()
}

/// Whether a file begins like a result of [`pack_tree`].
pub fn is_packed_tree(file: &[u8]) -> bool {
    let mut start = [0; MAGIC.len()];
    GzDecoder::new(file).read_exact(&mut start).is_ok() && start == MAGIC
}

/// The encoded rows in the body of an import, in a backup of the tree, or in a full backup.
fn unpack_tree(file: Bytes) -> Result<Bytes, ImportError> {
    if file.starts_with(MAGIC) {
        return Ok(file);
    }
    let mut rows = Vec::new();
    if is_packed_tree(&file) {
        let size = GzDecoder::new(&file[..]).take(SPACE_BYTES_MAX as u64).read_to_end(&mut rows);
        size.ok().filter(|size| *size < SPACE_BYTES_MAX).ok_or(ImportError::Damaged)?;
    } else {
        let mut outputs: [&mut dyn Write; 4] =
            [&mut io::sink(), &mut io::sink(), &mut io::sink(), &mut rows];
        archive::read(&file[..], &mut outputs, SPACE_BYTES_MAX).ok().ok_or(ImportError::Damaged)?;
    }
    if rows.is_empty() { Err(ImportError::NoTree) } else { Ok(rows.into()) }
}

/// Replaces the tree, at once or not at all. Without `overwrite`, a tree that has data is refused.
pub async fn import_tree(
    replica: &impl Keyspaces,
    file: &Bytes,
    overwrite: bool,
) -> Result<(), ImportError> {
    let file = file.clone();
    let encoded = blocking(move || unpack_tree(file)).await.ok().ok_or(ImportError::Damaged)??;
    let rows = SpaceFile::decode(ZOOKEEPER_FILE, &encoded).ok().ok_or(ImportError::Damaged)?;
    Ok(replica.restore_keyspace::<Tree>(rows, overwrite).await??)
}

//! Carries a tree that was copied from ZooKeeper into the store, in the format of a backup's `zookeeper.bin`.
//!
//! The backup of `portolan zookeeper` is that file in gzip, whose checksum shows damage. Both kinds of servers
//! take the tree from the backups of both.

use std::io::{self, Cursor, Read as _};

use base::model::{SpaceRefusal, Unavailable};
use base::space::{Keyspaces, Rows};
use bytes::Bytes;
use flate2::Compression;
use flate2::bufread::GzDecoder;
use flate2::write::GzEncoder;
use support::tasks::blocking;
use zookeeper_tree::Tree;

use super::archive;
use super::source::{Content, Source, within_memory};
use super::spaces::{
    MAGIC, RowReader, SPACE_BYTES_MAX, SpaceFile, ZOOKEEPER_FILE, check_rows, encode,
};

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
    encode(rows, || ()).read_to_end(&mut bytes).expect("a row is far below four gigabytes");
    bytes
}

/// Makes a backup that has only the tree.
pub fn pack_tree(rows: Rows) -> io::Result<Vec<u8>> {
    let mut file = GzEncoder::new(Vec::new(), Compression::fast());
    io::copy(&mut encode(rows, || ()), &mut file)?;
    file.finish()
}

/// Whether a file begins like a result of [`pack_tree`].
pub fn is_packed_tree(file: &[u8]) -> bool {
    let mut start = [0; MAGIC.len()];
    GzDecoder::new(file).read_exact(&mut start).is_ok() && start == MAGIC
}

/// The checked rows in the body of an import, in a backup of the tree, or in a full backup.
fn unpack_tree(file: Bytes) -> Result<RowReader<Content>, ImportError> {
    let open: fn(Bytes) -> Content = if file.starts_with(MAGIC) {
        |file| Box::new(Cursor::new(file))
    } else if is_packed_tree(&file) {
        |file| Box::new(io::BufReader::new(GzDecoder::new(Cursor::new(file))))
    } else {
        return tree_of_full_backup(Source::in_memory(file));
    };
    let mut content = open(file.clone()).take(SPACE_BYTES_MAX as u64);
    if check_rows(ZOOKEEPER_FILE, &mut content).is_err() || content.limit() == 0 {
        return Err(ImportError::Damaged);
    }
    RowReader::new(Box::new(within_memory(open(file))) as Content).or(Err(ImportError::Damaged))
}

/// The other files of the backup only need their checksums, so they may be of a later version.
fn tree_of_full_backup(source: Source) -> Result<RowReader<Content>, ImportError> {
    let name = ZOOKEEPER_FILE;
    let mut checked = Ok(());
    let read = archive::read(source.clone(), SPACE_BYTES_MAX, &mut |found, content| {
        if found == name {
            checked = check_rows(name, content);
        }
    });
    let (_, mut files) = checked.and(read).or(Err(ImportError::Damaged))?;
    let place = files.remove(name).ok_or(ImportError::NoTree)?.place;
    SpaceFile { name, source, place }.rows().or(Err(ImportError::Damaged))
}

/// Replaces the tree, at once or not at all. Without `overwrite`, a tree that has data is refused.
pub async fn import_tree(
    replica: &impl Keyspaces,
    file: &Bytes,
    overwrite: bool,
) -> Result<(), ImportError> {
    let file = file.clone();
    let rows = blocking(move || unpack_tree(file)).await.or(Err(ImportError::Damaged))??;
    Ok(replica.restore_keyspace::<Tree>(rows, overwrite).await??)
}

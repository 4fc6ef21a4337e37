//! The checksum of `HashKV`.
//!
//! It covers the versions in the form that etcd's database has them, so an operator can compare it with
//! etcd's after moving in. It doesn't depend on how far the removal of compacted versions has come.

use bytes::Bytes;
use crc32c::{crc32c, crc32c_append};
use etcd_proto::Error;
use etcd_proto::mvccpb::KeyValue;
use prost::Message as _;

use crate::{Keyspace, Position, Version};

/// How much of the quota's bytes one call visits.
const PIECE_BYTES: u64 = 128 * 1024;

/// A checksum of the history up to a revision, which is computed in short pieces.
pub struct HistoryHash {
    /// The checksum so far.
    pub hash: u32,
    /// The compaction that it is valid for.
    pub compacted: i64,
    /// The current revision at the start.
    pub revision: i64,
    next: Position,
    end: Position,
}

impl HistoryHash {
    /// Starts a checksum up to `revision`. 0 means the current one.
    ///
    /// # Errors
    ///
    /// The revision is compacted or in the future.
    pub fn new(keyspace: &Keyspace, revision: i64) -> Result<Self, Error> {
        let readable = keyspace.readable();
        readable.check(revision.max(0))?;
        Ok(Self {
            hash: crc32c(b"key"),
            compacted: readable.compacted,
            revision: readable.current,
            next: Position::default(),
            end: Position::after(if revision == 0 { readable.current } else { revision }),
        })
    }

    /// Adds the next piece, and returns whether it was the last.
    ///
    /// # Errors
    ///
    /// [`Error::Compacted`] if a later compaction has removed versions.
    pub fn advance(&mut self, keyspace: &Keyspace) -> Result<bool, Error> {
        keyspace.check_retained(Position::after(self.compacted.max(0)))?;
        let (end, mut visited) = (self.end, 0);
        for version in
            keyspace.versions_from(self.next).take_while(|version| version.position() < end)
        {
            if visited >= PIECE_BYTES {
                return Ok(false);
            }
            let current = || keyspace.history.before(version.key(), end).map(Version::position);
            if version.revision() > self.compacted || current() == Some(version.position()) {
                self.add(version);
            }
            visited += version.cost();
            self.next = version.position().next();
        }
        Ok(true)
    }

    fn add(&mut self, version: &Version) {
        let mut add = |bytes: &[u8]| self.hash = crc32c_append(self.hash, bytes);
        add(&version.revision().to_be_bytes());
        add(b"_");
        add(&u64::from(version.position().sub).to_be_bytes());
        if version.is_tombstone() {
            add(b"t");
            let key = Bytes::copy_from_slice(version.key());
            add(&KeyValue { key, ..KeyValue::default() }.encode_to_vec());
        } else {
            add(version.encoded());
        }
    }
}

//! A visit of a range of keys at a fixed position, which can pause.

use bytes::Bytes;
use etcd_proto::Error;
use serde::{Deserialize, Serialize};

use crate::{KeyRange, Keyspace, Position, Version};

/// The keys that a reader visits before it releases the lock.
pub(super) const PIECE_KEYS: usize = 1024;

/// The revisions that a request may name.
#[derive(Clone, Copy)]
pub(crate) struct Readable {
    pub(crate) compacted: i64,
    pub(crate) current: i64,
}

impl Readable {
    pub(crate) fn check(self, revision: i64) -> Result<(), Error> {
        match revision {
            0 => Ok(()),
            _ if revision > self.current => Err(Error::FutureRev),
            _ if revision < self.compacted => Err(Error::Compacted),
            _ => Ok(()),
        }
    }
}

impl Keyspace {
    pub(crate) fn readable(&self) -> Readable {
        Readable { compacted: self.compacted(), current: self.revision() }
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Walk {
    key: Bytes,
    range_end: Bytes,
    position: Position,
}

impl Walk {
    /// A walk that sees all changes below `position`.
    pub(super) fn new(key: &Bytes, range_end: &Bytes, position: Position) -> Self {
        Self { key: key.clone(), range_end: range_end.clone(), position }
    }

    /// Visits values while `visit` returns true. Each key takes one from `budget`, also a deleted one.
    /// Returns false if the budget has ended first.
    pub(super) fn advance(
        &mut self,
        keyspace: &Keyspace,
        budget: &mut usize,
        mut visit: impl FnMut(&Version) -> bool,
    ) -> Result<bool, Error> {
        keyspace.check_retained(self.position)?;
        let mut paused_at = None;
        for versions in keyspace.history.range(KeyRange::new(&self.key, &self.range_end)) {
            if *budget == 0 {
                paused_at = Some(Bytes::copy_from_slice(versions.key()));
                break;
            }
            *budget -= 1;
            if !versions.before(self.position).is_none_or(&mut visit) {
                break;
            }
        }
        let Some(key) = paused_at else { return Ok(true) };
        self.key = key;
        Ok(false)
    }
}

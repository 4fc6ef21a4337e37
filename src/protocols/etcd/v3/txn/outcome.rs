//! The results of a request, from which the API encodes its answer.

use etcd_proto::Error;
use serde::{Deserialize, Serialize};

use super::Scan;
use super::walk::PIECE_KEYS;
use crate::Keyspace;

/// The most bytes of keys and values in the reply to a write. Every server encodes that reply.
const INLINE_BYTES_MAX: usize = 256 * 1024;

/// What one operation did. Each revision is the one after the operation.
#[derive(Debug, Serialize, Deserialize)]
pub enum Step {
    /// A range, which has one scan.
    Range {
        /// The revision for its header.
        revision: i64,
    },
    /// A put.
    Put {
        /// The revision for its header.
        revision: i64,
        /// Whether it has a scan, for the previous value.
        has_scan: bool,
    },
    /// A deletion.
    Delete {
        /// The revision for its header.
        revision: i64,
        /// The number of deleted keys.
        deleted: i64,
        /// Whether it has a scan, for the previous values.
        has_scan: bool,
    },
    /// A transaction.
    Txn {
        /// Whether its conditions held.
        succeeded: bool,
        /// The steps of the chosen branch.
        steps: Vec<Step>,
    },
}

/// The results of a request.
#[derive(Debug, Serialize, Deserialize)]
pub struct Outcome {
    /// The revision after the request.
    pub revision: i64,
    /// What the request did.
    pub step: Step,
    /// The scans, in the order of their steps.
    pub scans: Vec<Scan>,
    /// The number of scans that have reached their end.
    complete: usize,
}

impl Outcome {
    pub(super) fn new(revision: i64, step: Step, scans: Vec<Scan>) -> Self {
        Self { revision, step, scans, complete: 0 }
    }

    /// Whether all keys have been read.
    pub fn is_complete(&self) -> bool {
        self.complete >= self.scans.len()
    }

    /// The number of versions that it holds.
    pub fn found(&self) -> usize {
        self.scans.iter().map(|scan| scan.found.len()).sum()
    }

    /// Reads a short piece from a keyspace that has reached [`Self::revision`].
    ///
    /// # Errors
    ///
    /// [`Error::Compacted`] if the versions have been removed meanwhile.
    pub fn advance(&mut self, keyspace: &Keyspace) -> Result<(), Error> {
        let mut budget = PIECE_KEYS;
        while let Some(scan) = self.scans.get_mut(self.complete)
            && budget > 0
            && scan.advance(keyspace, &mut budget)?
        {
            self.complete += 1;
            budget = budget.saturating_sub(1);
        }
        Ok(())
    }

    /// Reads all keys if they are few and small, and otherwise none.
    pub(super) fn complete_if_small(&mut self, keyspace: &Keyspace) {
        let unread = self.scans.clone();
        let is_complete = self.advance(keyspace).is_ok() && self.is_complete();
        if !is_complete
            || self.scans.iter().map(|scan| scan.found_bytes).sum::<usize>() > INLINE_BYTES_MAX
        {
            (self.scans, self.complete) = (unread, 0);
        }
    }

    /// Keeps a sorted scan with a small limit from holding its whole range. This needs no lock.
    pub fn trim(&mut self) {
        if let Some(scan) = self.scans.get_mut(self.complete) {
            scan.trim();
        }
    }

    /// Sorts the complete scans, and applies their limits. This needs no lock.
    pub fn finish(&mut self) {
        self.scans.iter_mut().for_each(Scan::finish);
    }
}

//! What a secondary datacenter asks its primary, and the answer.

use std::collections::BTreeMap;

use base::model::Index;
use client::Secret;
use serde::{Deserialize, Serialize};

use super::ledger::Hashes;
use crate::records::Entry;

/// A batch ends when it has this many records, or this many bytes of them.
pub(super) const BATCH_RECORDS_MAX: usize = 1000;
pub(super) const BATCH_BYTES: usize = 512 * 1024;

/// A question of a secondary. The answer is a [`Batch`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum CopyRequest {
    /// The records that differ. It may wait for one. It needs `acl = "read"`, and `"write"` for tokens.
    Compare(Comparison),
    /// Some tokens with their policies and roles. Their secrets are all the right that it needs.
    Look(Lookup),
    /// No records. It may wait until [`Batch::epoch`] is different from this value.
    Epoch(Option<u64>),
}

/// The copies that a secondary has.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Comparison {
    /// The sums of the first buckets, or of all if it copies tokens.
    pub(super) sums: Vec<u64>,
    /// The content of some buckets.
    pub(super) listed: BTreeMap<u8, Hashes>,
}

/// The tokens that a secondary asks for.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Lookup {
    pub(super) secrets: Vec<Secret>,
    /// The records that the answer may leave out.
    pub(super) known: Hashes,
}

impl Lookup {
    /// Maximum number of secrets in one lookup.
    pub const SECRETS_MAX: usize = 64;

    /// Makes this ask for what a full batch had no room for.
    pub fn continue_after(&mut self, batch: &Batch) {
        self.known.extend(batch.items.iter().map(|item| (item.name.clone(), item.hash)));
    }
}

/// Records of the primary. Each one comes after those that it refers to.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Batch {
    /// The primary's index.
    pub index: Index,
    /// Changes whenever the primary changes or deletes a record.
    pub epoch: u64,
    /// The buckets that still differ after this batch.
    pub differing: Vec<u8>,
    /// Whether records were left out because of the size.
    pub is_full: bool,
    /// The lineage of the former primary of which this one has adopted a full copy.
    pub adopted: Option<u64>,
    pub(super) lineage: u64,
    pub(super) items: Vec<Item>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Item {
    /// Such as `token/ACCESSOR`.
    pub(super) name: String,
    pub(super) hash: u64,
    /// `None` if the primary doesn't have it.
    pub(super) record: Option<Entry>,
}

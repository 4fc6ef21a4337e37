//! The hashes of records, in buckets. Datacenters of different releases must choose the same bucket for a name.

use std::collections::BTreeMap;

use sha2::{Digest as _, Sha256};

use crate::records::{POLICIES, ROLES};

/// Policies have the first buckets, then come roles, then tokens. So a record follows those that it refers to.
const FIRST_OF_ROLES: u8 = 32;
pub(super) const FIRST_OF_TOKENS: u8 = 48;

/// The hashes of some records, by name.
pub(super) type Hashes = BTreeMap<String, u64>;

#[derive(Debug, Default)]
pub(crate) struct Ledger(BTreeMap<u8, Bucket>);

#[derive(Debug, Default)]
struct Bucket {
    sum: u64,
    hashes: Hashes,
}

impl Ledger {
    pub(super) fn set(&mut self, name: &str, hash: Option<u64>) {
        let bucket = self.0.entry(bucket_of(name)).or_default();
        bucket.sum ^= bucket.hashes.remove(name).unwrap_or(0) ^ hash.unwrap_or(0);
        bucket.hashes.extend(hash.map(|hash| (name.to_owned(), hash)));
    }

    /// The hash of a record, or 0 if there is none.
    pub(super) fn hash(&self, name: &str) -> u64 {
        self.hashes(bucket_of(name)).and_then(|hashes| hashes.get(name)).copied().unwrap_or(0)
    }

    /// The sum of a bucket, which is 0 if it is empty.
    pub(super) fn sum(&self, bucket: u8) -> u64 {
        self.0.get(&bucket).map_or(0, |bucket| bucket.sum)
    }

    pub(super) fn hashes(&self, bucket: u8) -> Option<&Hashes> {
        self.0.get(&bucket).map(|bucket| &bucket.hashes)
    }
}

pub(super) fn bucket_of(name: &str) -> u8 {
    let byte = Sha256::digest(name)[0];
    if name.starts_with(POLICIES) {
        byte % FIRST_OF_ROLES
    } else if name.starts_with(ROLES) {
        FIRST_OF_ROLES + byte % (FIRST_OF_TOKENS - FIRST_OF_ROLES)
    } else {
        FIRST_OF_TOKENS + byte % (u8::MAX - FIRST_OF_TOKENS + 1)
    }
}

/// Only the primary hashes records, and a secondary stores the hash that it gets.
pub(super) fn hash_of(lineage: u64, record: &[u8]) -> u64 {
    let digest = Sha256::new().chain_update(lineage.to_le_bytes()).chain_update(record).finalize();
    digest.iter().take(8).fold(0, |hash, byte| (hash << 8) | u64::from(*byte))
}

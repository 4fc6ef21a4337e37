//! Computes the hashes of the keys and their history, which members compare.
//!
//! In one cluster, a hash depends only on its revision and on the last compaction. An import keeps that true,
//! because it compacts above all earlier revisions unless there never was a key.

use std::sync::{Arc, OnceLock};

use base::space::Replicated;
use etcd_api::ClusterIdentity;
use etcd_v3::{HistoryHash, Keyspace};
use serde::{Deserialize, Serialize};
use support::tasks::blocking;
use tokio::sync::Semaphore;

use super::local::LocalMember;

/// Maximum number of hashes that are computed at once. Each takes a thread.
const HASHES_MAX: usize = 2;

/// The hash of one member.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct MemberHash {
    cluster: ClusterIdentity,
    pub(super) member: u64,
    pub(super) revision: i64,
    compacted: i64,
    hash: u32,
}

impl MemberHash {
    /// Whether both members have the same data. `None` if the hashes of sound members could differ too.
    pub(super) fn agrees_with(&self, other: &Self) -> Option<bool> {
        let scope = |hash: &Self| (hash.cluster, hash.revision, hash.compacted);
        (self.cluster.incarnation != 0 && scope(self) == scope(other))
            .then_some(self.hash == other.hash)
    }
}

/// Computes this member's hashes.
pub(super) struct Hasher {
    local: Arc<LocalMember>,
    /// The peer port opens before there is a keyspace.
    keyspace: OnceLock<Arc<dyn Replicated<Keyspace>>>,
    permits: Arc<Semaphore>,
}

impl Hasher {
    pub(super) fn new(local: Arc<LocalMember>) -> Self {
        Self { local, keyspace: OnceLock::new(), permits: Arc::new(Semaphore::new(HASHES_MAX)) }
    }

    pub(super) fn attach(&self, keyspace: Arc<dyn Replicated<Keyspace>>) {
        self.keyspace.get_or_init(|| keyspace);
    }

    /// The hash at `revision`, or at the current revision if that is lower. `None` if there never was a key,
    /// or if a compaction has removed what the hash needs.
    pub(super) async fn up_to(&self, revision: i64) -> Option<MemberHash> {
        let keyspace = Arc::clone(self.keyspace.get()?);
        let permit = Arc::clone(&self.permits).acquire_owned().await.ok()?;
        let (cluster, member) = (self.local.roster().cluster, self.local.id);
        let compute = move || {
            let _permit = permit;
            let revision = revision.min(keyspace.read().revision());
            if revision <= 1 {
                return None;
            }
            let mut sum = HistoryHash::new(&keyspace.read(), revision).ok()?;
            while !sum.advance(&keyspace.read()).ok()? {}
            Some(MemberHash { cluster, member, revision, compacted: sum.compacted, hash: sum.hash })
        };
        blocking(compute).await.ok()?
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_hashes_of_the_same_history_are_compared() {
        let cluster = |incarnation| ClusterIdentity { id: 9, origin: 0, incarnation };
        let own = MemberHash { cluster: cluster(1), member: 1, revision: 5, compacted: 3, hash: 7 };
        let other = MemberHash { member: 2, hash: 8, ..own };
        let unformed = MemberHash { cluster: cluster(0), ..other };
        for (other, expected) in [
            (MemberHash { hash: 7, ..other }, Some(true)),
            (other, Some(false)),
            (MemberHash { revision: 4, ..other }, None),
            (MemberHash { compacted: 4, ..other }, None),
            (MemberHash { cluster: cluster(2), ..other }, None),
            (unformed, None),
        ] {
            assert_eq!(own.agrees_with(&other), expected, "{other:?}");
        }
        assert_eq!(unformed.agrees_with(&unformed), None);
    }
}

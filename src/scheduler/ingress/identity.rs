//! Notices that the records of the ingress come from another cluster (pure).
//!
//! A backup has the identity of its source, but a restore leaves the cluster's id as it is. So no way of restoring has to
//! know about the ingress.

use fleet_types::State;
use fleet_types::ingress::{Identity, digest};

/// The length of a cluster's id in marks and in the answers to probes, in hexadecimal digits.
pub(crate) const CLUSTER_DIGITS: usize = 8;

/// The identity that the cluster with this id should have.
pub(crate) fn identity(state: &State, cluster_id: &str, now: u64) -> Identity {
    let cluster = digest(&cluster_id.to_owned()).chars().take(CLUSTER_DIGITS).collect();
    let rank = match &state.ingress.identity {
        Some(stored) if stored.cluster == cluster => stored.rank,
        // By the time, the later of two restores of one backup prevails. Whatever the clocks say, the source doesn't.
        Some(source) => now.max(source.rank.saturating_add(1)),
        // The backups of earlier releases have no identity, but their history shows a restore.
        None if !state.backups.settings.history().ancestors.is_empty() => now,
        None => 0,
    };
    Identity { cluster, rank }
}

//! Identifiers and counters: store index, cluster time, session id.

use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// A counter in the store. Each applied command that changes a [`super::Topic`] increases it.
///
/// This is Consul's `ModifyIndex`, not the Raft index. It never decreases, not even when a backup
/// is restored.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Index(pub u64);

impl Index {
    /// The index as clients see it. It is never 0, because clients that get 0 poll without a pause.
    pub fn shown(self) -> u64 {
        self.0.max(1)
    }
}

/// Replicated time in milliseconds since the cluster began. It stands still while there is no
/// leader.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct ClusterTime(pub u64);

impl ClusterTime {
    /// This time plus `span`.
    #[must_use]
    pub fn after(self, span: std::time::Duration) -> Self {
        Self(self.0.saturating_add(u64::try_from(span.as_millis()).unwrap_or(u64::MAX)))
    }
}

/// A session's id. It is chosen before the session's creation is proposed, because every replica
/// must store the same id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct SessionId(pub Uuid);

/// How the id of a host's lease begins. No random UUID does, because of its version.
const LEASE_MARK: &[u8; 8] = b"\0lease\x80\0";

impl SessionId {
    /// A new id for the lease of a host in a secure cluster. Such a session does not depend on the
    /// catalog, survives a restore, and is hidden from Consul's API.
    pub fn new_lease() -> Self {
        Self(Uuid::from_u64_pair(u64::from_be_bytes(*LEASE_MARK), Uuid::new_v4().as_u64_pair().1))
    }

    /// Whether [`Self::new_lease`] has made this id.
    pub fn is_lease(self) -> bool {
        self.0.as_bytes().starts_with(LEASE_MARK)
    }
}

impl std::fmt::Display for SessionId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.fmt(f)
    }
}

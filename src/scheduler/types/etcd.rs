//! What servers report about etcd's keyspaces, for `status`, the web interface and alerts.

use serde::{Deserialize, Serialize};

/// A problem that a server puts into the metadata of its node. The sentence there names no key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EtcdProblem {
    /// Writes are refused, because of the quota or an alarm.
    Full,
    /// Most of the quota is used.
    NearlyFull,
    /// The port stays closed until all servers are upgraded.
    PortWaits,
}

impl EtcdProblem {
    /// The end of its key in the metadata.
    pub fn kind(self) -> &'static str {
        match self {
            Self::Full => "etcd-full",
            Self::NearlyFull => "etcd-nearly-full",
            Self::PortWaits => "etcd-port",
        }
    }

    /// The problem with this [`Self::kind`].
    pub fn of_kind(kind: &str) -> Option<Self> {
        [Self::Full, Self::NearlyFull, Self::PortWaits]
            .into_iter()
            .find(|problem| problem.kind() == kind)
    }
}

/// The field `Etcd` of `/v1/agent/self`, on the servers of a cluster that has used etcd's API.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct EtcdUsage {
    /// The number of keys of the v3 API.
    pub keys: u64,
    /// What they and their history count for the quota.
    pub used_bytes: u64,
    /// The quota of the v3 API.
    pub quota_bytes: u64,
    /// What the tree of the v2 API uses.
    pub v2_bytes: u64,
    /// The prefixes that use most, each with its bytes. Only administrators get them, and only when room is short.
    pub largest_prefixes: Vec<(String, u64)>,
}

//! What servers report about ZooKeeper's tree, for `status`, the web interface, metrics and alerts.

use serde::{Deserialize, Serialize};

/// A problem that a server puts into the metadata of its node. The sentence there names no path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ZooKeeperProblem {
    /// Writes are refused because of the quota.
    Full,
    /// Most of the quota is used.
    NearlyFull,
    /// The port stays closed until all servers are upgraded.
    PortWaits,
}

impl ZooKeeperProblem {
    /// The end of its key in the metadata.
    pub fn kind(self) -> &'static str {
        match self {
            Self::Full => "zookeeper-full",
            Self::NearlyFull => "zookeeper-nearly-full",
            Self::PortWaits => "zookeeper-port",
        }
    }

    /// The problem with this [`Self::kind`].
    pub fn of_kind(kind: &str) -> Option<Self> {
        [Self::Full, Self::NearlyFull, Self::PortWaits]
            .into_iter()
            .find(|problem| problem.kind() == kind)
    }
}

/// The field `ZooKeeper` of `/v1/agent/self`, on a server that has the port or a tree.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct ZooKeeperUsage {
    /// The number of nodes, including those that every tree has.
    pub nodes: u64,
    /// Whether clients have stored anything that a restore would drop.
    pub has_data: bool,
    /// The number of sessions on all servers.
    pub sessions: u64,
    /// What the tree counts for the quota.
    pub used_bytes: u64,
    /// The quota of the whole tree.
    pub quota_bytes: u64,
    /// The number of connections to this server.
    pub connections: u64,
    /// The number of their watches.
    pub watches: u64,
    /// The number of their requests that have no answer yet.
    pub outstanding_requests: u64,
}

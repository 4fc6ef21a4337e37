//! The faults that the nemesis can inject, as plain data.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::Shape;
use crate::lab::clock::Skew;
use crate::lab::disk::DiskFault;
use crate::lab::pressure::Pressure;
use crate::lab::switch::LinkQuality;

/// A kind of fault. Faults of the same kind never overlap, but faults of different kinds may.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    /// The network is partitioned.
    Partition,
    /// A node is killed and restarted.
    Kill,
    /// All nodes are killed at once and restarted.
    KillAll,
    /// A node is stopped gracefully and restarted.
    Terminate,
    /// A node is paused, either once or repeatedly.
    Pause,
    /// A node's wall clock is skewed.
    Clock,
    /// The network delays, drops, duplicates or reorders packets; see [`LinkQuality`].
    Weather,
    /// A node's disk fails, is slow, is full or loses power.
    Disk,
    /// A node's memory, processor time, file descriptors or threads are limited.
    Pressure,
    /// A node is removed from the cluster and added again.
    Membership,
    /// An operator performs an administrative action.
    Admin,
    /// A node temporarily runs a different version.
    Upgrade,
}

impl Kind {
    /// All kinds, in order.
    pub const ALL: [Self; 12] = [
        Self::Partition,
        Self::Kill,
        Self::KillAll,
        Self::Terminate,
        Self::Pause,
        Self::Clock,
        Self::Weather,
        Self::Disk,
        Self::Pressure,
        Self::Membership,
        Self::Admin,
        Self::Upgrade,
    ];

    /// Returns the kind's name on the command line and in the journal.
    pub fn name(self) -> &'static str {
        match self {
            Self::Partition => "partition",
            Self::Kill => "kill",
            Self::KillAll => "kill_all",
            Self::Terminate => "terminate",
            Self::Pause => "pause",
            Self::Clock => "clock",
            Self::Weather => "weather",
            Self::Disk => "disk",
            Self::Pressure => "pressure",
            Self::Membership => "membership",
            Self::Admin => "admin",
            Self::Upgrade => "upgrade",
        }
    }

    /// Returns the kind with this name.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.name() == name)
    }
}

/// The node that a fault affects.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Target {
    /// The node with this index.
    Node(usize),
    /// The leader when the fault starts. If no leader is known, the node with this index is used.
    Leader(usize),
}

impl Target {
    /// Resolves the target to a node index, given the cluster's size and its leader.
    pub fn node(self, nodes: usize, leader: Option<usize>) -> usize {
        let node = match self {
            Self::Node(node) => node,
            Self::Leader(fallback) => leader.unwrap_or(fallback),
        };
        node % nodes.max(1)
    }
}

/// An administrative action.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AdminAction {
    /// Takes a snapshot.
    Snapshot,
    /// Restores the last snapshot into the running cluster.
    Restore,
    /// Transfers the leadership.
    TransferLeader,
    /// Discards old revisions.
    Compact,
}

/// The binary that a node runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Binary {
    /// The binary under test.
    Own,
    /// The second binary, such as an earlier release.
    Other,
}

/// One fault. Each variant also describes how the fault is healed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Fault {
    /// Partitions the network, and later reconnects it.
    Partition(Shape),
    /// Kills a node with SIGKILL, and later restarts it.
    Kill(Target),
    /// Kills all nodes at once with SIGKILL, and later restarts them.
    KillAll,
    /// Stops a node with SIGTERM, and later restarts it.
    Terminate(Target),
    /// Pauses a node with SIGSTOP, and later resumes it with SIGCONT.
    Pause(Target),
    /// Pauses and resumes a node repeatedly.
    Stutter {
        /// The affected node.
        #[serde(rename = "whom")]
        target: Target,
        /// The length of each pause.
        #[serde(rename = "stand")]
        paused_for: Duration,
        /// How long the node runs between pauses.
        #[serde(rename = "go")]
        running_for: Duration,
    },
    /// Skews a node's wall clock, and later resets it.
    Clock(Target, Skew),
    /// Degrades the network links, and later restores them.
    Weather(LinkQuality),
    /// Makes a node's disk fail, and later repairs it and restarts the node.
    Disk(Target, DiskFault),
    /// Limits a node's resources, and later removes the limit.
    Pressure(Target, Pressure),
    /// Removes a node from the cluster, and later adds it again.
    Remove(Target),
    /// Performs an action once. There is nothing to heal.
    Admin(AdminAction),
    /// Restarts a node with the second binary, and later with the original one.
    Upgrade(Target),
}

impl Fault {
    /// Returns the fault's kind.
    pub fn kind(&self) -> Kind {
        match self {
            Self::Partition(_) => Kind::Partition,
            Self::Kill(_) => Kind::Kill,
            Self::KillAll => Kind::KillAll,
            Self::Terminate(_) => Kind::Terminate,
            Self::Pause(_) | Self::Stutter { .. } => Kind::Pause,
            Self::Clock(..) => Kind::Clock,
            Self::Weather(_) => Kind::Weather,
            Self::Disk(..) => Kind::Disk,
            Self::Pressure(..) => Kind::Pressure,
            Self::Remove(_) => Kind::Membership,
            Self::Admin(_) => Kind::Admin,
            Self::Upgrade(_) => Kind::Upgrade,
        }
    }
}

//! Autopilot: the settings for managing the cluster's servers, and the health of each server.
//! Source: Consul HTTP API, "Autopilot".

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::ids::Index;
use super::member::MemberStatus;

/// Autopilot's settings. The settings for Consul's enterprise features are stored and returned, but
/// have no effect.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Autopilot {
    /// Whether failed servers are removed from Raft's membership.
    pub cleanup_dead_servers: bool,
    /// Maximum time since a healthy server's last answer to the leader, in milliseconds.
    pub last_contact_ms: u64,
    /// Maximum number of log entries that a healthy server may be behind the leader.
    pub max_trailing_logs: u64,
    /// The number of voters that must remain when a failed server is removed. 0 means that no such
    /// number is set.
    pub min_quorum: u64,
    /// How long a new server must be healthy before it votes, in milliseconds.
    pub stabilization_ms: u64,
    /// An enterprise feature's tag.
    pub redundancy_zone_tag: String,
    /// An enterprise feature's switch.
    pub disable_upgrade_migration: bool,
    /// An enterprise feature's tag.
    pub upgrade_version_tag: String,
    /// The index of the command that created the settings.
    pub create: Index,
    /// The index of the command that last changed the settings.
    pub modify: Index,
}

/// Consul's defaults.
impl Default for Autopilot {
    fn default() -> Self {
        Self {
            cleanup_dead_servers: true,
            last_contact_ms: 200,
            max_trailing_logs: 250,
            min_quorum: 0,
            stabilization_ms: 10_000,
            redundancy_zone_tag: String::new(),
            disable_upgrade_migration: false,
            upgrade_version_tag: String::new(),
            create: Index(0),
            modify: Index(0),
        }
    }
}

/// The leader's view of one server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServerHealth {
    /// Its UUID as text.
    pub id: String,
    /// Its name.
    pub name: String,
    /// Its `host:port` for the protocol between servers.
    pub address: String,
    /// Whether it is the leader.
    pub leader: bool,
    /// Whether it votes.
    pub voter: bool,
    /// Its status in the cluster membership. `None` if the server is not a member.
    pub status: Option<MemberStatus>,
    /// The version of the server's program. Empty if the server is not a member.
    pub version: String,
    /// How long ago it last answered the leader. `None` if it never did.
    pub last_contact: Option<Duration>,
    /// The leader's term.
    pub term: u64,
    /// The index of the last log entry that the server is known to have.
    pub last_log: u64,
    /// Whether it is alive, answers, and keeps up with the log, as the settings require.
    pub healthy: bool,
    /// When `healthy` last changed, in seconds since 1970 by the leader's clock.
    pub stable_since: u64,
}

impl ServerHealth {
    /// Returns whether all servers are healthy, and how many voters may fail without loss of the
    /// quorum.
    pub fn cluster_health(all: &[Self]) -> (bool, usize) {
        let healthy = !all.is_empty() && all.iter().all(|one| one.healthy);
        let voters = all.iter().filter(|one| one.voter);
        let healthy_voters = voters.clone().filter(|one| one.healthy).count();
        (healthy, healthy_voters.saturating_sub(voters.count() / 2 + 1))
    }
}

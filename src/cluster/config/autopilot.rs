//! The section `autopilot`: the autopilot configuration that a new cluster starts with.

use std::time::Duration;

use super::layer::Layer;

/// The autopilot configuration that the first leader of a cluster stores. Operators can change it
/// later through the HTTP API.
///
/// Source: Consul agent configuration, `autopilot`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AutopilotOptions {
    /// Whether failed servers are removed from Raft.
    pub cleanup_dead_servers: bool,
    /// How long a healthy server may be without contact to the leader.
    pub last_contact_threshold: Duration,
    /// How many log entries a healthy server may be behind the leader.
    pub max_trailing_logs: u64,
    /// How many servers must remain when failed ones are removed; 0 if unset.
    pub min_quorum: u64,
    /// How long a new server must be healthy before it votes.
    pub server_stabilization_time: Duration,
    /// Only stored and shown: a feature of Consul Enterprise.
    pub redundancy_zone_tag: String,
    /// Only stored and shown.
    pub disable_upgrade_migration: bool,
    /// Only stored and shown.
    pub upgrade_version_tag: String,
}

/// Reads the section.
pub(super) fn read_autopilot(layer: &Layer) -> AutopilotOptions {
    AutopilotOptions {
        cleanup_dead_servers: layer.switch("autopilot.cleanup_dead_servers"),
        last_contact_threshold: layer.duration("autopilot.last_contact_threshold"),
        max_trailing_logs: layer.number("autopilot.max_trailing_logs").unsigned_abs(),
        min_quorum: layer.number("autopilot.min_quorum").unsigned_abs(),
        server_stabilization_time: layer.duration("autopilot.server_stabilization_time"),
        redundancy_zone_tag: layer.text("autopilot.redundancy_zone_tag").to_owned(),
        disable_upgrade_migration: layer.switch("autopilot.disable_upgrade_migration"),
        upgrade_version_tag: layer.text("autopilot.upgrade_version_tag").to_owned(),
    }
}

//! The keys of the records. `access` decides by the same names who may read and write them.

/// Each [`Project`](crate::Project).
pub const PROJECT: &str = "project/";
/// Templates, credentials, certificates, and the services of each version.
pub const BLOB: &str = "blob/";
/// The [`KeptImages`](crate::images::KeptImages) of each project.
pub const IMAGES: &str = "images/";
/// The [`ImageMemory`](crate::images::ImageMemory) of each project.
pub const PINNED: &str = "pinned/";
/// The [`Secrets`](crate::secrets::Secrets) of each project.
pub const SECRET: &str = "secret/";
/// The [`Incidents`](crate::incidents::Incidents) of each project.
pub const INCIDENT: &str = "incident/";
/// The [`KnownRisks`](crate::what_if::KnownRisks) of each project.
pub const RISK: &str = "risk/";
/// Each [`DataHome`](crate::DataHome).
pub const HOME: &str = "home/";
/// Each [`HostSettings`](crate::HostSettings).
pub const SETTINGS: &str = "settings/";
/// Each [`Host`](crate::Host).
pub const HOST: &str = "host/";
/// An empty record under each host's lease.
pub const LIVE: &str = "live/";
/// Each [`Status`](crate::Status).
pub const STATUS: &str = "status/";
/// Each [`Assignment`](crate::Assignment).
pub const ASSIGN: &str = "assign/";
/// Each [`Progress`](crate::Progress).
pub const PROGRESS: &str = "progress/";
/// Each [`Journal`](crate::Journal).
pub const JOURNAL: &str = "journal/";
/// The fleet's [`Options`](crate::Options).
pub const OPTIONS: &str = "options/fleet";
/// Each [`VolumeHost`](crate::VolumeHost).
pub const VOLUME: &str = "volume/";
/// The one record of [`Transfers`](crate::volumes::Transfers).
pub const TRANSFER: &str = "transfer/";
/// The [`Standby`](crate::standby::Standby) of each project.
pub const STANDBY: &str = "standby/";
/// Each [`StandbyReport`](crate::standby::StandbyReport).
pub const STANDBY_REPORT: &str = "standby-report/";
/// Each [`Loss`](crate::Loss).
pub const LOST: &str = "lost/";
/// What each entry host has to serve.
pub const ENTRY: &str = "entry/";
/// What each entry host reports.
pub const SERVED: &str = "served/";
/// The leader's name, under its lease.
pub const LEADER: &str = "leader";
/// An empty record that gets a new version with each write of the leader.
pub const ROUND: &str = "round";

/// The key in the store for one of these keys, or for its beginning.
pub fn full(key: &str) -> String {
    format!("sched/{key}")
}
